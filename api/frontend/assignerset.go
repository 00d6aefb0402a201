package frontend

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api/internal/fanout"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/readkey"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

const (
	// pollInterval is the time between two polls of each assigner. The frontend must start querying a new indexer
	// within a few seconds, because content that moves to the new indexer may soon exist nowhere else.
	pollInterval = time.Second
	// In a large pool, the assigner's report of which content the indexers store can be megabytes, so the frontend
	// pauses between requests for it. The pause is the duration of the last request multiplied by holdingsPause. It is
	// at least pollInterval and at most maxHoldingsPause.
	holdingsPause    = 20
	maxHoldingsPause = 3 * time.Second
	// goodbyeTimeout is the timeout for telling the assigners that the frontend is stopping. It is short because that
	// request delays shutdown.
	goodbyeTimeout = time.Second
)

// assignerSet polls all assigners of the pool: those in the configuration, and those that it discovers (discovery.go).
// Each assigner has its own goroutines, so an assigner that hangs delays nothing else. It is safe for concurrent use.
type assignerSet struct {
	http          *http.Client
	log           *slog.Logger
	file          string                    // remembers discovered assigners across restarts; "" if there is none
	report        func() checkin.Report     // returns the frontend's current status report
	indexers      func() []adstatus.Indexer // returns the indexers that the frontend queries
	needsHoldings func() bool               // reports whether the frontend has a use for the assigners' coverage reports
	polled        chan struct{}             // signalled after each poll; capacity 1
	urls          func() []string           // returns the URLs of the configured assigners
	observePolicy func(ctx context.Context, url, digest string, server *fetch.Server)

	saved []discovery.Assigner // the content of the file; used only by the discover method
	began time.Time            // when the run method began to send reports

	mu         sync.Mutex
	configured []*assignerLink // the goroutine that discovers assigners writes it, and may therefore read it without mu
	discovered []*assignerLink
	relayed    memberList // the members that indexers have named; see relayMembers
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
	s.began = time.Now()
	var loops sync.WaitGroup
	loops.Go(func() { s.relayMembers(ctx) })
	for wait.For(ctx, 0) {
		if err := s.configure(); err != nil {
			s.log.Error("keeping the previous assigners", "err", err)
		}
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
			report := s.report()
			report.Age = time.Since(s.began)
			s.pollPool(ctx, a, report.String())
		}
	})
	loops.Go(func() {
		for pause := pollInterval; wait.For(ctx, pause); {
			began := time.Now()
			if s.needsHoldings() {
				s.pollHoldings(ctx, a)
			} else {
				a.lastHoldings.Store(nil)
			}
			pause = min(max(holdingsPause*time.Since(began), pollInterval), maxHoldingsPause)
		}
	})
}

// pollPool polls one assigner, and logs when it stops or resumes responding.
func (s *assignerSet) pollPool(ctx context.Context, a *assignerLink, report string) {
	before := a.describeError()
	a.pollPool(ctx, report)
	switch after := a.describeError(); {
	case before == "" && after != "":
		s.log.Warn("assigner not reached; the frontend keeps trying", "assigner", a.url(), "err", after)
	case before != "" && after == "":
		s.log.Info("assigner responds again", "assigner", a.url())
	}
	wait.Wake(s.polled)
	if state := a.state(); state.responds() {
		ctx, cancel := context.WithTimeout(ctx, holdingsTimeout)
		defer cancel()
		s.observePolicy(ctx, a.url(), state.pool.PoolPolicy, a.server)
	}
}

// pollHoldings fetches an assigner's report of which content the indexers store. If the frontend does not currently
// rely on that assigner, pollHoldings discards the assigner's last report instead.
func (s *assignerSet) pollHoldings(ctx context.Context, a *assignerLink) {
	if !reliesOn(a.state(), statesOf(s.links())) {
		a.lastHoldings.Store(nil)
		return
	}
	if err := a.pollHoldings(ctx); err != nil {
		s.log.Debug("assigner did not report which content the indexers store", "assigner", a.url(), "err", err)
	}
}

// holdings returns the assigners' last reports of which content each indexer stores. It never blocks. If two assigners
// disagree about whether an indexer is frozen, the indexer is treated as not frozen, because it may have ingested more
// content since the report that says it is frozen.
func (s *assignerSet) holdings() []fanout.Holdings {
	var all []fanout.Holdings
	for _, a := range s.links() {
		if held := a.lastHoldings.Load(); held != nil {
			all = append(all, held.reports...)
		}
	}
	ingesting := make(map[string]bool)
	for _, h := range all {
		ingesting[h.Backend] = ingesting[h.Backend] || !h.Coverage.Frozen
	}
	return slices.DeleteFunc(all, func(h fanout.Holdings) bool { return h.Coverage.Frozen && ingesting[h.Backend] })
}

// describe calls describeOne for each assigner, and joins the non-empty results.
func (s *assignerSet) describe(describeOne func(*assignerLink) string) string {
	var all []string
	for _, a := range s.links() {
		if text := describeOne(a); text != "" {
			all = append(all, text)
		}
	}
	return strings.Join(all, "; ")
}

// newAssignerSet returns the set of the frontend's configured assigners, or nil if there are none.
func (f *Frontend) newAssignerSet() (*assignerSet, error) {
	s := &assignerSet{
		http:          readkey.Client(f.http, f.cfg.Token),
		log:           f.log,
		file:          assignersFile(f.cfg.FilterDir),
		report:        f.report,
		indexers:      func() []adstatus.Indexer { return f.asked.Load().indexers },
		needsHoldings: func() bool { return f.finder.NeedsAssignerReports() },
		observePolicy: f.observePolicy,
		polled:        f.polled,
		urls:          f.cfg.assignerURLs,
	}
	if len(s.urls()) == 0 && f.cfg.CurrentAssigners == nil {
		return nil, nil
	}
	return s, s.configure()
}

// configure updates the configured assigners. It must not be called concurrently with discover.
func (s *assignerSet) configure() error {
	var links []*assignerLink
	for _, u := range s.urls() {
		server, err := fetch.At(u, s.http, "")
		if err != nil {
			return err
		}
		a := &assignerLink{server: server}
		hasSameURL := func(b *assignerLink) bool { return b.url() == a.url() }
		if i := slices.IndexFunc(s.configured, hasSameURL); i >= 0 {
			a = s.configured[i]
		}
		if !slices.ContainsFunc(links, hasSameURL) {
			links = append(links, a)
		}
	}
	for _, a := range s.configured {
		if !slices.Contains(links, a) && a.stop != nil {
			a.stop()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.configured = links
	return nil
}
