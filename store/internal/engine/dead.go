package engine

import (
	"cmp"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// deadSet has the IDs of removed records whose postings may still be there. Lookups pass
// over these postings, and compactions drop them. It takes one bit an ID, in pages. Reading
// takes no lock.
//
// An ID is dead only once its removal is durable: a removal that a power loss undoes must
// not have cost postings. The set forgets an ID when the index has dropped its last posting
// (records.reclaim). IDs are never used again.
type deadSet struct {
	mu    sync.Mutex                  // one change at a time
	pages atomic.Pointer[[]*deadPage] // replaced, never edited
	Epoch atomic.Uint64               // changes before IDs become dead

	// Lookups hold Hold for reading while no ID may become dead.
	Hold sync.RWMutex
	// Keep is set when a load has begun, which may still put postings of removed records: then the set
	// forgets no ID.
	Keep atomic.Bool
}

const deadPageIDs = 1 << 18 // a billion IDs make a list of 30 KiB

type deadPage struct {
	bits [deadPageIDs / 64]atomic.Uint64
	n    int // guarded by mu
}

func (d *deadSet) page(i uint64) *deadPage {
	pages := d.pages.Load()
	if pages == nil || i >= uint64(len(*pages)) {
		return nil
	}
	return (*pages)[i]
}

func (d *deadSet) has(id uint64) bool {
	p := d.page(id / deadPageIDs)
	return p != nil && p.bits[id%deadPageIDs/64].Load()&(1<<(id%64)) != 0
}

// alive answers the index (postings.Config.Alive).
func (d *deadSet) alive(id uint64) bool { return !d.has(id) }

// add makes IDs dead. It waits for the lookups that have locked Hold.
func (d *deadSet) add(ids []uint64) {
	if len(ids) == 0 {
		return
	}
	d.Hold.Lock()
	defer d.Hold.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.Epoch.Add(1)
	for _, id := range ids {
		p := d.page(id / deadPageIDs)
		if p == nil {
			p = &deadPage{}
			d.setPage(id/deadPageIDs, p)
		}
		w := &p.bits[id%deadPageIDs/64]
		if old := w.Or(1 << (id % 64)); old&(1<<(id%64)) == 0 {
			p.n++
		}
	}
}

// setPage replaces a page; nil frees it. The caller holds mu.
func (d *deadSet) setPage(i uint64, p *deadPage) {
	old := *cmp.Or(d.pages.Load(), new([]*deadPage))
	pages := make([]*deadPage, max(uint64(len(old)), i+1))
	copy(pages, old)
	pages[i] = p
	d.pages.Store(&pages)
}

// Forget takes IDs out of the set: no posting carries them any more.
func (d *deadSet) Forget(ids []uint64) {
	if d.Keep.Load() {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range ids {
		p := d.page(id / deadPageIDs)
		if p == nil {
			continue
		}
		w := &p.bits[id%deadPageIDs/64]
		if old := w.And(^uint64(1 << (id % 64))); old&(1<<(id%64)) != 0 {
			if p.n--; p.n == 0 {
				d.setPage(id/deadPageIDs, nil)
			}
		}
	}
}

// load reads the IDs that were removed and not reclaimed.
func (d *deadSet) load(r pebble.Reader) error {
	return ScanPrefix(r, []byte{rows.PrefixDead}, func(k, _ []byte) error {
		id, err := rows.ParseIDKey(rows.PrefixDead, k)
		if err == nil {
			d.add([]uint64{id})
		}
		return err
	})
}
