package filter

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/content/keyset"
)

const (
	openTimeout  = time.Minute // long, because the indexer flushes its fingerprints before it responds
	regionWithin = time.Minute
	tailTimeout  = 2 * time.Second // a slower response is useless, because its lease would already have expired
	maxTailBytes = 4 << 20
	maxOpenBytes = 4 << 10
	maxPageBytes = 64 << 20 // four times the largest page; about 40 million fingerprints
)

// client fetches fingerprints from one indexer.
type client struct{ *fetch.Server }

// getBody sends a GET request and returns the body and header of the response. It converts status 410 to ErrGone.
func (c client) getBody(ctx context.Context, path string, query url.Values, limit int64) (b []byte, h http.Header, err error) {
	h, err = c.Do(ctx, fetch.Ask{Path: path, Query: query, Limit: limit}, &b)
	if fetch.StatusOf(err) == http.StatusGone {
		err = fmt.Errorf("%w: %w", ErrGone, err)
	}
	return b, h, err
}

// open subscribes this frontend to the indexer's new fingerprints, under the given follower name. If the given position
// is not zero, open asks the indexer to resume from that position.
func (c client) open(ctx context.Context, follower string, at streamPosition) (o Opened, err error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	q := url.Values{"follower": {follower}}
	if at.Epoch != "" {
		q.Set("epoch", at.Epoch)
		q.Set("from", strconv.FormatUint(at.From, 10))
	}
	_, err = c.Do(ctx, fetch.Ask{Method: http.MethodPost, Path: openPath, Query: q, Limit: maxOpenBytes}, &o)
	if err == nil && o.Epoch == "" {
		err = fmt.Errorf("subscribe to the fingerprints of %s: malformed response", c)
	}
	return o, err
}

// fetchPage fetches one page of a region, starting at the given offset. It also returns the offset of the following
// page, or the region's width if this page is the last. An indexer that does not support paging sends the whole region.
func (c client) fetchPage(ctx context.Context, space keyset.Space, region int, from uint64) (p *keyset.Part, next uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, regionWithin)
	defer cancel()
	q := url.Values{"region": {strconv.Itoa(region)}, "values": {strconv.FormatUint(uint64(space), 10)},
		"from": {strconv.FormatUint(from, 10)}}
	b, h, err := c.getBody(ctx, regionPath, q, maxPageBytes)
	if err != nil {
		return nil, 0, err
	}
	next = space.Width()
	if text := h.Get(headerNext); text != "" {
		if next, err = strconv.ParseUint(text, 10, 64); err != nil || next <= from || next >= space.Width() {
			return nil, 0, fmt.Errorf("fingerprints of %s: malformed response", c)
		}
	}
	p, err = keyset.ParsePart(b, space.Width())
	return p, next, err
}

// fetchTail fetches new fingerprints in the given regions, and returns them with the next sequence number and a lease.
// For the duration of the lease, measured from the start of the call, the indexer does not report content as indexed
// unless this frontend has received its fingerprints.
func (c client) fetchTail(
	ctx context.Context, o Opened, follower string, from uint64, of regions,
) (keys []uint64, next uint64, lease time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, tailTimeout)
	defer cancel()
	q := url.Values{"epoch": {o.Epoch}, "follower": {follower}, "from": {strconv.FormatUint(from, 10)}}
	if of != allRegions {
		q.Set("regions", of.String())
	}
	b, h, err := c.getBody(ctx, tailPath, q, maxTailBytes)
	if err != nil {
		return nil, 0, 0, err
	}
	ms, err := strconv.ParseUint(h.Get(headerLease), 10, 32)
	next, err2 := strconv.ParseUint(h.Get(headerNext), 10, 64)
	given := uint64(len(b) / 8)
	if err != nil || err2 != nil || len(b)%8 != 0 || next < from+given || of == allRegions && next != from+given {
		return nil, 0, 0, fmt.Errorf("fingerprints of %s: malformed response", c)
	}
	for ; len(b) > 0; b = b[8:] {
		if key := binary.LittleEndian.Uint64(b); of.has(key) { // an indexer may ignore the regions parameter
			keys = append(keys, key)
		}
	}
	return keys, next, time.Duration(ms) * time.Millisecond, nil
}
