package mix

import (
	"slices"
	"sort"
)

// protocol is the set of retrieval protocols that a record offers.
type protocol uint8

const (
	absent    protocol = 0 // the record does not exist
	graphsync protocol = 1 << iota
	bitswap
	gateway

	updated = bitswap | gateway // the protocols after any metadata update
)

// Filter selects records by their protocols.
type Filter protocol

const (
	AnyProtocol = Filter(graphsync | bitswap | gateway)
	IPFS        = Filter(bitswap | gateway) // what IPFS clients can retrieve
	HTTP        = Filter(gateway)
)

// Record is one result of a lookup.
type Record struct {
	Publisher           int // index in Workload.Publishers
	ContextID, Metadata []byte
}

// Records returns the records of a key after all advertisements have been applied, the oldest first.
func (w *Workload) Records(key Key) []Record {
	var records []Record
	for _, n := range w.adsOf(key) {
		if p := w.protocolAt(n, len(w.Ads)); p != absent {
			records = append(records, Record{w.Ads[n].Publisher, w.contextID(n), w.metadata(n, p)})
		}
	}
	return records
}

// Providers returns the publishers that a correct answer may contain during the given phase. It assumes that the index
// has applied all advertisements before the phase, and any subset of those in the phase. The answer must contain the
// publishers that map to true, and may contain those that map to false.
func (w *Workload) Providers(key Key, filter Filter, during Phase) map[int]bool {
	providers := make(map[int]bool)
	for _, n := range w.adsOf(key) {
		matches := func(applied int) bool { return w.protocolAt(n, applied)&protocol(filter) != 0 }
		before, after := matches(during.From), matches(during.To)
		meanwhile := during.From <= n && n < during.To && matches(n+1)
		if before || after || meanwhile {
			publisher := w.Ads[n].Publisher
			providers[publisher] = providers[publisher] || before && after
		}
	}
	return providers
}

// LiveEntries returns the number of entries in advertisements that are never removed.
func (w *Workload) LiveEntries() int {
	total := 0
	for n := range w.Ads {
		if w.protocolAt(n, len(w.Ads)) != absent {
			total += w.Ads[n].Entries()
		}
	}
	return total
}

// adsOf returns the indexes of the advertisements that contain a key, in ascending order. The caller must not modify
// the result.
func (w *Workload) adsOf(key Key) []int {
	switch {
	case key >= absentKeys:
		return nil
	case key >= popularKeys:
		return w.popular[key-popularKeys]
	case key >= ownKeys:
		return []int{int(key - ownKeys)}
	}
	var ads []int
	for _, slot := range w.layout.slotsOf(key) {
		ads = append(ads, sort.Search(len(w.Ads), func(n int) bool { return slot < w.Ads[n].firstSlot+w.Ads[n].slots }))
	}
	slices.Sort(ads)
	return slices.Compact(ads) // a very large advertisement can contain a key twice
}

// protocolAt returns the protocols of advertisement n's record after the given number of advertisements have been
// applied. It returns the constant absent if the record does not exist at that point.
func (w *Workload) protocolAt(n, applied int) protocol {
	ad := &w.Ads[n]
	switch {
	case n >= applied:
		return absent
	case ad.ChangedBy == 0 || ad.ChangedBy >= applied:
		return ad.protocol
	case w.Ads[ad.ChangedBy].Kind == Update:
		return updated
	default:
		return absent
	}
}
