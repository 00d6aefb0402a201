package frontend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/direct"
	"github.com/signpost-index/signpost/api/internal/fanout"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/process"
	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/network/tracing"
)

const (
	// frontendPollInterval is how often a frontend polls the other frontends for their IDs.
	frontendPollInterval = 10 * time.Second
	// vanishedFor is how long a frontend without an assigner keeps querying an indexer that has disappeared from DNS.
	// It matches the time for which an assigner waits for an indexer that is down.
	vanishedFor = 5 * time.Minute
	// confirmedRetention is how long a frontend keeps querying an indexer that has disappeared from DNS, while an
	// assigner is sending complete member lists. The frontend polls the assigner several times in this period. By the
	// time it drops the address, it therefore has a member list that is newer than the DNS change.
	confirmedRetention = 5 * time.Second
	// filePollInterval is the interval at which the pool file is checked and its host names are resolved again. It is
	// short because an indexer gets a new address when Kubernetes restarts it.
	filePollInterval = 2 * time.Second
	// maxConcurrentProbes is the maximum number of new servers in the pool file that are probed concurrently.
	maxConcurrentProbes = 32
)

// findMembers determines the indexers when the frontend starts. An unreachable assigner is not an error: a frontend
// without any other source of members answers 503 until an assigner responds.
func (f *Frontend) findMembers(ctx context.Context) error {
	if f.file != nil {
		f.file.Use = func(lines []admin.PoolLine) error {
			f.lines = lines
			f.names.LookUp(ctx, lines)
			return nil
		}
		if err := f.file.Read(); err != nil {
			return fmt.Errorf("--pool: %w", err)
		}
	}
	if f.assigners != nil {
		if len(f.cfg.Members) == 0 && f.file == nil {
			f.assigned.incomplete = true
		}
		fromFile := f.members()
		f.asked.Store(&fromFile) // if no assigner responds, discovery asks these indexers for other assigners
		f.assigners.open(ctx)
		f.useAssigners()
	}
	f.setIndexers(f.members())
	return nil
}

// followMembers keeps the list of indexers up to date until ctx ends. If a source of members fails, the frontend keeps
// the members that the source last listed.
func (f *Frontend) followMembers(ctx context.Context) error {
	look := time.Tick(filePollInterval)
	if f.file != nil {
		f.file.Use = func(lines []admin.PoolLine) error { return f.applyPoolFile(ctx, lines) }
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-f.reload:
			if f.file == nil {
				f.log.Warn("nothing to reload: --pool is not set")
				continue
			}
			f.file.Look(true)
		case <-look:
			if f.file != nil {
				f.file.Look(false)
			}
			f.names.LookUp(ctx, f.lines)
			f.forgetFormerPolicies()
		case <-f.polled:
			f.useAssigners()
		}
		if now := f.members(); ctx.Err() == nil && !now.equal(*f.asked.Load()) {
			f.setIndexers(now)
			f.log.Info("pool changed", "indexers", len(now.indexers), "lost", len(now.lost), "incomplete", now.incomplete)
		}
	}
}

// applyPoolFile installs the given lines as the new content of the pool file. It returns an error instead if they add a
// server that does not implement the find API.
func (f *Frontend) applyPoolFile(ctx context.Context, lines []admin.PoolLine) error {
	f.names.LookUp(ctx, lines)
	before := *f.asked.Load()
	added := slices.DeleteFunc(listOf(f.names.Members(lines)).indexers, func(ix adstatus.Indexer) bool { return before.has(ix.Find) })
	_, wrong := fetch.All(added, maxConcurrentProbes, func(ix adstatus.Indexer) (*find.Client, error) {
		client, err := find.NewClient(ix.Find, f.http)
		if err == nil {
			err = client.Identify(ctx)
		}
		return client, err
	})
	// Accept servers that are unreachable, because they may be indexers that are down.
	wrong = slices.DeleteFunc(wrong, func(err error) bool { return !errors.Is(err, find.ErrNoLookups) })
	err := errors.Join(wrong...)
	if err == nil {
		f.lines = lines
	}
	return err
}

// vanishedFor returns how long the frontend keeps querying an indexer whose address has disappeared from DNS. The
// indexer may just be down, and its content must not be reported as "not found".
//
// With an assigner the time is short, because the assigner keeps listing an indexer that is down. It is shortest if the
// assigner has just sent a complete list. The short time avoids 503 responses when the pool scales down. An indexer
// that shuts down promises to ingest nothing for a while, so lookups can be complete without it. The frontend must drop
// the address before that promise expires.
func (f *Frontend) vanishedFor() time.Duration {
	switch {
	case f.assigned.equal(memberList{}):
		return vanishedFor
	case time.Since(f.completeAt) < confirmedRetention:
		return confirmedRetention
	default:
		return 3 * frontendPollInterval
	}
}

// useAssigners updates f.assigned from the last responses of the assigners.
func (f *Frontend) useAssigners() {
	f.relayed = f.assigners.relayedMembers() // read first, because it is cleared after an assigner has responded
	states, now := statesOf(f.assigners.links()), time.Now()
	f.assigned = assignedIndexers(states, f.assigned, now)
	f.assignerLacks.Store(f.lastPoolAnswer().Shortfall.Lacking)
	switch {
	case !f.assigned.incomplete && slices.ContainsFunc(states, assignerState.responds):
		f.completeAt = now
	case now.Sub(f.completeAt) < failoverGrace:
		// An assigner that has just restarted may report an incomplete pool for a few seconds. Ignore that,
		// so that misses do not become 503. The frontend still queries every indexer of the last complete list, just as
		// it does when no assigner responds.
		f.assigned.incomplete = false
	}
}

// members returns the indexers from the pool file, the configuration and the assigners, without duplicates.
func (f *Frontend) members() memberList {
	var current memberList
	if f.cfg.hooks.Members != nil {
		current = listOf(f.cfg.hooks.Members())
	}
	return union(listOf(f.names.Members(f.lines)), listOf(f.cfg.Members), current, f.assigned, f.relayed)
}

// setIndexers replaces the set of indexers to query. It sets up the filters of new indexers before it queries them, and
// disconnects from indexers that have left.
func (f *Frontend) setIndexers(members memberList) {
	f.asked.Store(&members)
	var urls []string
	var backends []fanout.Backend
	named := listOf(f.names.Members(slices.DeleteFunc(slices.Clone(f.lines), func(l admin.PoolLine) bool { return l.Name() == "" })))
	processes := f.processes.Set(members.urls())
	for _, ix := range members.indexers {
		t := teller{fromDNS: slices.Contains(named.indexers, ix), process: processes[ix.Find], reader: f.reader}
		b, err := f.backendAt(&f.indexers, ix.Find, t)
		if err != nil {
			f.log.Error("ignoring an invalid backend", "backend", ix.Find, "err", err)
			continue
		}
		urls, backends = append(urls, ix.Find), append(backends, b)
	}
	if f.filters != nil {
		f.filters.Set(urls)
	}
	f.finder.SetMembers(members.withBackends(backends))
	f.disconnectOthers(&f.indexers, backends)
}

// disconnectOthers closes the connections in the given set, except those to the listed backends.
func (f *Frontend) disconnectOthers(set *backendSet, backends []fanout.Backend) {
	if set.keepOnly(backends) {
		f.closeIdle()
		time.AfterFunc(fanout.DefaultTimeout, f.closeIdle) // also close the connections that are busy now
	}
}

// backendAt returns the backend (an indexer or another frontend) with the find URL u. If the given set already has a
// connection to that server, the backend reuses it. backendAt adds the clients to t, which becomes the backend's Teller.
func (f *Frontend) backendAt(set *backendSet, u string, t teller) (fanout.Backend, error) {
	client, err := set.client(u, f.newFindClient)
	if err != nil {
		return fanout.Backend{}, err
	}
	coverage, err := admin.NewClient(u, f.http, "")
	status, statusErr := fetch.At(u, f.http, "")
	t.coverageReporter = policyObserver{coverage, func(ctx context.Context, digest string) { f.observePolicy(ctx, u, digest, status) }}
	return fanout.Backend{Name: u, Finder: client, Teller: t}, cmp.Or(err, statusErr)
}

func (f *Frontend) newFindClient(u string) (*find.Client, error) {
	client, err := find.NewClient(u, f.http)
	if err != nil {
		return nil, err
	}
	token := ""
	if len(f.cfg.IndexSecret) > 0 {
		token = keyset.Token(f.cfg.IndexSecret)
	}
	client.UseLine(token)
	if f.cfg.Tracers != nil {
		client.LeaveLine(tracing.Sampled) // a multiplexed connection cannot carry tracing headers
	}
	return client, nil
}

// teller is a client that asks an indexer which content it stores.
type teller struct {
	coverageReporter
	fromDNS bool
	process *process.Server // nil for a frontend
	reader  *direct.Reader
}

// coverageReporter is a fanout.Teller that can also report only what has changed.
type coverageReporter interface {
	fanout.Teller
	CoverageSince(ctx context.Context, cursor string) (admin.Coverage, error)
}

// Process returns the record of which process responds at the indexer's address.
func (t teller) Process() *process.Server { return t.process }

// LocalReader returns the reader of the indexer in this process, or nil.
func (t teller) LocalReader() *direct.Reader { return t.reader }

// FromDNS reports whether the indexer's address was resolved from a host name in the pool file.
func (t teller) FromDNS() bool { return t.fromDNS }

// holdings returns the assigners' last reports of which content each indexer stores. It never blocks.
func (f *Frontend) holdings(context.Context) []fanout.Holdings {
	if f.assigners == nil {
		return nil
	}
	return f.assigners.holdings()
}
