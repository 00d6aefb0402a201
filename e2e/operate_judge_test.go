package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestPublisherStateAgreesEverywhere checks that all pages and commands agree on the state of a publisher. The state starts as
// "indexed", becomes "stopped" when the publisher is pinned to a frozen indexer, and becomes "waiting" when it publishes a new ad. It
// is "indexed" again after the operator unpins the publisher, as "signpost health" suggests.
func TestPublisherStateAgreesEverywhere(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	p := harness.StartPool(t, dir, 2, "--journal", filepath.Join(dir, "journal"))
	b := harness.NewLedger(t, "bound to a frozen indexer")
	b.Publish(8)
	b.Announce(p.Announce)
	ix := p.Owner(t, b.ID)
	harness.UntilDone(t, ix.Ingest, b.Chain)

	id := b.ID.String()
	all := func(when, word, sentence string) {
		t.Helper()
		harness.Eventually(t, when+", all say that it is "+word, func() error {
			var errs []error
			says := func(what, text, want string) {
				if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
					errs = append(errs, fmt.Errorf("%s lacks %q:\n%s", what, want, text))
				}
			}
			page, err := harness.Get(p.Frontend+"/provider/"+id, "text/html")
			says("the provider's page", string(page.Body), sentence)
			says("signpost status", harness.Command(t, "status", "--find", p.Frontend, id).Stdout, sentence)
			says("signpost pool explain", p.Command(t, "explain", id).Stdout, sentence)
			says("signpost pool list", p.Command(t, "list").Stdout, "1 "+word)
			pool, perr := harness.Get(p.Announce+"/?publisher="+id, "text/html")
			says("the pool page", string(pool.Body), sentence)
			return errors.Join(append(errs, err, perr)...)
		})
	}
	all("at first", "indexed", "Clients find all of its content.")
	for _, args := range [][]string{{"assign", id, ix.ID}, {"freeze", ix.ID}} {
		if r := p.Command(t, args...); r.Code != 0 {
			t.Fatalf("%v: %s", args, r.Stderr)
		}
	}
	all("bound to a frozen indexer", "stopped", "but no indexer will ingest its next advertisement")
	b.Publish(8)
	b.Announce(p.Announce)
	all("with new content", "waiting", "The content of 1 advertisement is waiting for an indexer that can ingest it.")
	harness.Eventually(t, "the alarm names the publisher and the remedy", func() error {
		if r := harness.Command(t, "health", p.Admin); !strings.Contains(strings.Join(strings.Fields(r.Stdout), " "), "signpost pool assign "+id) {
			return errors.New(r.Stdout)
		}
		return nil
	})
	if r := p.Command(t, "assign", id); r.Code != 0 {
		t.Fatalf("free it: %s", r.Stderr)
	}
	all("free to go to the other indexer", "indexed", "Clients find all of its content.")
	p.MustEnd(t, b)
}
