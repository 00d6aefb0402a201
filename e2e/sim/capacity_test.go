package sim

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// This file gives machines a limited capacity, and checks how the pool uses it (properties 9 and 11).
//
// A machine's size is its disk quota. The store measures its real files, and enforces the quota between two writes. The limit of a file
// system would not do: it is polled, and in virtual time an indexer can ingest any amount between two polls.

const (
	// maxStoredRatio limits the entries of all stores, relative to the entries of the content times its replicas.
	maxStoredRatio = 1.15
	// emptyUsageKiB is about the part of its quota that an empty indexer uses.
	emptyUsageKiB = 130
	// copyCheckInterval is the time between two checks of the running copies. The odd nanoseconds keep them apart from polls.
	copyCheckInterval = 2*time.Second + 59
	// A frozen indexer may report an unfinished copy for misfitAfter if nothing has been ingested since the copy began, and for
	// stuckAfter otherwise.
	misfitAfter = 15 * time.Second
	stuckAfter  = 5 * time.Minute
)

// parseSizes parses a list of sizes in KiB, such as "512,768".
func parseSizes(text string) (sizes []int, err error) {
	for field := range strings.SplitSeq(text, ",") {
		size, err := strconv.Atoi(field)
		if err != nil || size <= emptyUsageKiB {
			return nil, fmt.Errorf("invalid size %q of a machine: want more than %d KiB", field, emptyUsageKiB)
		}
		sizes = append(sizes, size)
	}
	return sizes, nil
}

func formatSizes(sizes []int) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(sizes), "[]"), " ", ",")
}

// hasCapacity reports whether the machines have a limited size.
func (s shape) hasCapacity() bool { return len(s.sizesKiB) > 0 }

// equip gives the nth new indexer its size, and limits the bandwidth between it and the other indexers.
func (w *world) equip(m *machine, n int) {
	if !m.runs(indexerKind) || !w.shape.hasCapacity() {
		return
	}
	m.sizeKiB = w.shape.sizesKiB[(n-1)%len(w.shape.sizesKiB)]
	for _, other := range w.machines {
		if w.shape.bandwidthKiB > 0 && other.runs(indexerKind) {
			w.net.Throttle(m.addr, other.addr, w.shape.bandwidthKiB<<10)
			w.net.Throttle(other.addr, m.addr, w.shape.bandwidthKiB<<10)
		}
	}
}

// usage describes what a running indexer stores.
type usage struct {
	machine *machine
	node    admin.NodeStatus
	store   admin.StoreStatus
}

// usages returns the usage of each member whose store is open. It bypasses the network. The caller must hold world.mu.
func (w *world) usages() (all []usage) {
	for _, m := range w.members() {
		if !m.hasOpenStore() {
			continue
		}
		node, nodeErr := m.proc.indexer.Node().Node(context.Background())
		store, storeErr := m.proc.indexer.Operator().Store(context.Background())
		if nodeErr == nil && storeErr == nil {
			all = append(all, usage{m, node, store})
		}
	}
	return all
}

// hasOpenStore reports whether the machine runs an indexer. The caller must hold world.mu.
func (m *machine) hasOpenStore() bool {
	return m.proc != nil && m.proc.indexer != nil && !m.proc.closed && m.exit == nil
}

// isFrozenBy reports whether the machine runs an indexer that is frozen for one of the causes. The caller must hold world.mu.
func (m *machine) isFrozenBy(causes ...admin.FrozenBy) bool {
	if !m.hasOpenStore() {
		return false
	}
	node, err := m.proc.indexer.Node().Node(context.Background())
	return err == nil && node.Frozen && slices.Contains(causes, node.FrozenBy)
}

// contentKiB returns the part of the quota that the indexer's content uses.
func (u usage) contentKiB() float64 {
	return float64(u.machine.sizeKiB)*u.node.Usage/100 - emptyUsageKiB
}

// roomKiB returns the part of the quota that is left until the indexer freezes.
func (u usage) roomKiB() float64 {
	if u.node.Frozen {
		return 0
	}
	return float64(u.machine.sizeKiB) * (u.node.FreezePercent - u.node.Usage) / 100
}

// incomingCopy returns a running copy whose target is the indexer.
func incomingCopy(node admin.NodeStatus) (admin.Copy, bool) {
	i := slices.IndexFunc(node.Copies, func(c admin.Copy) bool { return c.To == node.ID })
	if i < 0 {
		return admin.Copy{}, false
	}
	return node.Copies[i], true
}

// storedEntries returns the number of entries in all stores, without removed ones. The caller must hold world.mu.
func (w *world) storedEntries() (entries int) {
	for _, u := range w.usages() {
		entries += int(u.store.Postings)
	}
	return entries
}

// entriesWithReplicas returns the number of entries that all replicas of the records have together. The caller must hold world.mu.
func (w *world) entriesWithReplicas(records []*record) (entries int) {
	for _, r := range records {
		entries += len(r.multihashes) * w.wantedReplicas(r.publisher)
	}
	return entries
}

// keptRecords returns the records that the pool may have to store. The caller must hold world.mu.
func (w *world) keptRecords() []*record {
	return slices.DeleteFunc(slices.Clone(w.records), func(r *record) bool { return r.removal != nil || r.publisher.expiry == forgotten })
}

// mayBeHidden reports whether an indexer may store the record although it does not return it. The caller must hold world.mu.
func (r *record) mayBeHidden() bool {
	p := r.publisher
	return r.removal == nil && (p.blocked || p.isInactive() && p.expiry != forgotten)
}

// storedRecords returns the records that some indexer has, or may hide. The caller must hold world.mu.
func (w *world) storedRecords() []*record {
	return slices.DeleteFunc(slices.Clone(w.records), func(r *record) bool { return len(w.holders(r)) == 0 && !r.mayBeHidden() })
}

// surplusDefects returns a violation if the stores have too many entries. The caller must hold world.mu.
func (w *world) surplusDefects() []violation {
	stored, needed := w.storedEntries(), w.entriesWithReplicas(w.storedRecords())
	if float64(stored) <= maxStoredRatio*float64(needed) {
		return nil
	}
	text := fmt.Sprintf("the stores have %d entries, want at most %g times the %d of all replicas", stored, maxStoredRatio, needed)
	return []violation{{property: spaceIsCapacity, text: text}}
}

// capacityDefects returns the ways in which the use of the disks differs from that in a settled pool.
func (w *world) capacityDefects() []violation {
	w.mu.Lock()
	defer w.mu.Unlock()
	defects := w.surplusDefects()
	removed := 0
	for _, r := range w.records {
		if r.removal != nil || r.publisher.wasDeleted || r.publisher.isInactive() {
			removed += len(r.multihashes)
		}
	}
	for _, u := range w.usages() {
		if _, isCopying := incomingCopy(u.node); isCopying {
			defects = append(defects, violation{property: copiesFit, machine: u.machine, text: "its copy does not end"})
		}
		if float64(u.store.Garbage) > float64(removed)+(maxStoredRatio-1)*float64(u.store.Postings) {
			text := fmt.Sprintf("has not freed the space of %d deleted entries, although publishers have removed only %d", u.store.Garbage, removed)
			defects = append(defects, violation{property: copiesFit, machine: u.machine, text: text})
		}
	}
	for _, r := range w.storedRecords() {
		if m, n := w.incompleteHolder(r); m != nil && r.visible() {
			defects = append(defects, violation{property: spaceIsCapacity, machine: m, record: r, text: fmt.Sprint("lacks its multihash ", n)})
		}
	}
	return defects
}

// incompleteHolder returns an indexer that has the record but not a sample of its multihashes, and the index of a missing one. The other
// checks look up only the first and the last multihash. The caller must hold world.mu.
func (w *world) incompleteHolder(r *record) (*machine, int) {
	const samples = 8
	for _, m := range w.holders(r) {
		for n := len(r.multihashes) - 1; n > 0; n -= len(r.multihashes)/samples + 1 {
			if !m.has(&record{multihashes: r.multihashes[n:]}) {
				return m, n
			}
		}
	}
	return nil, 0
}

// watchCopies reports a violation if a frozen indexer keeps an unfinished copy.
func (w *world) watchCopies() {
	stalledSince := make(map[*machine]time.Time)
	for wait.For(w.ctx, copyCheckInterval) {
		w.locked(func() {
			for _, m := range w.members() {
				c, isStalled := m.stalledCopy()
				if !isStalled {
					delete(stalledSince, m)
					continue
				}
				if stalledSince[m].IsZero() {
					stalledSince[m] = time.Now()
				}
				switch stalled := time.Since(stalledSince[m]); {
				case stalled > misfitAfter && c.Multihashes > 0 && !w.hasIngestedSince(c.Since):
					text := fmt.Sprintf("has frozen at %.0f %% of a copy, although nothing was ingested meanwhile", 100*c.Done)
					w.report(violation{property: copiesFit, machine: m, text: text})
				case stalled > stuckAfter:
					text := fmt.Sprintf("has been frozen at %.0f %% of a copy for %v", 100*c.Done, stuckAfter)
					w.report(violation{property: copiesFit, machine: m, text: text})
				}
			}
		})
	}
}

// stalledCopy returns the unfinished copy of an indexer that has used up its quota. The caller must hold world.mu.
func (m *machine) stalledCopy() (admin.Copy, bool) {
	if !m.hasOpenStore() {
		return admin.Copy{}, false
	}
	node, err := m.proc.indexer.Node().Node(context.Background())
	if err != nil || node.FrozenBy != admin.FrozenByQuota {
		return admin.Copy{}, false
	}
	return incomingCopy(node)
}

// hasIngestedSince reports whether any indexer has fetched entries from a publisher after t. The caller must hold world.mu.
func (w *world) hasIngestedSince(t time.Time) bool {
	for _, r := range w.records {
		for _, fetched := range r.publisher.fetched {
			if fetched[r.entries].After(t) {
				return true
			}
		}
	}
	return false
}
