package fanout

import (
	"slices"
	"time"

	"github.com/multiformats/go-multihash"
)

// sufficientLocal returns the backend in this process if lookups need no other until the given time, and otherwise nil.
func (c *coverage) sufficientLocal(all []*link, preferred []reserve, until time.Time) *link {
	i := slices.IndexFunc(all, (*link).isLocal)
	if i < 0 {
		return nil
	}
	for _, r := range preferred {
		if len(r) == len(all)-1 && !slices.Contains(r, all[i].Name) && c.completeWithout(r, until) {
			return all[i]
		}
	}
	return nil
}

// readLocally returns a finished lookup if the backend in this process suffices, and answers promptly. Otherwise it returns nil. It is a
// shortcut: one local answer needs no merging, and is hardly more expensive than a cached one.
func (f *Finder) readLocally(mh multihash.Multihash) lookup {
	known := f.links.Load()
	l := known.coverage.Load().currentRoutes(known.all, f.zone).local
	if l == nil {
		return nil
	}
	started := l.reader.Start(mh, l.source)
	if started == nil || !started.Wait() {
		return nil
	}
	took := started.Elapsed()
	f.pace.update(l.addLatency(took))
	f.observe(l.Name, took, nil)
	return started
}
