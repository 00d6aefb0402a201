package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// TestPublisherStateAgreesEverywhere checks that all pages and commands agree on the state of a publisher. The state starts as
// "indexed", becomes "stopped" when the publisher is pinned to a frozen indexer, and becomes "waiting" when it publishes a new ad. It
// is "indexed" again after the operator unpins the publisher, as "signpost health" suggests.
func TestPublisherStateAgreesEverywhere(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	p := startPool(t, dir, 2, "--journal", filepath.Join(dir, "journal"))
	b := newLedger(t, "bound to a frozen indexer")
	b.publish(8)
	b.announce(p.announce)
	ix := p.owner(t, b.id)
	untilDone(t, ix.Ingest, b.chain)

	id := b.id.String()
	all := func(when, word, sentence string) {
		t.Helper()
		eventually(t, when+", all say that it is "+word, func() error {
			var errs []error
			says := func(what, text, want string) {
				if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
					errs = append(errs, fmt.Errorf("%s lacks %q:\n%s", what, want, text))
				}
			}
			page, err := get(p.frontend+"/provider/"+id, "text/html")
			says("the provider's page", string(page.body), sentence)
			says("signpost status", command(t, "status", "--find", p.frontend, id).stdout, sentence)
			says("signpost pool explain", p.command(t, "explain", id).stdout, sentence)
			says("signpost pool list", p.command(t, "list").stdout, "1 "+word)
			pool, perr := get(p.announce+"/?publisher="+id, "text/html")
			says("the pool page", string(pool.body), sentence)
			return errors.Join(append(errs, err, perr)...)
		})
	}
	all("at first", "indexed", "Clients find all of its content.")
	for _, args := range [][]string{{"assign", id, ix.ID}, {"freeze", ix.ID}} {
		if r := p.command(t, args...); r.code != 0 {
			t.Fatalf("%v: %s", args, r.stderr)
		}
	}
	all("bound to a frozen indexer", "stopped", "but no indexer will ingest its next advertisement")
	b.publish(8)
	b.announce(p.announce)
	all("with new content", "waiting", "The content of 1 advertisement is waiting for an indexer that can ingest it.")
	eventually(t, "the alarm names the publisher and the remedy", func() error {
		if r := command(t, "health", p.admin); !strings.Contains(strings.Join(strings.Fields(r.stdout), " "), "signpost pool assign "+id) {
			return errors.New(r.stdout)
		}
		return nil
	})
	if r := p.command(t, "assign", id); r.code != 0 {
		t.Fatalf("free it: %s", r.stderr)
	}
	all("free to go to the other indexer", "indexed", "Clients find all of its content.")
	p.mustEnd(t, b)
}
