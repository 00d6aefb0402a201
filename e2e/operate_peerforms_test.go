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

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestOperatorsMayWritePeerIDsAsCIDs checks that peer IDs in CID form are accepted in files, arguments and flags.
func TestOperatorsMayWritePeerIDsAsCIDs(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	asCID := func(id peer.ID) string { return peer.ToCid(id).Encode(multibase.MustNewEncoder(multibase.Base36)) }
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	preset, denied := harness.NewLedger(t, "preset as a CID"), harness.NewLedger(t, "denied as a CID")
	replicated := harness.NewLedger(t, "replicated as a CID")
	denylist := write("denylist", "provider "+asCID(denied.ID)+"\n")
	ix := harness.StartIndexer(t, dir, "indexer", "--assigned-only", "--denylist", denylist)
	p := &harness.Pool{Dir: dir, Indexers: []*harness.Indexer{ix}}
	standby := harness.StartIndexer(t, dir, "standby", "--assigned-only")
	// The denied publisher has only one owner, because a second could report its advertisement as indexed before it has the content itself.
	p.File = harness.WritePoolLines(t, dir,
		harness.PoolLine(ix)+" preset="+asCID(denied.ID), harness.PoolLine(standby)+" standby preset="+asCID(preset.ID))
	intents := write("intents", "# signpost intents 1\nreplication "+asCID(replicated.ID)+" 2\n")
	p.StartAssigner(t, harness.AnyPort, "--intents", intents)

	for b, owner := range map[*harness.Ledger]*harness.Indexer{preset: standby, denied: ix, replicated: ix} {
		b.Publish(1)
		harness.CommandOK(t, "announce", "--publisher", asCID(b.ID), "--addr", b.Addr.String(), "--to", p.Announce)
		harness.UntilIndexed(t, owner.Ingest, b.Head)
	}
	if a := harness.MustGet(t, ix.Find+"/multihash/"+denied.Ads[0].Multihashes[0].B58String(), harness.AsJSON); a.Status != http.StatusGone {
		t.Errorf("content of a denied provider: got status %d, want 410", a.Status)
	}
	for _, test := range []struct {
		args []string
		want string
	}{
		{[]string{"pool", "explain", asCID(replicated.ID), "--admin", p.Admin}, "2 owners requested"},
		{[]string{"pool", "events", "--publisher", asCID(preset.ID), "--admin", p.Admin}, preset.ID.String()},
		{[]string{"status", "--publisher", asCID(preset.ID), "--admin", standby.Admin}, preset.ID.String()},
		{[]string{"status", asCID(preset.ID), "--find", standby.Find}, preset.Head.String()},
	} {
		harness.Eventually(t, "signpost "+strings.Join(test.args, " "), func() error {
			if r := harness.Command(t, test.args...); !strings.Contains(r.Stdout, test.want) {
				return fmt.Errorf("got %s%s, want %s in it", r.Stdout, r.Stderr, test.want)
			}
			return nil
		})
	}
	harness.CommandOK(t, "policy", "block", asCID(denied.ID), "--admin", ix.Admin)
	if policy, err := ix.API().Policy(t.Context()); err != nil || !slices.Contains(policy.AllowExcept, denied.ID) {
		t.Errorf("got policy %+v, %v; want %s blocked", policy, err, denied.ID)
	}
}
