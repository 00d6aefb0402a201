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

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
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

	awaited  map[string]bool    // the context IDs of the content that the index must store
	patience *patience          // nil if only the context ends a wait
	info     *find.ProviderInfo // the index's latest record of the provider, or nil
}

// NewIndexWatches returns a watch for each URL in a comma-separated list, or nil for "none".
func NewIndexWatches(urls string, hc *http.Client, say *Reporter) (all []*IndexWatch, err error) {
	if urls == cliflag.None || urls == "" {
		return nil, nil
	}
	for url := range strings.SplitSeq(urls, ",") {
		hc := uncached(hc)
		client, err := find.NewClient(strings.TrimSpace(url), hc)
		if err != nil {
			return nil, settings.Misused("--%s: %w", cliflag.Find, err)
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
		w.awaited = o.awaited
		if o.Wait && o.Limit == 0 && !o.NoLimit {
			w.patience = new(patience)
		}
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
		return nil, fmt.Errorf("--%s %s did not report the status: %w", cliflag.Find, w.Client, err)
	}
	return info, nil
}

// AwaitHead blocks until the head and all advertisements before it are indexed. If that takes longer than
// firstProbeDelay, it periodically calls diagnose to find a problem with the publisher. It returns an error if the
// index stops responding, refuses the head or exhausts w.patience, or if ctx is done.
//
// Between checks, it waits in a long poll. It checks at intervals instead if a long poll has failed or returned
// early, and while the index does not respond.
func (w *IndexWatch) AwaitHead(ctx context.Context, provider peer.ID, head cid.Cid, diagnose func(context.Context) error) error {
	defer w.say.progress("")
	shown, ask, heard := "", time.Now().Add(firstProbeDelay), time.Now()
	longPolls := true
	start := time.Now()
	var askedUncached time.Time
	var probed error // the result of the latest probe
	noted, nextNote := "", longPollFor
	for ctx.Err() == nil {
		began := time.Now()
		done, answers, err := w.checkHead(ctx, provider, head)
		if errors.As(err, new(*find.DeniedError)) || errors.Is(err, errRefused) {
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
			if probed = diagnose(ctx); probed != nil && ctx.Err() == nil {
				err, w.Status = probed, probed.Error()
			}
			ask = time.Now().Add(probeInterval)
		}
		if done {
			return nil
		}
		onScreen := w.say.progress("not indexed yet: " + w.Status)
		switch waited := time.Since(start); {
		case ctx.Err() != nil:
		case err != nil && err.Error() != shown:
			shown, noted = err.Error(), w.Status
			w.say.event("trouble", map[string]any{"error": shown}, "not indexed yet: %s", shown)
		case !onScreen && w.Status != noted && waited >= nextNote: // a log gets ever fewer lines
			noted, nextNote = w.Status, waited+waited/2
			w.say.note("waiting for %s: %s", w.Client, noted)
		}
		if err := w.checkPatience(err, probed); err != nil {
			return err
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

// checkPatience returns an error if the wait should end. checked and probed are the errors of the latest check and the latest probe.
func (w *IndexWatch) checkPatience(checked, probed error) error {
	if w.patience == nil {
		return nil
	}
	position, cause := "", w.Status
	blocked := errors.Is(checked, errFrozen) && !w.info.FrozenAtTime.IsZero() // otherwise it is fetching what it has skipped
	if w.info != nil {
		position = fmt.Sprint(w.info.LastAdvertisement, w.info.Lag)
	}
	if errors.As(probed, new(unreachableError)) && (w.info == nil || w.info.LastError != "") {
		blocked, cause = true, probed.Error()
	}
	if err := w.patience.check(time.Now(), position, blocked); err != nil {
		return fmt.Errorf("not indexed at %s: %s; %w", w.Client, cause, err)
	}
	return nil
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
	w.heard, w.info = true, info
	if info == nil {
		return false, true, nil
	}
	var status adstatus.Ad // stays zero if the index does not report on advertisements
	if len(ads) > 0 {
		status = ads[0]
	}
	skips := !info.FrozenAtTime.IsZero() && info.FrozenAt != info.LastAdvertisement && w.hasReached(ctx, info, head)
	switch {
	case status.Complete: // the head is indexed, even if the index knows a newer one
		return true, true, nil
	case skips && w.awaitsNothingAfter(ctx, info.FrozenAt): // a frozen index still applies removals, metadata and addresses
		return true, true, nil
	case skips || status.Frozen:
		w.Status = errFrozen.Error()
		return false, true, errFrozen
	case status.Skipped:
		return false, true, fmt.Errorf("%s %w: %s", w.Client, errRefused, api.PlainText(status.SkipReason, 0))
	}
	w.Status = describeWait(status, info.Lag)
	if info.LastError != "" {
		w.Status += fmt.Sprintf(", last error: %q", info.LastError)
		if time.Since(info.LastErrorTime) < time.Minute {
			err = errors.New(info.LastError)
		}
	}
	return false, true, err
}

// describeWait says what the index has yet to do before it reports a head with the given status. lag is that of the provider's record.
func describeWait(head adstatus.Ad, lag int) string {
	switch {
	case head.Replicating:
		return "the newest advertisement is applied, but too few replicas have confirmed it; in a new pool, that takes about " +
			holdings.ReportedAfter.String()
	case head.State == adstatus.Pending && head.Reason != "":
		return api.PlainText(head.Reason, 0)
	case lag > 0:
		return text.Count(lag, "ad") + " left"
	}
	return "the index has not caught up with the newest advertisement"
}

var (
	errFrozen  = errors.New("the publisher's indexer ingests no new content because it is full or frozen: another indexer must take over")
	errRefused = errors.New("has refused the newest advertisement")
)

// hasReached reports whether the index's last advertisement is head, or one that a concurrent order has appended after it.
func (w *IndexWatch) hasReached(ctx context.Context, info *find.ProviderInfo, head cid.Cid) bool {
	if info.LastAdvertisement == head || w.own == nil {
		return info.LastAdvertisement == head
	}
	newer, _, _ := w.own.adsAfter(ctx, head)
	return newer[info.LastAdvertisement]
}

// awaitsNothingAfter reports whether the entries of all awaited content were advertised up to the given advertisement.
func (w *IndexWatch) awaitsNothingAfter(ctx context.Context, ad cid.Cid) bool {
	if w.own == nil {
		return false
	}
	if len(w.awaited) == 0 {
		return true
	}
	newer, _, err := w.own.adsAfter(ctx, ad)
	for _, c := range w.own.Publisher.Contents() {
		if w.awaited[string(c.ContextID)] && slices.ContainsFunc(c.Ads, func(id cid.Cid) bool { return newer[id] }) {
			return false
		}
	}
	return err == nil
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
	last := info.LastAdvertisement
	if (info.FrozenAtTime.IsZero() || info.FrozenAt == last) && w.hasReached(ctx, info, head) && !w.isFetching(ctx, last) {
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
