package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

const (
	lookUpEvery  = 25 * time.Millisecond
	publishEvery = 300 * time.Millisecond // the interval between advertisements, across all publishers

	// The load starts with firstPublishers publishers. It adds one at each interval of newPublisherEvery, until there are maxPublishers.
	firstPublishers   = 6
	maxPublishers     = 24
	newPublisherEvery = 5 * time.Second

	// replicaDelay is how long a publisher delays a block that it has served before. The delay keeps one of the publisher's two owners
	// ahead of the other, which exposes a pool that reports an advertisement as indexed before both owners have it: lookups would return
	// 404 when the faster owner fails.
	replicaDelay = 300 * time.Millisecond

	// One in removeEvery advertisements of a publisher is a removal.
	removeEvery = 3

	// slowLookup is the latency above which a correct answer counts as a failure in a soak run. The client still waits for up to
	// answerWithin, so that it can detect a slow answer that is also wrong.
	slowLookup   = 3 * time.Second
	answerWithin = 15 * time.Second
)

// checkedAd is an advertisement that a checkedLoad has published.
type checkedAd struct {
	harness.LedgerAd
	provider  peer.ID
	published time.Time
	reported  time.Time  // when a frontend first reported it as indexed; guarded by checkedLoad.mu
	removal   *checkedAd // the advertisement that removes its content, if any; guarded by checkedLoad.mu
}

// lookupResult is the outcome of one lookup. At most one of failure and wrong is set.
type lookupResult struct {
	sent    time.Time
	removed bool // whether the content's removal was reported as indexed before the lookup was sent
	found   bool
	failure string // why the client got no complete answer in time
	wrong   string // describes how the answer is wrong
	detail  string // the request and the whole response, if failure or wrong is set
}

// loadTarget is the pool that a checkedLoad publishes to and queries. Its methods must be safe for concurrent use.
type loadTarget interface {
	announceURLs() []string
	frontends() []*harness.NetDaemon
	// entry returns the daemon to which a client sends its next lookup.
	entry() *harness.NetDaemon
}

// checkedLoad publishes to a pool and checks its answers. It sends lookups to the daemon that loadTarget.entry returns, at a constant
// rate that does not depend on their latency. Half of the lookups are for content that a frontend has reported as indexed, and half for
// content that was never published.
type checkedLoad struct {
	pool                loadTarget
	clients, publishers *harness.NetMachine
	running             sync.WaitGroup
	stop                func() // ends the load, and waits for the answers to the lookups that were sent

	mu       sync.Mutex
	ads      map[cid.Cid]*checkedAd
	reported []*checkedAd   // the ads with content that were reported as indexed, in the order of their reports
	results  []lookupResult // all lookups through the load balancer, plus direct lookups that got a wrong answer

	faulty       bool      // see setFaulty
	faultChanged time.Time // when a fault last began or ended
}

func startCheckedLoad(pool loadTarget, clients, publisherHost *harness.NetMachine) *checkedLoad {
	t := clients.Net.T
	l := &checkedLoad{pool: pool, clients: clients, publishers: publisherHost, ads: make(map[cid.Cid]*checkedAd)}
	var publishers []*harness.Ledger
	for n := range maxPublishers {
		b := harness.NewLedger(t, fmt.Sprint("publisher ", n))
		b.Addr = harness.AddrOf(t, publisherHost.Serve(delayRepeats(ipnihttp.NewHandler(b.Mem))))
		publishers = append(publishers, b)
	}
	ctx, cancel := context.WithCancel(t.Context())
	l.stop = func() {
		cancel()
		l.running.Wait()
	}
	t.Cleanup(l.stop)
	l.running.Go(func() { l.publish(ctx, publishers) })
	l.running.Go(func() { l.sendLookups(ctx) })
	return l
}

// delayRepeats delays all requests for a block except the first by replicaDelay.
func delayRepeats(h http.Handler) http.Handler {
	var served sync.Map
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, repeated := served.LoadOrStore(r.URL.Path, true); repeated && path.Base(r.URL.Path) != "head" {
			time.Sleep(replicaDelay)
		}
		h.ServeHTTP(w, r)
	})
}

// publish makes the publishers add advertisements in turn, until ctx is done. Each announce goes to all of the pool's announce URLs.
func (l *checkedLoad) publish(ctx context.Context, publishers []*harness.Ledger) {
	sender := message.NewSender(l.publishers.Client)
	began := time.Now()
	tick := time.Tick(publishEvery)
	for turn := 0; ctx.Err() == nil; turn++ {
		if turn >= min(firstPublishers+int(time.Since(began)/newPublisherEvery), len(publishers)) {
			turn = 0
		}
		l.publishNext(ctx, sender, publishers[turn])
		<-tick
	}
}

// publishNext adds an advertisement to b's chain, and announces and watches it in the background.
func (l *checkedLoad) publishNext(ctx context.Context, sender *message.Sender, b *harness.Ledger) {
	ad := l.extend(b)
	message := b.Announced()
	for _, url := range l.pool.announceURLs() {
		l.running.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			_ = sender.Send(ctx, url, message) // an announce may fail; checkIndexed detects ads that are never indexed
		})
	}
	l.running.Go(func() { l.watch(ctx, ad) })
}

// extend adds an advertisement to b's chain. The advertisement either adds new content, or removes b's oldest indexed content.
func (l *checkedLoad) extend(b *harness.Ledger) *checkedAd {
	l.mu.Lock()
	defer l.mu.Unlock()
	oldest := slices.IndexFunc(b.Ads, func(a harness.LedgerAd) bool {
		return len(a.Multihashes) > 0 && !a.Gone && !l.ads[a.CID].reported.IsZero()
	})
	ad := &checkedAd{provider: b.ID, published: time.Now()}
	if oldest >= 0 && (len(b.Ads)+1)%removeEvery == 0 {
		b.Withdraw(oldest)
		l.ads[b.Ads[oldest].CID].removal = ad
	} else {
		b.Publish(10)
	}
	ad.LedgerAd = b.Ads[len(b.Ads)-1]
	l.ads[ad.CID] = ad
	return ad
}

// removalState reports whether a removal of ad's content has been published, and whether it was reported as indexed before
// the given time. The frontends have no caches, so a lookup must then not find the content, unless there has been a fault.
func (l *checkedLoad) removalState(ad *checkedAd, sent time.Time) (published, due bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ad == nil || ad.removal == nil {
		return false, false
	}
	return true, !ad.removal.reported.IsZero() && sent.After(ad.removal.reported)
}

// setFaulty tells the load that a fault is about to begin or end.
func (l *checkedLoad) setFaulty(faulty bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faulty, l.faultChanged = faulty, time.Now()
}

// isInRemovalGrace reports whether a fault allows a lookup to find ad's content, although its removal has been reported.
func (l *checkedLoad) isInRemovalGrace(ad *checkedAd, sent time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return sent.Sub(l.faultChanged) < removalGrace || l.faulty && sent.Sub(ad.removal.reported) < removalGrace
}

// checkRemoved returns nil once a lookup of removed content, sent at or after the given time, has returned 404.
func (l *checkedLoad) checkRemoved(since time.Time) error {
	if !slices.ContainsFunc(l.resultsSince(since), func(r lookupResult) bool { return r.removed && !r.found && r.failure == "" }) {
		return errors.New("no lookup of removed content has been answered")
	}
	return nil
}

// watch polls a random frontend until it reports the advertisement as indexed, and gives up after a few seconds. It uses either
// pollStatus or pollProvider, chosen at random.
func (l *checkedLoad) watch(ctx context.Context, ad *checkedAd) {
	frontends := l.pool.frontends()
	frontend := frontends[rand.IntN(len(frontends))]
	poll := []func(context.Context, *harness.NetDaemon, *checkedAd) bool{l.pollStatus, l.pollProvider}[rand.IntN(2)]
	for ctx.Err() == nil && time.Since(ad.published) < 6*time.Second {
		time.Sleep(max(time.Since(ad.published)/8, 100*time.Millisecond))
		if poll(ctx, frontend, ad) {
			return
		}
	}
}

// pollStatus reports whether the status of an advertisement is "indexed", and checks the content if so.
func (l *checkedLoad) pollStatus(ctx context.Context, at *harness.NetDaemon, ad *checkedAd) bool {
	var status struct{ Indexed bool }
	a, err := l.get(ctx, at, "/sync/status/ad/"+ad.CID.String())
	if err != nil || a.Status != http.StatusOK || json.Unmarshal(a.Body, &status) != nil || !status.Indexed {
		return false
	}
	l.checkReported(ad)
	return true
}

// pollProvider asks a frontend for the provider's last advertisement, and checks that its content is found. It reports whether the last
// advertisement is at least as new as ad.
func (l *checkedLoad) pollProvider(ctx context.Context, at *harness.NetDaemon, ad *checkedAd) bool {
	var info find.ProviderInfo
	a, err := l.get(ctx, at, "/providers/"+ad.provider.String())
	if err != nil || a.Status != http.StatusOK || json.Unmarshal(a.Body, &info) != nil {
		return false
	}
	if !info.FrozenAtTime.IsZero() && info.FrozenAt != info.LastAdvertisement {
		return false // a frozen indexer advances it without storing content; see doc/reference/wire.md
	}
	l.mu.Lock()
	last := l.ads[info.LastAdvertisement]
	l.mu.Unlock()
	if last == nil {
		return false
	}
	l.checkReported(last)
	return !last.published.Before(ad.published)
}

// checkReported records that ad was reported as indexed. On the first such report, it immediately looks up ad's content at every frontend.
// These lookups bypass the load balancer and may reach a failed frontend, so it records wrong answers but ignores failures.
func (l *checkedLoad) checkReported(ad *checkedAd) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !ad.reported.IsZero() {
		return
	}
	ad.reported = time.Now()
	if len(ad.Multihashes) == 0 {
		return
	}
	l.reported = append(l.reported, ad)
	for _, frontend := range l.pool.frontends() {
		l.running.Go(func() {
			if r := l.lookUp(frontend, ad); r.wrong != "" {
				l.record(r)
			}
		})
	}
}

func (l *checkedLoad) sendLookups(ctx context.Context) {
	for tick := time.Tick(lookUpEvery); ctx.Err() == nil; <-tick {
		ad := l.pick()
		l.running.Go(func() { l.record(l.lookUp(l.pool.entry(), ad)) })
	}
}

// pick chooses the advertisement whose content to look up next, favouring the three that were most recently reported as indexed. Half of
// the time it returns nil, which stands for content that was never published.
func (l *checkedLoad) pick() *checkedAd {
	l.mu.Lock()
	defer l.mu.Unlock()
	from := l.reported
	if len(from) == 0 || rand.IntN(2) == 0 {
		return nil
	}
	if rand.IntN(2) == 0 {
		from = from[max(len(from)-3, 0):]
	}
	return from[rand.IntN(len(from))]
}

// lookUp looks up one of the multihashes of ad, and checks the answer. If ad is nil, it looks up a multihash that was never published.
func (l *checkedLoad) lookUp(at *harness.NetDaemon, ad *checkedAd) lookupResult {
	var key multihash.Multihash
	if ad == nil {
		key = harness.Multihashes(fmt.Sprint("absent ", rand.Uint64()), 1)[0]
	} else {
		key = ad.Multihashes[rand.IntN(len(ad.Multihashes))]
	}
	r := lookupResult{sent: time.Now()}
	a, err := l.get(context.Background(), at, "/multihash/"+key.B58String())
	withdrawn, due := l.removalState(ad, r.sent)
	r.removed, r.found = due, a.Status == http.StatusOK
	switch {
	case err != nil:
		r.failure = "no answer"
	case a.Status == http.StatusOK && due && !l.isInRemovalGrace(ad, r.sent):
		r.wrong = fmt.Sprintf("%s: found %s of %s, reported as removed at %s", at.Name, ad.Name, ad.provider, clockTime(ad.removal.reported))
	case a.Status == http.StatusNotFound && ad != nil && !withdrawn:
		r.wrong = fmt.Sprintf("%s: 404 for %s of %s, reported as indexed at %s", at.Name, ad.Name, ad.provider, clockTime(ad.reported))
	case a.Status == http.StatusOK && (ad == nil || !ad.isOnlyResultIn(a.Body)):
		r.wrong = fmt.Sprintf("%s: unexpected results for %s: %s", at.Name, key.B58String(), a.Body)
	case a.Status != http.StatusOK && a.Status != http.StatusNotFound || a.Header.Get(find.HeaderPartial) != "":
		r.failure = fmt.Sprintf("status %d, missing %q", a.Status, a.Header.Get(find.HeaderPartial))
	case harness.Soak() && time.Since(r.sent) > slowLookup:
		r.failure = fmt.Sprintf("status %d after %v", a.Status, time.Since(r.sent).Round(time.Second))
	}
	if r.failure != "" || r.wrong != "" {
		content := "never published"
		if ad != nil {
			content = fmt.Sprintf("%s of %s, removal published: %t", ad.Name, ad.provider, withdrawn)
		}
		r.detail = fmt.Sprintf("%s (%s): error %v, status %d, headers %v, body %q", key.B58String(), content, err, a.Status, a.Header, a.Body)
	}
	return r
}

// clockTime formats a time for comparison with the logs of the daemons.
func clockTime(t time.Time) string { return t.UTC().Format("15:04:05.000") }

func (ad *checkedAd) isOnlyResultIn(body []byte) bool {
	var r find.Response
	if json.Unmarshal(body, &r) != nil || len(r.MultihashResults) != 1 {
		return false
	}
	got, err := harness.Holdings(r.MultihashResults[0].ProviderResults)
	return err == nil && slices.Equal(got, []harness.Holding{harness.NewHolding(ad.provider, []byte(ad.Name), harness.Bitswap)})
}

func (l *checkedLoad) get(ctx context.Context, at *harness.NetDaemon, path string) (harness.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at.URL(harness.NetFindPort)+path, nil)
	if err != nil {
		return harness.Answer{}, err
	}
	req.Header.Set("Accept", harness.AsJSON)
	resp, err := l.clients.Client.Do(req)
	if err != nil {
		return harness.Answer{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return harness.Answer{Status: resp.StatusCode, Header: resp.Header, Body: body}, err
}

func (l *checkedLoad) record(r lookupResult) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.results = append(l.results, r)
}

// resultsSince returns the results of the lookups that were sent at or after t, in the order in which they ended.
func (l *checkedLoad) resultsSince(t time.Time) []lookupResult {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.results), func(r lookupResult) bool { return r.sent.Before(t) })
}

// checkSteady returns nil if the 80 most recently completed lookups all succeeded. It considers only lookups sent since the given time.
func (l *checkedLoad) checkSteady(since time.Time) error {
	const streak = 80
	results := l.resultsSince(since)
	if len(results) < streak {
		return fmt.Errorf("only %d lookups have ended", len(results))
	}
	for _, r := range results[len(results)-streak:] {
		if r.failure != "" {
			return fmt.Errorf("lookups still fail: %s", r.failure)
		}
	}
	return nil
}

// countIndexedSince returns the number of advertisements, excluding removals, that were published at or after t and have been reported as
// indexed.
func (l *checkedLoad) countIndexedSince(t time.Time) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(l.reported), func(ad *checkedAd) bool { return ad.published.Before(t) }))
}

// checkIndexed returns nil if all advertisements that were published before the given time have been reported as indexed.
func (l *checkedLoad) checkIndexed(before time.Time) error {
	var pending []*checkedAd
	l.mu.Lock()
	for _, ad := range l.ads {
		if ad.reported.IsZero() && ad.published.Before(before) {
			pending = append(pending, ad)
		}
	}
	l.mu.Unlock()
	for _, ad := range pending {
		if !l.pollStatus(context.Background(), l.pool.entry(), ad) {
			return fmt.Errorf("%s of %s, published at %s, is not reported as indexed", ad.Name, ad.provider, clockTime(ad.published))
		}
	}
	return nil
}
