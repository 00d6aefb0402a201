package sim

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestHealthyPoolWritesNoRecentBlocks(t *testing.T) {
	run(t, "serve=1 replicas=2", func(w *world) {
		w.do(`
			publish p1 20; publish p2 2; wait 5s
			join s2; settle
			publish p3 20; publish p4 3; lose-entries p4 1; stream p1 700ms; wait 30s`)
		for _, m := range w.members() {
			files, err := filepath.Glob(filepath.Join(m.proc.disk.Dir, "recent", "*"))
			w.must(err)
			w.must(expect(len(files) == 0, "%s has written %v, want no recent blocks", m, files))
		}
	})
}

// In each case, s2 misses advertisements of a publisher that then dies. It must get them within 30 seconds without a merge, whose
// duration grows with the stores. A crash of s1 leaves only the blocks that it has written.
func TestRecentDifferenceNeedsNoMerge(t *testing.T) {
	for name, steps := range map[string]string{
		"no route": "cut s2 publishers; publish p1 3; wait 2s; die p1",
		"down":     "crash s2; wait 5s; publish p1 3; wait 12s; die p1; crash s1; start s1; start s2",
		"hung":     "hang s2; publish p1 3; wait 25s; die p1; crash s1; start s1; resume s2",
	} {
		t.Run(name, func(t *testing.T) {
			run(t, "serve=2 replicas=2", func(w *world) {
				w.do("publish p1 2; publish p2 1; publish p3 1; settle; " + steps + "; wait 30s")
				w.locked(func() {
					for _, r := range w.records {
						if !w.existing("s2").has(r) {
							w.t.Errorf("%s is on %v, want it on s2 too", r.name, w.holders(r))
						}
					}
				})
				log := w.log.String()
				w.must(expect(strings.Contains(log, "fetched ads from another replica"), "s2 has not fetched any recent blocks"))
				w.must(expect(!strings.Contains(log, "merged another replica"), "the repair needed a merge"))
			})
		})
	}
}
