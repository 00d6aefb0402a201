package peersync

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/content/recent"
)

const (
	// watchPause is the pause between two requests for changes, which limits their rate under continuous ingest.
	watchPause = time.Second
	// maxWatchBackoff limits the pause after a failed request. A member that refuses the request, because it has
	// another index secret or none, is asked again after refusedPause.
	maxWatchBackoff = 5 * time.Second
	refusedPause    = time.Minute
)

// member is a client for the recent blocks of another member of the pool.
type member struct {
	id     peer.ID
	self   peer.ID // this indexer
	url    string
	server *fetch.Server
	stop   func()

	mu       sync.Mutex
	chains   map[peer.ID]progress // what it has reported; nil while it does not respond
	changed  map[peer.ID]bool     // the publishers that it has reported since the last call of takeReports
	polls    uint64
	failures failures  // the last that it has reported, even if it no longer responds
	process  string    // empty while it does not respond
	refuses  bool      // it has another index secret, or none
	watched  time.Time // when it last asked for changes, and already had this indexer's current failures
}

// progress is a member's last report about one publisher.
type progress struct {
	newest   cid.Cid
	work     work
	received time.Time
	poll     uint64 // identifies the report
	stopping bool   // see changes.Stopping
}

// watch records the member's changes until ctx ends, and signals new blocks and new failures.
func (m *member) watch(ctx context.Context, log *slog.Logger, newBlocks, newFailures chan<- struct{}) {
	var last changes
	var refusals wait.Streak
	for errs := 0; ; {
		next, err := m.awaitChanges(ctx, last)
		pause, refuses := watchPause, false
		if err == nil {
			errs = 0
			refusals.End()
		} else {
			errs++
			pause = wait.Backoff(errs, watchPause, maxWatchBackoff)
			level := slog.LevelDebug // the assigner reports a member that is down
			if status := fetch.StatusOf(err); status == http.StatusNotFound || status == http.StatusUnauthorized {
				pause, refuses = refusedPause, true
				level = refusals.Fail(slog.LevelWarn)
			}
			log.Log(ctx, level, "cannot repair replicas from another indexer; it needs the same index secret",
				"from", m.id, "in", pause, "err", err)
			next = changes{}
		}
		m.record(next, next.Process != last.Process, refuses)
		if len(next.Chains) > 0 {
			wait.Wake(newBlocks)
		}
		if next.Failures != nil {
			wait.Wake(newFailures)
		}
		last = changes{Process: next.Process, Version: next.Version}
		if !wait.For(ctx, pause) {
			return
		}
	}
}

func (m *member) awaitChanges(ctx context.Context, last changes) (next changes, err error) {
	ctx, cancel := context.WithTimeout(ctx, longPoll+requestTimeout)
	defer cancel()
	query := url.Values{"process": {last.Process}, "version": {strconv.FormatUint(last.Version, 10)}}
	query.Set("from", m.self.String())
	query.Set("failures", strconv.FormatUint(m.failed().Version, 10))
	_, err = m.server.Do(ctx, fetch.Ask{Path: changesPath, Query: query, Limit: maxResponseBytes}, &next)
	return next, err
}

func (m *member) record(c changes, complete, refuses bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refuses = refuses
	if complete || m.chains == nil {
		m.chains = make(map[peer.ID]progress, len(c.Chains))
	}
	m.polls++
	m.process = c.Process
	if c.Failures != nil {
		slices.SortFunc(c.Failures.Publishers, byPublisher)
		m.failures = *c.Failures
	}
	for _, one := range c.Chains {
		m.chains[one.Publisher] = progress{newest: one.Newest, work: one.Work, received: time.Now(), poll: m.polls, stopping: c.Stopping}
		m.changed[one.Publisher] = true
	}
}

func (m *member) noteWatching() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.watched = time.Now()
}

// hasWatchedSince reports whether the member knows the failures that this indexer had at the given time, or never will.
func (m *member) hasWatchedSince(t time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.refuses || m.watched.After(t)
}

// takeReports returns the member's reports that are new since the last call, and those about the publishers that have changed here.
func (m *member) takeReports(own changetrack.Changes) map[peer.ID]progress {
	m.mu.Lock()
	defer m.mu.Unlock()
	publishers := slices.AppendSeq(slices.Clone(own.Publishers), maps.Keys(m.changed))
	m.changed = make(map[peer.ID]bool)
	if own.All {
		return maps.Clone(m.chains)
	}
	reports := make(map[peer.ID]progress)
	for _, id := range publishers {
		if report, ok := m.chains[id]; ok {
			reports[id] = report
		}
	}
	return reports
}

// lastReport returns the member's last report about a publisher, if it has one, and whether the last request for changes failed.
func (m *member) lastReport(publisher peer.ID) (report progress, down bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.chains[publisher], m.polls > 0 && m.process == ""
}

// responds reports whether the last request for changes succeeded.
func (m *member) responds() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.process != ""
}

// failed returns the member's last report of its failures.
func (m *member) failed() failures {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.failures
}

// failedAds asks the member which advertisements of a publisher it could not fetch.
func (m *member) failedAds(ctx context.Context, publisher peer.ID) (list failedAds, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	query := url.Values{"publisher": {publisher.String()}}
	_, err = m.server.Do(ctx, fetch.Ask{Path: failedPath, Query: query, Limit: maxResponseBytes}, &list)
	return list, err
}

// offer asks the member what it has of a publisher's chain. newest is this indexer's newest advertisement, if it has any.
func (m *member) offer(ctx context.Context, publisher peer.ID, newest cid.Cid) (recent.Offer, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	query := url.Values{"publisher": {publisher.String()}}
	if newest.Defined() {
		query.Set("newest", newest.String())
	}
	var response offer
	if _, err := m.server.Do(ctx, fetch.Ask{Path: offerPath, Query: query, Limit: maxResponseBytes}, &response); err != nil {
		return recent.Offer{}, err
	}
	o := recent.Offer{
		After:    newest,
		Addrs:    response.Addrs,
		Outcomes: response.Outcomes[max(len(response.Outcomes)-recent.MaxOutcomes, 0):],
		Fetch:    func(ctx context.Context, c cid.Cid) ([]byte, error) { return m.block(ctx, publisher, c) },
	}
	if response.Head == nil {
		return o, nil
	}
	var err error
	o.Head, err = verifyHead(response.Head, publisher)
	return o, err
}

func verifyHead(encoded []byte, publisher peer.ID) (*schema.SignedHead, error) {
	head, err := schema.DecodeSignedHead(encoded)
	if err != nil {
		return nil, fmt.Errorf("decode the signed head: %w", err)
	}
	signer, err := head.Verify()
	if err != nil {
		return nil, fmt.Errorf("verify the signed head: %w", err)
	}
	if signer != publisher {
		return nil, fmt.Errorf("the head is signed by %s, not by the publisher", signer)
	}
	return head, nil
}

func (m *member) block(ctx context.Context, publisher peer.ID, c cid.Cid) (block []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	query := url.Values{"publisher": {publisher.String()}, "cid": {c.String()}}
	_, err = m.server.Do(ctx, fetch.Ask{Path: blockPath, Query: query, Limit: schema.MaxBlockBytes}, &block)
	if fetch.StatusOf(err) == http.StatusNotFound {
		return nil, recent.ErrMissing
	}
	return block, err
}
