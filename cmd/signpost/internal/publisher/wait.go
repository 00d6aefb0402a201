package publisher

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/adstatus"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

const (
	// watchInterval is how often the pool is asked whether a head is indexed, if long polls are not available.
	watchInterval = 200 * time.Millisecond
	// During a long wait, the interval grows to the time waited divided by watchDivisor, up to longPollFor.
	watchDivisor = 60
	// longPollFor is the duration of one long poll. It is short because progress and errors are shown between the
	// polls.
	longPollFor = 2 * time.Second
	// firstProbeDelay is how long the command waits for indexing before it asks the pool to probe this publisher, to
	// find the cause of the delay. probeInterval is the interval between further probes.
	firstProbeDelay = 5 * time.Second
	probeInterval   = 30 * time.Second
	// unresponsiveLimit is how long the command tolerates an unresponsive --find server, for example while a frontend
	// restarts.
	unresponsiveLimit = 20 * time.Second
)

// IndexWatch asks a frontend or indexer how far a provider's chain is indexed.
type IndexWatch struct {
	Client *find.Client
	Status string // the latest status message

	url   string  // unlike Client.String, it includes the password
	own   *Server // the publisher of the chain, if this process runs it
	http  *http.Client
	ads   *adstatus.Pool
	say   *Reporter
	heard bool // the index has answered at least once
}

// NewIndexWatches returns a watch for each URL in a comma-separated list, or nil for "none".
func NewIndexWatches(urls string, hc *http.Client, say *Reporter) (all []*IndexWatch, err error) {
	if urls == cliflag.None || urls == "" {
		return nil, nil
	}
	for url := range strings.SplitSeq(urls, ",") {
		client, err := find.NewClient(strings.TrimSpace(url), hc)
		if err != nil {
			return nil, settings.Misused("--%s: %v", cliflag.Find, err)
		}
		url = userinput.URL(url)
		all = append(all, &IndexWatch{
			Client: client, url: url, http: hc, ads: adstatus.NewClient(url, hc), say: say,
			Status: "the pool does not know this provider yet",
		})
	}
	return all, nil
}

// newWatches is like NewIndexWatches, for the chain of s.
func (s *Server) newWatches(urls string, say *Reporter) ([]*IndexWatch, error) {
	watches, err := NewIndexWatches(urls, s.HTTP, say)
	for _, w := range watches {
		w.own = s
	}
	return watches, err
}

// waitIndexed waits until each index has indexed the chain up to the given head, and lookups there find the order's content. It
// reports the result for each index.
func (s *Server) waitIndexed(ctx context.Context, o Order, watches []*IndexWatch, head cid.Cid) error {
	var errs []error
	for _, w := range watches {
		start, id := time.Now(), s.Publisher.ProviderID()
		err := w.AwaitHead(ctx, id, head, func(ctx context.Context) error { return s.diagnose(ctx, o.Announce, head) })
		if err == nil {
			err = w.awaitFound(ctx, s.Publisher, o.awaited)
		}
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			errs = append(errs, fmt.Errorf("not indexed at %s within --%s %v: %s", w.Client, cliflag.WaitLimit, o.Limit, w.Status))
			continue
		case err != nil:
			errs = append(errs, err)
			continue
		}
		took := time.Since(start)
		w.say.event("indexed", map[string]any{"head": head.String(), "at": w.Client.String(), "seconds": took.Seconds()},
			"indexed head %s in %v", head, took.Round(time.Millisecond))
		// The head is indexed, but the indexer may have fetched it from an address in an earlier announce. Check that
		// the current address works too.
		if cause := s.diagnose(ctx, o.Announce, head); errors.As(cause, new(unreachableError)) {
			w.say.event("trouble", map[string]any{"error": cause.Error()},
				"indexed, but the publisher is not reachable for new indexers and clients: %v", cause)
		}
	}
	return errors.Join(errs...)
}

// provider returns the index's record of the provider, or nil if it has none.
func (w *IndexWatch) provider(ctx context.Context, id peer.ID) (*find.ProviderInfo, error) {
	info, err := w.Client.Provider(ctx, id)
	if denied, ok := errors.AsType[*find.DeniedError](err); ok {
		return nil, fmt.Errorf("clients do not find this provider at %s: %w", w.Client, denied)
	}
	if info == nil && !errors.Is(err, find.ErrNotFound) {
		return nil, fmt.Errorf("--%s %s did not report the status: %s", cliflag.Find, w.Client, text.Cause(err.Error()))
	}
	return info, nil
}

// warnIfIndexIsAhead warns if the index has an advertisement that the publisher does not have, for example because the
// publisher was restored from a backup. It must be called before any change is published. Afterwards, the index would
// report the publisher's new head as its last advertisement.
func (w *IndexWatch) warnIfIndexIsAhead(ctx context.Context, pub *publish.Publisher) {
	ctx, cancel := context.WithTimeout(ctx, firstProbeDelay)
	defer cancel()
	info, _ := w.provider(ctx, pub.ProviderID())
	if info == nil || !info.LastAdvertisement.Defined() {
		return
	}
	last := info.LastAdvertisement
	if _, err := pub.Block(ctx, last); errors.Is(err, ipnisync.ErrNotFound) {
		w.say.event("behind", map[string]any{"last": last.String()}, "the pool has newer advertisements of this publisher, up to %s, "+
			"for example because a backup was restored: publish their content again, so that clients can fetch it", last)
	}
}

// AwaitHead blocks until the head and all advertisements before it are indexed. If that takes longer than
// firstProbeDelay, it periodically calls diagnose to find a problem with the publisher. It returns an error if the
// index stops responding or ctx is done.
//
// Between checks, it waits in a long poll. It checks at intervals instead if a long poll has failed or returned
// early, and while the index does not respond.
func (w *IndexWatch) AwaitHead(ctx context.Context, provider peer.ID, head cid.Cid, diagnose func(context.Context) error) error {
	defer w.say.progress("")
	shown, ask, heard := "", time.Now().Add(firstProbeDelay), time.Now()
	longPolls := true
	start := time.Now()
	var askedUncached time.Time
	for ctx.Err() == nil {
		began := time.Now()
		done, answers, err := w.checkHead(ctx, provider, head)
		if errors.As(err, new(*find.DeniedError)) {
			return err
		}
		if !done && !longPolls && began.Sub(askedUncached) >= longPollFor {
			askedUncached = began
			if w.isCompleteUncached(ctx, head) {
				return nil
			}
		}
		if answers {
			heard = time.Now()
		} else if time.Since(heard) > unresponsiveLimit {
			return fmt.Errorf("cannot determine whether it is indexed: %w", err)
		}
		if !done && time.Now().After(ask) {
			if cause := diagnose(ctx); cause != nil && ctx.Err() == nil {
				err, w.Status = cause, cause.Error()
			}
			ask = time.Now().Add(probeInterval)
		}
		w.say.progress("not indexed yet: " + w.Status)
		if !done && err != nil && ctx.Err() == nil && err.Error() != shown {
			shown = err.Error()
			w.say.event("trouble", map[string]any{"error": shown}, "not indexed yet: %s", shown)
		}
		if done {
			return nil
		}
		if answers && longPolls {
			longPolls = w.longPoll(ctx, head)
			continue
		}
		interval := min(max(watchInterval, time.Since(start)/watchDivisor), longPollFor)
		wait.For(ctx, interval-time.Since(began))
	}
	return ctx.Err()
}

// longPoll waits up to longPollFor until the index reports the head as findable or refused. It returns true if the
// caller should use another long poll: this one lasted its full duration, and the response is not partial. An index
// that does not support long polls responds immediately, or with an error.
func (w *IndexWatch) longPoll(ctx context.Context, head cid.Cid) (again bool) {
	d := longPollFor
	if deadline, ok := ctx.Deadline(); ok {
		d = min(d, time.Until(deadline)/2) // leave time for one more status check, so that a timeout can be explained
	}
	if d < watchInterval {
		return false
	}
	server, err := fetch.At(w.url, w.http, "")
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, d+firstProbeDelay)
	defer cancel()
	start := time.Now()
	ask := fetch.Ask{Path: adstatus.Path + "ad/" + head.String(), Query: url.Values{"wait": {d.String()}}, Limit: 1 << 20}
	header, err := server.Do(ctx, ask, nil)
	return err == nil && header.Get(find.HeaderPartial) == "" && time.Since(start) >= d
}

// isCompleteUncached reports whether the index confirms that the head and all older advertisements are indexed. It uses
// POST, because a cache that ends a long poll early may also be answering the GET requests of checkHead.
func (w *IndexWatch) isCompleteUncached(ctx context.Context, head cid.Cid) bool {
	server, err := fetch.At(w.url, w.http, "")
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, firstProbeDelay)
	defer cancel()
	ask := fetch.Ask{Method: http.MethodPost, Path: adstatus.Path + "ad", Body: map[string][]string{"Ads": {head.String()}}, Limit: 1 << 20}
	var answer struct{ Statuses []adstatus.Ad }
	_, err = server.Do(ctx, ask, &answer)
	return err == nil && slices.ContainsFunc(answer.Statuses, func(a adstatus.Ad) bool { return a.Ad == head.String() && a.Complete })
}

// checkHead queries the index once, and records the progress in w.Status. It reports whether the head is indexed, and
// whether the index responded.
func (w *IndexWatch) checkHead(ctx context.Context, provider peer.ID, head cid.Cid) (done, answers bool, err error) {
	info, ads, err := w.fetchStatus(ctx, provider, head, []cid.Cid{head})
	if errors.Is(err, errNoAdStatus) {
		err = nil // fall back to the provider's record, which shows when the index has caught up
	}
	if info == nil && err != nil {
		if !w.heard || ctx.Err() == nil { // ignore the error if --wait-limit cut off the request
			w.Status = err.Error()
		}
		return false, false, err
	}
	w.heard = true
	switch {
	case info == nil:
		return false, true, nil
	case len(ads) == 0: // the index does not report on advertisements
	case ads[0].Complete: // the head is indexed, even if the index knows a newer one
		return true, true, nil
	case ads[0].Frozen:
		w.Status = "the publisher's indexer ingests no new content because it is full or frozen: another indexer must take over"
		return false, true, errors.New(w.Status)
	}
	w.Status = "the index has not caught up with the newest advertisement"
	if info.Lag > 0 {
		w.Status = text.Count(info.Lag, "ad") + " left"
	}
	if info.LastError != "" {
		w.Status += fmt.Sprintf(", last error: %q", info.LastError)
		if time.Since(info.LastErrorTime) < time.Minute {
			err = errors.New(info.LastError)
		}
	}
	return false, true, err
}

// errNoAdStatus is the error for an index that reports the status of providers, but not of individual advertisements.
// The find port of storetheindex behaves like this.
var errNoAdStatus = errors.New("has not caught up with the newest advertisement, and did not report which older ones it has indexed")

// fetchStatus returns the index's record of the provider, or nil if there is none, and the status of each
// advertisement. If the record shows that everything up to the head is indexed, the advertisements are not queried
// individually.
func (w *IndexWatch) fetchStatus(
	ctx context.Context, provider peer.ID, head cid.Cid, ads []cid.Cid,
) (info *find.ProviderInfo, known []adstatus.Ad, err error) {
	info, err = w.provider(ctx, provider)
	if info == nil {
		return nil, nil, err
	}
	// A matching head is not enough if the indexer is frozen: it advances to newer advertisements without storing their
	// content.
	if info.LastAdvertisement == head && (info.FrozenAtTime.IsZero() || info.FrozenAt == head) && !w.isFetching(ctx, head) {
		return info, slices.Repeat([]adstatus.Ad{{Indexed: true, Complete: true}}, len(ads)), nil
	}
	for some := range slices.Chunk(ads, maxAdsPerRequest) {
		told, err := w.ads.Ads(ctx, some)
		if partial, ok := errors.AsType[*find.PartialError](err); ok && slices.Contains(partial.Missing, userinput.ShownURL(w.url)) {
			err = fmt.Errorf("%s %w", w.Client, errNoAdStatus) // the index is reachable, but has no ad status API
		}
		if err != nil {
			return info, known, err
		}
		known = append(known, told...)
	}
	return info, known, nil
}

// maxAdsPerRequest is the maximum number of advertisements in one status request.
const maxAdsPerRequest = 128
