package publisher

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// This file advertises content again that an index has lost. That makes every index fetch the content once more, so a miss must be
// evidence:
//
//   - Signpost's response to a batch is. No cache stores it, and it reports an outage as inconclusive.
//   - Any other miss is not. indexstar responds with 404 while its backend fails, and meanwhile serves the provider's record from a cache.
//     A CDN may then keep the 404. Such a miss counts only if it lasts longer than those caches do.

const (
	// lostAfter is how long an unconfirmed miss must last. indexstar caches a provider's record for ten minutes.
	lostAfter = time.Hour

	// batchHeader marks Signpost's response to a batch of lookups.
	batchHeader = "X-Signpost-Batch"
)

// restoreMissing advertises again those of the contents with the given context IDs that one of the indexes has lost.
func (s *Server) restoreMissing(ctx context.Context, indexes []*IndexWatch, contextIDs map[string]bool, say *Reporter) error {
	if len(indexes) == 0 || len(contextIDs) == 0 {
		return nil
	}
	contents := slices.DeleteFunc(s.Publisher.Contents(), func(c publish.Content) bool { return !contextIDs[string(c.ContextID)] })
	lost := make(map[string]bool)
	for _, w := range indexes {
		ids, err := s.findLost(ctx, w, contents, say)
		if err != nil {
			return err
		}
		maps.Copy(lost, ids)
	}
	contents = slices.DeleteFunc(contents, func(c publish.Content) bool { return !lost[string(c.ContextID)] })
	if len(contents) == 0 {
		return nil
	}
	if err := s.readvertise(ctx, contents); err != nil {
		return err
	}
	say.note("lookups do not find %s, so it is advertised again", someNames(contents))
	return nil
}

// findLost returns the context IDs of the contents that an index has lost. It remembers the misses that are not confirmed yet.
func (s *Server) findLost(ctx context.Context, w *IndexWatch, contents []publish.Content, say *Reporter) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, unresponsiveLimit)
	defer cancel()
	causes, _ := w.tryLookUp(ctx, s.Publisher, contents)
	isMissed := func(c publish.Content) bool { return errors.Is(causes[string(c.ContextID)], errMissing) }
	isConclusive := slices.ContainsFunc(contents, isMissed) && w.answersBatches(ctx)

	lost := make(map[string]bool)
	var doubtful []publish.Content
	published := s.Publisher.Contents()
	err := s.memory.update(func(r *remembered) {
		index := w.Client.String()
		since := make(map[string]time.Time)
		for _, c := range published {
			id := publish.ContextText(c.ContextID)
			if first, ok := r.Missed[index][id]; ok {
				since[id] = first
			}
		}
		for _, c := range contents {
			id := publish.ContextText(c.ContextID)
			first, wasMissed := since[id]
			switch {
			case !isMissed(c):
				delete(since, id)
			case isConclusive || wasMissed && time.Since(first) >= lostAfter:
				delete(since, id)
				lost[string(c.ContextID)] = true
			case wasMissed:
				doubtful = append(doubtful, c)
			default:
				since[id] = time.Now()
				doubtful = append(doubtful, c)
			}
		}
		r.setMissed(index, since)
	})
	if len(doubtful) > 0 {
		say.note("lookups at %s do not find %s, which may be an outage; a run that still misses it after an hour advertises it again",
			w.Client, someNames(doubtful))
	}
	return lost, err
}

// setMissed replaces the unconfirmed misses at an index.
func (r *remembered) setMissed(index string, since map[string]time.Time) {
	if len(since) == 0 && len(r.Missed[index]) == 0 {
		return
	}
	all := map[string]map[string]time.Time{}
	maps.Copy(all, r.Missed)
	all[index] = since
	if len(since) == 0 {
		delete(all, index)
	}
	r.Missed = all
}

// answersBatches reports whether the index responds to a batch of lookups as Signpost does.
func (w *IndexWatch) answersBatches(ctx context.Context) bool {
	server, err := fetch.At(w.url, w.http, "")
	if err != nil {
		return false
	}
	var header http.Header
	server.Refused = func(resp *http.Response) error {
		header = resp.Header
		return errMissing
	}
	keys := map[string][]multihash.Multihash{"Multihashes": {multihash.Multihash(w.own.Publisher.ID())}} // any multihash will do
	ask := fetch.Ask{Method: http.MethodPost, Path: "/multihash", Body: keys, Limit: maxLookupBytes}
	if found, err := server.Do(ctx, ask, nil); err == nil {
		header = found
	}
	return header.Get(batchHeader) != ""
}

// someNames returns the names of the first few contents, for use in a sentence.
func someNames(contents []publish.Content) string {
	const maxNamed = 3
	var names []string
	for _, c := range contents {
		names = append(names, contentName(c))
	}
	return text.Some(names, maxNamed, ", ")
}
