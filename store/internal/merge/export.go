package merge

import (
	"bytes"
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// pageBytes is the size at which a page of provider rows is sent. A limit on the number of rows would not bound the size of a page,
// because one row can be as large as an ad.
const pageBytes = 1 << 20

// exporter holds the state of one call to Export.
type exporter struct {
	Store
	selections map[peer.ID]*exchange.Selection
	send       func([]exchange.MergedRecord, []exchange.MergedProvider) error

	records   []exchange.MergedRecord
	providers []exchange.MergedProvider
	// publishersOf lists the selected publishers that have advertised for each provider.
	publishersOf map[peer.ID][]peer.ID
}

// Export passes the selected records to send, and then their providers. Pages may be empty.
func (c Store) Export(
	ctx context.Context, selections []exchange.Selection, send func([]exchange.MergedRecord, []exchange.MergedProvider) error,
) error {
	e := &exporter{Store: c, selections: make(map[peer.ID]*exchange.Selection), send: send, publishersOf: make(map[peer.ID][]peer.ID)}
	for i := range selections {
		e.selections[selections[i].Publisher] = &selections[i]
	}
	if err := c.scanRecords(ctx, e.addRecord, e.endPage); err != nil {
		return err
	}
	if err := c.scanPages(ctx, rows.PrefixProvider, e.addProvider, e.endPage); err != nil {
		return err
	}
	return c.scanPages(ctx, rows.PrefixExtended, e.addExtended, e.endPage)
}

func (e *exporter) endPage() error {
	start, size := 0, 0
	for i, p := range e.providers {
		size += len(p.Row)
		if size > pageBytes {
			if err := e.send(nil, e.providers[start:i+1]); err != nil {
				return err
			}
			start, size = i+1, 0
		}
	}
	err := e.send(e.records, e.providers[start:])
	e.records, e.providers = nil, nil
	return err
}

// addRecord adds a record to the current page. Several publishers can contribute to one record, so addRecord adds a separate MergedRecord
// for each selected publisher, with only that publisher's content.
func (e *exporter) addRecord(r engine.Reader, id uint64, rec rows.Record) error {
	var parts []*exchange.MergedRecord
	partOf := func(publisher peer.ID) *exchange.MergedRecord {
		if i := slices.IndexFunc(parts, func(p *exchange.MergedRecord) bool { return p.Publisher == publisher }); i >= 0 {
			return parts[i]
		}
		parts = append(parts, &exchange.MergedRecord{Publisher: publisher})
		return parts[len(parts)-1]
	}
	err := records.Generations(r, id, rec, func(gen rows.Generation) error {
		publisher, err := e.s.Peers.Name(r, gen.Publisher)
		if selection := e.selections[publisher]; err == nil && selection != nil {
			addGeneration(partOf(publisher), selection, gen)
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, seen := range rec.SeenList {
		if e.selections[seen.Publisher] != nil {
			partOf(seen.Publisher).Removed = uint64(seen.Removed)
		}
	}
	if rec.Held() {
		writer, err := e.s.Peers.Name(r, rec.Writer)
		if err != nil {
			return err
		}
		if e.selections[writer] != nil {
			partOf(writer).Updated = uint64(rec.Pos)
		}
	}
	for _, part := range parts {
		selection := e.selections[part.Publisher]
		if !selection.All && len(part.Generations) == 0 && max(part.Updated, part.Removed) <= selection.Since {
			continue
		}
		if part.Provider, err = e.s.Peers.Name(r, rec.Provider); err != nil {
			return err
		}
		part.ContextID, part.Metadata = bytes.Clone(rec.ContextID), bytes.Clone(rec.Metadata)
		e.records = append(e.records, *part)
		e.notePublisher(part.Provider, part.Publisher)
	}
	return nil
}

func addGeneration(part *exchange.MergedRecord, selection *exchange.Selection, gen rows.Generation) {
	first, last := uint64(gen.First), uint64(gen.Last)
	if part.First == 0 || first < part.First {
		part.First = first
	}
	part.Last = max(part.Last, last)
	overlapsBody := last > selection.Since && first <= selection.Until
	if overlapsBody || includesAny(selection.Ads, first, last) {
		part.Generations = append(part.Generations, exchange.MergedGeneration{ID: gen.ID, First: first, Last: last, Postings: gen.Postings})
	}
}

// includesAny reports whether the interval [first, last] includes one of the sorted positions.
func includesAny(positions []uint64, first, last uint64) bool {
	i, _ := slices.BinarySearch(positions, first)
	return i < len(positions) && positions[i] <= last
}

func (e *exporter) notePublisher(provider, publisher peer.ID) {
	if !slices.Contains(e.publishersOf[provider], publisher) {
		e.publishersOf[provider] = append(e.publishersOf[provider], publisher)
	}
}

func (e *exporter) addProvider(r engine.Reader, key, value []byte) error {
	provider, err := rows.ParsePeerKey(rows.PrefixProvider, key)
	if err != nil {
		return err
	}
	row, err := rows.Decode[rows.Provider](value)
	if err != nil {
		return err
	}
	if e.selections[row.Last.Publisher] != nil {
		e.notePublisher(provider, row.Last.Publisher)
	}
	for _, publisher := range e.publishersOf[provider] {
		e.providers = append(e.providers, exchange.MergedProvider{Publisher: publisher, Provider: provider, Row: bytes.Clone(value)})
		hasSet, err := engine.Has(r, rows.ContextKey(rows.PrefixExtended, provider, nil))
		if err != nil {
			return err
		}
		if !hasSet {
			e.providers = append(e.providers, exchange.MergedProvider{Publisher: publisher, Provider: provider, Extended: true})
		}
	}
	return nil
}

func (e *exporter) addExtended(_ engine.Reader, key, value []byte) error {
	provider, contextID, err := rows.ParseContextKey(rows.PrefixExtended, key)
	for _, publisher := range e.publishersOf[provider] {
		e.providers = append(e.providers, exchange.MergedProvider{
			Publisher: publisher, Provider: provider, Extended: true, ContextID: bytes.Clone(contextID), Row: bytes.Clone(value),
		})
	}
	return err
}
