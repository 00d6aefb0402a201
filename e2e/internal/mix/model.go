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
	for _, n := range w.AdsOf(key) {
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
	return w.ProvidersAt(key, filter, during.Stage)
}

// Stage is what a client knows about the state of an advertisement at an index.
type Stage int

const (
	Unpublished Stage = iota // the index cannot have it
	Published                // the index may have applied it
	Applied                  // the index must have applied it
)

// Stage returns the stage of advertisement n during the phase.
func (p Phase) Stage(n int) Stage {
	switch {
	case n < p.From:
		return Applied
	case n < p.To:
		return Published
	default:
		return Unpublished
	}
}

// ProvidersAt is like Providers, for an index that applies the advertisements in any order.
func (w *Workload) ProvidersAt(key Key, filter Filter, stage func(n int) Stage) map[int]bool {
	providers := make(map[int]bool)
	for _, n := range w.AdsOf(key) {
		added := stage(n)
		if added == Unpublished {
			continue
		}
		// The record can be in any state from the last change that is applied to the last that is published.
		ad := &w.Ads[n]
		may := w.protocolAt(n, n+1)&protocol(filter) != 0
		must := may
		for _, change := range [...]int{ad.updatedBy, ad.ChangedBy} {
			if change == 0 {
				continue
			}
			matches := w.protocolAt(n, change+1)&protocol(filter) != 0
			switch stage(change) {
			case Published:
				may, must = may || matches, must && matches
			case Applied:
				may, must = matches, matches
			}
		}
		if may {
			providers[ad.Publisher] = providers[ad.Publisher] || added == Applied && must
		}
	}
	return providers
}

// IsLive reports whether advertisement n has a record after the given number of advertisements.
func (w *Workload) IsLive(n, published int) bool { return w.protocolAt(n, published) != absent }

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

// Needed returns what one replica needs after the given number of advertisements: the entries that it must store, and the bytes of the
// blocks that it must download. Removed and withheld content counts for neither.
func (w *Workload) Needed(published int) (entries, blockBytes int64) {
	for n := range published {
		ad := &w.Ads[n]
		if !ad.withheld {
			blockBytes += int64(len(ad.block))
		}
		if w.protocolAt(n, published) != absent {
			entries += int64(ad.Entries())
			blockBytes += int64(ad.chunkBytes)
		}
	}
	return entries, blockBytes
}

// AdsOf returns the indexes of the advertisements that contain a key, in ascending order. The caller must not modify
// the result.
func (w *Workload) AdsOf(key Key) []int {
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
		n := sort.Search(len(w.Ads), func(n int) bool { return slot < w.Ads[n].firstSlot+w.Ads[n].slots })
		if n < len(w.Ads) { // the last segment can have unused slots
			ads = append(ads, n)
		}
	}
	slices.Sort(ads)
	return slices.Compact(ads) // a very large advertisement can contain a key twice
}

// protocolAt returns the protocols of advertisement n's record after the given number of advertisements have been
// applied. It returns the constant absent if the record does not exist at that point.
func (w *Workload) protocolAt(n, applied int) protocol {
	ad := &w.Ads[n]
	switch {
	case n >= applied, ad.withheld, ad.entriesWithheld:
		return absent
	case ad.updatedBy != 0 && ad.updatedBy < applied && applied <= ad.ChangedBy:
		return updated
	case ad.ChangedBy == 0 || ad.ChangedBy >= applied:
		return ad.protocol
	case w.Ads[ad.ChangedBy].Kind == Update:
		return updated
	default:
		return absent
	}
}
