package publisher

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// storetheindex sets a provider's LastAdvertisement before it fetches that advertisement's entries. This file finds out when it is done.

const (
	// secondsPerKey is how long the same multihash is looked up. The index may deny some of them.
	secondsPerKey = 10
	// maxLookupBytes limits the response to such a lookup.
	maxLookupBytes = 16 << 20
)

// lastEntries holds the multihashes of an advertisement that an index fetches last.
type lastEntries struct {
	ad        cid.Cid
	contextID []byte
	keys      []multihash.Multihash
}

// isFetching reports whether the index, whose last advertisement is head, has yet to store its entries.
func (w *IndexWatch) isFetching(ctx context.Context, head cid.Cid) bool {
	if ads, err := w.ads.Ads(ctx, []cid.Cid{head}); err == nil || ads[0].State != adstatus.Unknown {
		return ads[0].State == adstatus.Pending && !ads[0].Complete
	}
	if w.own == nil || errors.Is(w.Client.Identify(ctx), find.ErrNoLookups) {
		return false // the provider's record is the only evidence
	}
	last, err := w.own.lastEntriesOf(ctx, head)
	return ctx.Err() != nil || err == nil && len(last.keys) > 0 && !w.hasEntries(ctx, last)
}

// hasEntries looks up one of the entries at an index that reports no status of advertisements. The URL is unique, so that no cache gives
// an early 404 to clients.
func (w *IndexWatch) hasEntries(ctx context.Context, last *lastEntries) bool {
	server, err := fetch.At(w.url, w.http, "")
	if err != nil {
		return false
	}
	key := last.keys[time.Now().Unix()/secondsPerKey%int64(len(last.keys))]
	ask := fetch.Ask{
		Path: "/multihash/" + key.B58String(), Query: url.Values{"nocache": {rand.Text()}},
		Header: http.Header{"Accept": {"application/json"}}, Limit: maxLookupBytes,
	}
	var answer struct{ MultihashResults []find.MultihashResult }
	if _, err := server.Do(ctx, ask, &answer); err != nil {
		return false
	}
	for _, result := range answer.MultihashResults {
		for _, r := range result.ProviderResults {
			if r.Provider.ID == w.own.Publisher.ProviderID() && bytes.Equal(r.ContextID, last.contextID) {
				return true
			}
		}
	}
	return false
}

// lastEntriesOf reads the last entry chunk of an advertisement, if it has any.
func (s *Server) lastEntriesOf(ctx context.Context, head cid.Cid) (*lastEntries, error) {
	if last := s.newestEntries.Load(); last != nil && last.ad == head {
		return last, nil
	}
	last := &lastEntries{ad: head}
	ad, err := s.forEachChunk(ctx, head, func(entries []multihash.Multihash) { last.keys = entries })
	if err != nil {
		return nil, err
	}
	last.contextID = ad.ContextID
	s.newestEntries.Store(last)
	return last, nil
}

// forEachChunk calls visit with the multihashes of each entry chunk of an advertisement, and returns the advertisement.
func (s *Server) forEachChunk(ctx context.Context, id cid.Cid, visit func([]multihash.Multihash)) (*schema.Advertisement, error) {
	block, err := s.Publisher.Block(ctx, id)
	if err != nil {
		return nil, err
	}
	ad, err := schema.DecodeAdvertisement(id, block)
	if err != nil {
		return nil, err
	}
	for next := ad.Entries; next.Defined() && next != schema.NoEntries; {
		if block, err = s.Publisher.Block(ctx, next); err != nil {
			return nil, err
		}
		chunk, err := schema.DecodeEntryChunk(next, block)
		if err != nil {
			return nil, err
		}
		visit(chunk.Entries)
		next = chunk.Next
	}
	return ad, nil
}
