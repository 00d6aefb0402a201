package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multibase"
)

// TestOperatorsMayWritePeerIDsAsCIDs checks that peer IDs in CID form are accepted in files, arguments and flags.
func TestOperatorsMayWritePeerIDsAsCIDs(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	asCID := func(id peer.ID) string { return peer.ToCid(id).Encode(multibase.MustNewEncoder(multibase.Base36)) }
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	preset, denied := newLedger(t, "preset as a CID"), newLedger(t, "denied as a CID")
	denylist := write("denylist", "provider "+asCID(denied.id)+"\n")
	ix := startIndexer(t, dir, "indexer", "--assigned-only", "--denylist", denylist)
	p := &pool{dir: dir, indexers: []*indexer{ix}}
	standby := startIndexer(t, dir, "standby", "--assigned-only")
	p.file = writePoolLines(t, dir, poolLine(ix), poolLine(standby)+" standby preset="+asCID(preset.id))
	intents := write("intents", "# signpost intents 1\nreplication "+asCID(denied.id)+" 2\n")
	p.startAssigner(t, anyPort, "--intents", intents)

	for b, owner := range map[*ledger]*indexer{preset: standby, denied: ix} {
		b.publish(1)
		commandOK(t, "announce", "--publisher", asCID(b.id), "--addr", b.addr.String(), "--to", p.announce)
		untilIndexed(t, owner.Ingest, b.head)
	}
	if a := mustGet(t, ix.Find+"/multihash/"+denied.ads[0].mhs[0].B58String(), asJSON); a.status != http.StatusGone {
		t.Errorf("content of a denied provider: got status %d, want 410", a.status)
	}
	for _, test := range []struct {
		args []string
		want string
	}{
		{[]string{"pool", "explain", asCID(denied.id), "--admin", p.admin}, "2 owners requested"},
		{[]string{"pool", "events", "--publisher", asCID(preset.id), "--admin", p.admin}, preset.id.String()},
		{[]string{"status", "--publisher", asCID(preset.id), "--admin", standby.Admin}, preset.id.String()},
		{[]string{"status", asCID(preset.id), "--find", standby.Find}, preset.head.String()},
	} {
		eventually(t, "signpost "+strings.Join(test.args, " "), func() error {
			if r := command(t, test.args...); !strings.Contains(r.stdout, test.want) {
				return fmt.Errorf("got %s%s, want %s in it", r.stdout, r.stderr, test.want)
			}
			return nil
		})
	}
	commandOK(t, "policy", "block", asCID(denied.id), "--admin", ix.Admin)
	if policy, err := ix.api().Policy(t.Context()); err != nil || !slices.Contains(policy.AllowExcept, denied.id) {
		t.Errorf("got policy %+v, %v; want %s blocked", policy, err, denied.id)
	}
}
