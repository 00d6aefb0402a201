package sim

import (
	"bytes"
	"testing"
	"time"

	"github.com/signpost-index/signpost/indexer"
)

// An indexer without the pool's index secret continues a chain from the checkpoint of a frozen one, which keeps applying removals. Lookups
// need both. A drain then makes a third indexer read the whole chain.
func TestForeignMemberContinuesAFrozenOne(t *testing.T) {
	secrets := map[string]func(name string) []byte{
		"no secret":     func(string) []byte { return nil },
		"other secrets": func(name string) []byte { return bytes.Repeat([]byte(name), len(indexSecret)/len(name)) },
	}
	for name, secretOf := range secrets {
		t.Run(name, func(t *testing.T) {
			run(t, "indexers=2 replicas=1 stopped", func(w *world) {
				for _, name := range []string{"i1", "i2", "i3"} {
					w.machine(name).configureIndexer = func(c *indexer.Config) { c.IndexSecret = secretOf(name) }
				}
				w.do("heal; wait 10s")
				// Among different secrets, that of the lowest ID is the pool's. Its member reads whole chains.
				p, frozen, other := w.publisher("p1"), w.machine("i1"), w.machine("i2")
				if other.id < frozen.id {
					frozen, other = other, frozen
				}
				w.must(frozen.admin().Assign(w.ctx, p.id))
				w.do("wait 5s; publish p1 4")
				w.awaitContent(15 * time.Second)

				w.must(frozen.admin().Freeze(w.ctx))
				w.within(15*time.Second, "the handoff", func() error {
					got, _ := other.assignment(p)
					return expect(got.Continued == frozen.id, "got %+v, want it continued from %s", got, frozen)
				})
				p.withdraw(w.records[0])
				w.do("publish p1 1")
				w.awaitContent(15 * time.Second)
				w.must(expect(!other.has(w.records[1]), "%s has fetched content from before the handoff", other))

				w.do("at a1 add i3; wait 10s")
				frozen.drain()
				frozen.retire(time.Minute)
				w.awaitContent(15 * time.Second)
			})
		})
	}
}
