package poolapi

import (
	"fmt"
	"hash/maphash"
	"maps"
	"math"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/store"
)

// pageSize is the number of entries in one page of a report. A page takes a few hundredths of a second to encode and decode.
const pageSize = 2048

// unpaged is the page size for clients that cannot join pages.
const unpaged = math.MaxInt

// report keeps one entry for each of the indexer's roles, and rebuilds only those of the publishers that have changed. An entry may
// therefore depend only on state whose changes are noted in the store's change log. A report is not safe for concurrent use.
type report[T any] struct {
	*changetrack.Table[T]
	store *store.Store
	next  changetrack.Position

	hashes map[peer.ID]uint64 // of each assignment
	sum    uint64             // XOR of the hashes
}

func newReport[T any](st *store.Store) *report[T] {
	return &report[T]{Table: changetrack.NewTable[T](), store: st, hashes: make(map[peer.ID]uint64)}
}

// invalidate makes the next update rebuild all entries.
func (r *report[T]) invalidate() { r.next = 0 }

// changes returns the argument for update.
func (r *report[T]) changes() changetrack.Changes { return r.store.ChangeLog.Since(r.next) }

// update rebuilds the entries that have changed. entryOf may return nil to omit a role. The results are the roles that were read, and
// the publishers that no longer have one. After an error, the report is unchanged.
func (r *report[T]) update(
	changes changetrack.Changes, entryOf func(store.RoleState) *T,
) (states []store.RoleState, ended []peer.ID, err error) {
	if changes.All {
		states, ended, err = r.readAll()
	} else {
		states, ended, err = r.read(changes.Publishers)
	}
	if err != nil {
		return nil, nil, err
	}
	for _, id := range ended {
		r.Set(id, nil)
		r.sum ^= r.hashes[id]
		delete(r.hashes, id)
	}
	for _, st := range states {
		r.Set(st.Publisher, entryOf(st))
		hash := hashOf(st)
		r.sum ^= r.hashes[st.Publisher] ^ hash
		r.hashes[st.Publisher] = hash
	}
	r.next = changes.Next
	return states, ended, nil
}

func (r *report[T]) readAll() (states []store.RoleState, ended []peer.ID, err error) {
	states, err = r.store.RoleStates()
	missing := maps.Clone(r.hashes)
	for _, st := range states {
		delete(missing, st.Publisher)
	}
	return states, slices.Collect(maps.Keys(missing)), err
}

func (r *report[T]) read(publishers []peer.ID) (states []store.RoleState, ended []peer.ID, err error) {
	if len(publishers) == 0 {
		// A store that failed to reopen must cause an error even if nothing has changed.
		_, _, err := r.store.Revisit("")
		return nil, nil, err
	}
	for _, id := range publishers {
		st, ok, err := r.store.RoleState(id)
		switch {
		case err != nil:
			return nil, nil, err
		case ok:
			states = append(states, st)
		default:
			ended = append(ended, id)
		}
	}
	return states, ended, nil
}

var assignmentSeed = maphash.MakeSeed()

// hashOf returns a hash of a role.
func hashOf(a store.RoleState) uint64 {
	var h maphash.Hash
	h.SetSeed(assignmentSeed)
	maphash.WriteComparable(&h, a.Publisher)
	maphash.WriteComparable(&h, a.Continued)
	maphash.WriteComparable(&h, a.Role)
	maphash.WriteComparable(&h, a.Time.UnixNano())
	return h.Sum64()
}

// versionOf returns the value of admin.Roles.Version for a report's sum. It changes with each restart.
func (k *Keeper) versionOf(sum uint64) string {
	return fmt.Sprintf("%x-%x", k.cfg.Started.UnixNano(), sum)
}
