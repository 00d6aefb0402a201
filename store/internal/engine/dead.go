package engine

import (
	"cmp"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// deadSet is the set of removed record IDs whose postings may still be in the index. Lookups skip these
// postings, and compactions drop them. The set is a paged bitmap with one bit per ID, and reads are lock-free.
//
// An ID is added only after its removal is durable. Otherwise a power loss could undo the removal after its
// postings had been dropped. An ID leaves the set when the index has dropped its last posting (see
// Drain). IDs are never reused.
type deadSet struct {
	mu    sync.Mutex                  // serializes modifications
	pages atomic.Pointer[[]*deadPage] // copy-on-write
	epoch atomic.Uint64               // incremented before IDs are added, so that readers can detect the change

	// additions is write-locked to add IDs. A lookup read-locks it to keep IDs from being added while the lookup runs.
	additions sync.RWMutex

	// loads holds the names of the running bulk loads, and is guarded by mu. No ID leaves the set while there are any, because a
	// load may still add postings for records that have since been removed.
	loads map[string]bool
	// Loaded is the number of rows under PrefixDead when the databases were opened.
	Loaded uint64
}

// deadPageIDs is the number of record IDs that one page of the bitmap covers. For a billion IDs, the slice of page
// pointers takes 30 KiB.
const deadPageIDs = 1 << 18

type deadPage struct {
	bits [deadPageIDs / 64]atomic.Uint64
	n    int // number of bits set; guarded by deadSet.mu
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

// alive implements postings.Config.Alive.
func (d *deadSet) alive(id uint64) bool { return !d.has(id) }

// add marks IDs as dead. It waits for any lookups that have read-locked d.additions.
func (d *deadSet) add(ids []uint64) {
	if len(ids) == 0 {
		return
	}
	d.additions.Lock()
	defer d.additions.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.epoch.Add(1)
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

// maxAttempts is the maximum number of attempts that Retry makes. A read must restart if record IDs are added to the
// dead set while it runs, which happens at most once per sync. During the last attempt, additions are blocked, so that
// even a slow read succeeds.
const maxAttempts = 4

// Attempt is one attempt at a read under Retry. The attempt is invalid if record IDs are added to the dead set while it
// runs.
type Attempt struct {
	First bool // there was no earlier attempt
	set   *deadSet
	epoch uint64
}

// Valid reports whether no record ID has been added to the dead set since the attempt started.
func (a Attempt) Valid() bool { return a.set.epoch.Load() == a.epoch }

// Retry calls readFn until it returns true or an error. After a few attempts, Retry keeps record IDs from being added
// to the dead set while readFn runs. This delays syncs, but guarantees that the last attempt is valid.
func (d *deadSet) Retry(readFn func(Attempt) (done bool, err error)) error {
	for n := 1; ; n++ {
		if n == maxAttempts {
			d.additions.RLock()
			defer d.additions.RUnlock()
		}
		done, err := readFn(Attempt{First: n == 1, set: d, epoch: d.epoch.Load()})
		if done || err != nil {
			return err
		}
	}
}

// setPage replaces page i, or frees it if p is nil. The caller must hold d.mu.
func (d *deadSet) setPage(i uint64, p *deadPage) {
	old := *cmp.Or(d.pages.Load(), new([]*deadPage))
	pages := make([]*deadPage, max(uint64(len(old)), i+1))
	copy(pages, old)
	pages[i] = p
	d.pages.Store(&pages)
}

// SetLoading records whether the bulk load with the given name is running.
func (d *deadSet) SetLoading(name string, running bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.loads == nil {
		d.loads = make(map[string]bool)
	}
	if running {
		d.loads[name] = true
	} else {
		delete(d.loads, name)
	}
}

// deadBits is a copy of the bits of a deadPage.
type deadBits [deadPageIDs / 64]uint64

// Drain calls dropPostings, unless the set is empty. That function must drop the postings of all IDs that the set has when it is
// called. If it succeeds, these IDs leave the set. A bulk load that starts in the meantime never obtains one of them.
// Calls must not overlap.
func (d *deadSet) Drain(dropPostings func() error) error {
	before, loading := d.copyPages()
	if len(before) == 0 {
		return nil
	}
	if err := dropPostings(); err != nil || loading {
		return err
	}
	for i, dropped := range before {
		d.forget(i, dropped)
	}
	return nil
}

// copyPages returns a copy of the set, by page number, and reports whether a bulk load is running.
func (d *deadSet) copyPages() (pages map[uint64]*deadBits, loading bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	pages = make(map[uint64]*deadBits)
	for i, p := range *cmp.Or(d.pages.Load(), new([]*deadPage)) {
		if p == nil {
			continue
		}
		copied := new(deadBits)
		for w := range copied {
			copied[w] = p.bits[w].Load()
		}
		pages[uint64(i)] = copied
	}
	return pages, len(d.loads) > 0
}

// forget removes IDs from page i, and frees the page if it is then empty.
func (d *deadSet) forget(i uint64, ids *deadBits) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.page(i)
	for w, mask := range ids {
		p.n -= bits.OnesCount64(p.bits[w].And(^mask) & mask)
	}
	if p.n == 0 {
		d.setPage(i, nil)
	}
}

// load adds the IDs that the row database lists as removed but not yet reclaimed.
func (d *deadSet) load(r pebble.Reader) error {
	d.Loaded = 0
	return ScanPrefix(r, []byte{rows.PrefixDead}, func(k, _ []byte) error {
		id, err := rows.ParseIDKey(rows.PrefixDead, k)
		if err == nil {
			d.add([]uint64{id})
			d.Loaded++
		}
		return err
	})
}
