package publisher

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// An index can have processed an advertisement and still not return its content, because it has rejected the advertisement, or its
// operator has deleted, blocked or denied the content. This file therefore checks with real lookups.

const (
	// maxSample is the number of multihashes that are looked up for one path or list.
	maxSample = 16
	// lookupBatch is the number of multihashes in one request.
	lookupBatch = 100
	// missLimit is how long lookups may miss indexed content, for example because a response is cached.
	missLimit = 5 * time.Second
)

var (
	errMissing = errors.New("lookups do not return it; the index has refused its advertisement, " +
		"or the operator has deleted or blocked the provider")
	errInconclusive = errors.New("the lookup is inconclusive")
	errNoUsableAddr = errors.New("lookups return no usable address, because a public index omits loopback and private ones; " +
		"set --" + cliflag.ProviderAddr + " to an address that clients can reach")
)

// sample returns the multihashes that stand for some content: its roots or, if it has none, some of its newest entries.
func sample(ctx context.Context, pub *publish.Publisher, c publish.Content) (keys []multihash.Multihash, err error) {
	for _, root := range c.Roots {
		if root.Prefix().MhType != multihash.IDENTITY && len(keys) < maxSample {
			keys = append(keys, root.Hash())
		}
	}
	if len(keys) > 0 {
		return keys, nil
	}
	newest := c.Ads[len(c.Ads)-1]
	block, err := pub.Block(ctx, newest)
	if err != nil {
		return nil, err
	}
	ad, err := schema.DecodeAdvertisement(newest, block)
	if err != nil {
		return nil, err
	}
	if block, err = pub.Block(ctx, ad.Entries); err != nil {
		return nil, err
	}
	chunk, err := schema.DecodeEntryChunk(ad.Entries, block)
	if err != nil {
		return nil, err
	}
	return chunk.Entries[:min(len(chunk.Entries), maxSample)], nil
}

// lookUp looks up a sample of each content, and returns why it is not found, by context ID. Content that is found has no entry.
func (w *IndexWatch) lookUp(ctx context.Context, pub *publish.Publisher, contents []publish.Content) map[string]error {
	causes, servesLookups := w.tryLookUp(ctx, pub, contents)
	if !servesLookups {
		w.say.note("%s serves no lookups, so it is not checked that clients find the content", w.Client)
	}
	return causes
}

// tryLookUp is like lookUp, but leaves it to the caller to report a server that has only the status, such as an assigner.
func (w *IndexWatch) tryLookUp(
	ctx context.Context, pub *publish.Publisher, contents []publish.Content,
) (causes map[string]error, servesLookups bool) {
	causes = make(map[string]error)
	contexts := make(map[string][]string) // by multihash
	var keys []multihash.Multihash
	for _, c := range contents {
		sampled, err := sample(ctx, pub, c)
		if err != nil {
			causes[string(c.ContextID)] = fmt.Errorf("read its advertisement: %w", err)
		}
		for _, key := range sampled {
			if contexts[string(key)] == nil {
				keys = append(keys, key)
			}
			contexts[string(key)] = append(contexts[string(key)], string(c.ContextID))
		}
	}
	query := selection.Query{Provider: pub.ProviderID(), Limit: 1, LocalOnly: true}
	var batch find.Batch
	var err error
	for some := range slices.Chunk(keys, lookupBatch) {
		if err == nil { // after a failure, such as a rate limit, send no further requests
			batch, err = find.SourceOf(w.Client).SelectBatch(ctx, some, query)
		}
		if errors.Is(err, find.ErrNoLookups) {
			return nil, false
		}
		for _, key := range some {
			if cause := whyNotFound(key, query, batch, err); cause != nil {
				for _, id := range contexts[string(key)] {
					causes[id] = cause
				}
			}
		}
	}
	return causes, true
}

// whyNotFound interprets the result of a batch for one key. It returns nil if the key has a record of the query's provider, with an
// address that clients can use.
func whyNotFound(key multihash.Multihash, query selection.Query, batch find.Batch, err error) error {
	if err != nil {
		return fmt.Errorf("%w: %s", errInconclusive, text.Brief(err))
	}
	isKey := func(other multihash.Multihash) bool { return string(other) == string(key) }
	isOwn := func(r find.ProviderResult) bool { return r.Provider.ID == query.Provider } // a server may ignore the query
	for _, r := range batch.Results {
		n := slices.IndexFunc(r.ProviderResults, isOwn)
		switch {
		case n < 0 || !isKey(r.Multihash):
		case slices.ContainsFunc(r.ProviderResults[n].Provider.Addrs, isComplete):
			return nil
		default:
			return errNoUsableAddr
		}
	}
	for _, d := range batch.Denied {
		if isKey(d.Multihash) {
			return d.Err
		}
	}
	if slices.ContainsFunc(batch.Unknown, isKey) || slices.ContainsFunc(batch.Truncated, isKey) {
		return errInconclusive
	}
	return errMissing
}

// awaitFound returns nil as soon as lookups have found the content with the given context IDs. The index must have processed its
// advertisements. Content that another order withdraws in the meantime is ignored.
func (w *IndexWatch) awaitFound(ctx context.Context, pub *publish.Publisher, contextIDs map[string]bool) error {
	pending := maps.Clone(contextIDs)
	lastProgress := time.Now()
	for attempt := 1; ; attempt++ {
		contents := slices.DeleteFunc(pub.Contents(), func(c publish.Content) bool { return !pending[string(c.ContextID)] })
		causes := w.lookUp(ctx, pub, contents)
		if len(causes) == 0 {
			return nil
		}
		limit := missLimit
		var missing []string
		for _, c := range contents {
			cause := causes[string(c.ContextID)]
			if cause == nil {
				delete(pending, string(c.ContextID))
				lastProgress = time.Now()
				continue
			}
			if errors.Is(cause, errInconclusive) {
				limit = unresponsiveLimit
			}
			missing = append(missing, contentName(c)+": "+cause.Error())
		}
		if time.Since(lastProgress) >= limit || !wait.For(ctx, wait.Backoff(attempt, watchInterval, time.Second)) {
			const maxNamed = 3
			return fmt.Errorf("%s has processed the advertisements, but clients do not find %s",
				w.Client, text.Some(missing, maxNamed, "; "))
		}
	}
}
