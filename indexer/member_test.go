package indexer

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// TestReplicationIsRestrictedToPool checks that only members with the pool's index secret get answers. A node without a secret serves
// nobody, because anyone could derive its token.
func TestReplicationIsRestrictedToPool(t *testing.T) {
	t.Parallel()
	tokenOf := func(secret []byte) string {
		mac := hmac.New(sha256.New, secret)
		mac.Write([]byte("signpost copy"))
		return hex.EncodeToString(mac.Sum(nil))
	}
	member, withoutSecret := inOnePool(t, 1)[0], startNode(t, pooled)
	for name, test := range map[string]struct {
		at    *node
		token string
		want  int
	}{
		"no token":          {member, "", http.StatusUnauthorized},
		"another secret":    {member, tokenOf([]byte("another")), http.StatusUnauthorized},
		"the pool's secret": {member, tokenOf(member.ix.cfg.IndexSecret), http.StatusBadRequest}, // the request has no body
		"no secret":         {withoutSecret, tokenOf(nil), http.StatusNotFound},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, test.at.find+replication.Prefix+"items", http.NoBody)
		succeed(t, err)
		req.Header.Set("Authorization", "Bearer "+test.token)
		req.Header.Set(protocol.Header, protocol.Number)
		resp, err := http.DefaultClient.Do(req)
		succeed(t, err)
		succeed(t, resp.Body.Close())
		if resp.StatusCode != test.want {
			t.Errorf("%s: got the status %d, want %d", name, resp.StatusCode, test.want)
		}
	}
}

func TestCachedBlocksOfThePreviousReleaseAreDeleted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cached, foreign := filepath.Join(dir, "recent", newPeer(t).String()+".1.blocks"), filepath.Join(dir, "recent", "notes.txt")
	succeed(t, errors.Join(os.Mkdir(filepath.Dir(cached), 0o700), os.WriteFile(cached, nil, 0o600), os.WriteFile(foreign, nil, 0o600)))
	inOnePool(t, 1, func(c *Config) { c.DataDir = dir })
	if _, err := os.Stat(cached); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the file with cached blocks: got %v, want it deleted", err)
	}
	if _, err := os.Stat(foreign); err != nil {
		t.Errorf("another file in that directory: got %v, want it kept", err)
	}
}
