package frontend

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api/adstatus"
	"github.com/signpost-index/signpost/api/fanout"
	"github.com/signpost-index/signpost/internal/cluster/assigners"
	"github.com/signpost-index/signpost/internal/cluster/frontends"
	"github.com/signpost-index/signpost/internal/fetch"
	"github.com/signpost-index/signpost/internal/wait"
)

const (
	// pollInterval is the time between two polls of each assigner. The frontend must start querying a new indexer
	// within a few seconds, because it may soon be the only one with the content that moves to it.
	pollInterval = time.Second
	// Holdings can be megabytes in a large pool. The pause between two requests is holdingsPause times the duration of
	// the last one, clamped to the range from pollInterval to maxHoldingsPause.
	holdingsPause    = 20
	maxHoldingsPause = 3 * time.Second
	// goodbyeTimeout is the timeout for the final report, which delays shutdown.
	goodbyeTimeout = time.Second
)

// assignerSet polls all assigners of the pool: those in the configuration, and those that it discovers (discovery.go).
// Each assigner has its own goroutines, so one that hangs delays nothing else. It is safe for concurrent use.
type assignerSet struct {
	http     *http.Client
	log      *slog.Logger
	file     string                    // remembers discovered assigners across restarts; "" if there is none
	report   func() frontends.Report   // returns the current report
	indexers func() []adstatus.Indexer // returns the indexers that the frontend queries
	polled   chan struct{}             // signalled after each poll; capacity 1

	configured []*assignerLink
	saved      []assigners.Assigner // the content of file; used by discover only

	mu         sync.Mutex
	discovered []*assignerLink
}

// links returns the configured assigners, followed by the discovered ones.
func (s *assignerSet) links() []*assignerLink {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Concat(s.configured, s.discovered)
}

func statesOf(links []*assignerLink) []assignerState {
	states := make([]assignerState, len(links))
	for n, a := range links {
		states[n] = a.state()
	}
	return states
}

// open loads and discovers assigners, and polls each of them once. It is called before the frontend serves lookups.
func (s *assignerSet) open(ctx context.Context) {
	s.setDiscovered(s.load())
	s.pollNew(ctx)
	s.discover(ctx)
	s.pollNew(ctx)
}

// pollNew polls the assigners that have never been polled, and waits for the results.
func (s *assignerSet) pollNew(ctx context.Context) {
	var polls sync.WaitGroup
	for _, a := range s.links() {
		if a.last.Load() == nil {
			polls.Go(func() {
				s.pollPool(ctx, a, "")
				s.pollHoldings(ctx, a)
			})
		}
	}
	polls.Wait()
}

// run polls and discovers assigners until ctx ends.
func (s *assignerSet) run(ctx context.Context) error {
	var loops sync.WaitGroup
	for wait.For(ctx, 0) {
		for _, a := range s.links() {
			if a.stop == nil {
				s.start(ctx, a, &loops)
			}
		}
		if !s.discover(ctx) {
			wait.For(ctx, pollInterval)
		}
	}
	loops.Wait()
	return nil
}

// sayGoodbye tells the assigners that the frontend has stopped cleanly, so that they raise no alarm.
func (s *assignerSet) sayGoodbye(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, goodbyeTimeout)
	defer cancel()
	report := s.report()
	report.Stopped = true
	links := s.links()
	fetch.All(links, len(links), func(a *assignerLink) (http.Header, error) {
		return a.server.Do(ctx, poolRequest(report.String()), nil)
	})
}

// start starts the goroutines that poll one assigner.
func (s *assignerSet) start(ctx context.Context, a *assignerLink, loops *sync.WaitGroup) {
	ctx, a.stop = context.WithCancel(ctx)
	loops.Go(func() {
		for range wait.Ticks(ctx, pollInterval) {
			s.pollPool(ctx, a, s.report().String())
		}
	})
	loops.Go(func() {
		for pause := pollInterval; wait.For(ctx, pause); {
			began := time.Now()
			s.pollHoldings(ctx, a)
			pause = min(max(holdingsPause*time.Since(began), pollInterval), maxHoldingsPause)
		}
	})
}

// pollPool polls one assigner, and logs when it stops or resumes responding.
func (s *assignerSet) pollPool(ctx context.Context, a *assignerLink, report string) {
	before := a.trouble()
	a.pollPool(ctx, report)
	switch after := a.trouble(); {
	case before == "" && after != "":
		s.log.Warn("assigner not reached; the frontend keeps trying", "assigner", a.url(), "err", after)
	case before != "" && after == "":
		s.log.Info("assigner responds again", "assigner", a.url())
	}
	wait.Wake(s.polled)
}

// pollHoldings refreshes the holdings of an assigner that the frontend follows, and drops those of any other.
func (s *assignerSet) pollHoldings(ctx context.Context, a *assignerLink) {
	if !followed(a.state(), statesOf(s.links())) {
		a.held.Store(nil)
		return
	}
	if err := a.pollHoldings(ctx); err != nil {
		s.log.Debug("assigner did not report what the indexers hold", "assigner", a.url(), "err", err)
	}
}

// holdings returns what the assigners last reported about the indexers' holdings. It never blocks. If two assigners
// disagree about whether an indexer is frozen, it is treated as not frozen, because it may have ingested more since.
func (s *assignerSet) holdings() []fanout.Holdings {
	var all []fanout.Holdings
	for _, a := range s.links() {
		if held := a.held.Load(); held != nil {
			all = append(all, *held...)
		}
	}
	ingesting := make(map[string]bool)
	for _, h := range all {
		ingesting[h.Backend] = ingesting[h.Backend] || !h.Coverage.Frozen
	}
	return slices.DeleteFunc(all, func(h fanout.Holdings) bool { return h.Coverage.Frozen && ingesting[h.Backend] })
}

// describe joins the non-empty descriptions of all assigners.
func (s *assignerSet) describe(one func(*assignerLink) string) string {
	var all []string
	for _, a := range s.links() {
		if text := one(a); text != "" {
			all = append(all, text)
		}
	}
	return strings.Join(all, "; ")
}

// newAssignerSet returns the set of the frontend's configured assigners, or nil if there are none.
func (f *Frontend) newAssignerSet() (*assignerSet, error) {
	s := &assignerSet{
		http:     f.http,
		log:      f.log,
		file:     assignersFile(f.cfg.FilterDir),
		report:   f.report,
		indexers: func() []adstatus.Indexer { return *f.asked.Load() },
		polled:   f.polled,
	}
	for _, u := range f.cfg.assignerURLs() {
		server, err := fetch.At(u, f.http, "")
		if err != nil {
			return nil, err
		}
		a := &assignerLink{server: server}
		if !slices.ContainsFunc(s.configured, func(b *assignerLink) bool { return b.url() == a.url() }) {
			s.configured = append(s.configured, a)
		}
	}
	if len(s.configured) == 0 {
		return nil, nil
	}
	return s, nil
}
