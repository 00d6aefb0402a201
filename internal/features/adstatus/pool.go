package adstatus

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/network/fair"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

const (
	// queryTimeout is the timeout for querying the indexers. It is below Curio's timeout of 5 s.
	queryTimeout = 4 * time.Second
	// hungTimeout is the short timeout that applies, instead of queryTimeout, to an indexer whose previous request
	// timed out.
	hungTimeout = 250 * time.Millisecond
	maxAnswer   = 8 << 20
	askedAtOnce = 64
	// maxPoolQueries limits the concurrent queries to the whole pool, because the API is public.
	maxPoolQueries = 16
	// probeTimeout is the timeout of a probe. It exceeds the 15 s that an indexer may take to probe a publisher. A
	// probe is followed by a status query, and the sum of both timeouts is below api.WriteTimeout.
	probeTimeout = 18 * time.Second
)

// Indexer has the URLs of one indexer of a pool.
type Indexer struct {
	Find string // base URL of its find API
	// Ingest is the base URL of its ingest API, where storetheindex serves the status. It is empty if unknown.
	Ingest string
	// Joining is true while some frontends may not know the indexer yet. Those frontends would answer "not found" for
	// content that only this indexer has, so the pool does not report that content as indexed.
	Joining bool
	// Absent is set instead of the URLs for a member that has no server, such as a lost indexer. The member is not queried,
	// and each answer is partial, with this text in PartialError.Missing.
	Absent string
}

// errAbsent is used in place of the response from a member that has no server (see Indexer.Absent).
var errAbsent = errors.New("there is no server to ask")

// errJoining is used in place of the response from a new indexer that some frontends may not know yet (see
// Indexer.Joining). The pool's answer is then marked partial, and does not include that indexer's progress.
var errJoining = errors.New("the indexer is joining the pool")

// Pool is a Source that queries every indexer of a pool and merges their responses.
type Pool struct {
	indexers   func() []Indexer
	client     *http.Client
	timeout    time.Duration // timeout of a query
	querySlots *fair.Queue   // limits the queries in progress
	direct     bool          // set by NewClient: one server is queried, and no other has to confirm its statuses
	timedOut   sync.Map      // the find URLs of indexers whose last request timed out

	// awaits is the argument of Awaiting, or nil.
	awaits func(find string, publisher peer.ID, change segment.Name) bool
}

var _ Source = (*Pool)(nil)

// NewPool returns a Pool that calls the given function for each query to get the current indexers. client may be nil.
func NewPool(indexers func() []Indexer, client *http.Client) *Pool {
	if client == nil {
		client = api.NewHTTPClient()
	}
	return &Pool{indexers: indexers, client: client, timeout: queryTimeout, querySlots: fair.NewQueue(maxPoolQueries, fair.Unbounded)}
}

// Awaiting makes p wait for indexers that have not seen an advertisement yet, because it may remove content that they return.
// The function reports whether the indexer with that find URL keeps the publisher, and has yet to apply the
// entry that Recent.Change names. Awaiting returns p, and must be called before any query. Only Signpost uses it.
func (p *Pool) Awaiting(awaits func(find string, publisher peer.ID, change segment.Name) bool) *Pool {
	p.awaits = awaits
	return p
}

// NewClient returns a Pool that queries a single server: a frontend, which queries its own indexers, or an indexer.
func NewClient(url string, client *http.Client) *Pool {
	p := NewPool(func() []Indexer { return []Indexer{{Find: url}} }, client)
	p.timeout, p.direct = 2*queryTimeout, true
	return p
}

// Ads returns the status of advertisements in the pool. An advertisement stays pending while an indexer may still return
// content that it removes (see Awaiting). In a replicated pool, it also stays pending until the crash of an indexer can no
// longer make lookups of its content return "not found".
func (p *Pool) Ads(ctx context.Context, ads []cid.Cid) ([]Ad, error) {
	type answer struct {
		find     string
		statuses []Ad
	}
	answers, partial := askAll(ctx, p, func(ctx context.Context, ix Indexer) (answer, error) {
		statuses, err := p.adsAt(ctx, ix, ads)
		if ix.Joining {
			withholdAll(statuses)
		}
		return answer{ix.Find, statuses}, err
	})
	out := make([]Ad, len(ads))
	for n, ad := range ads {
		var of []Ad
		var behind []string
		for _, a := range answers {
			of = append(of, a.statuses[n])
			if state := a.statuses[n].State; state == Unknown || state == Pending {
				behind = append(behind, a.find)
			}
		}
		out[n] = merge(ad, of, partial == nil)
		if !p.direct {
			out[n] = confirm(out[n], of, p.awaitsAny(behind, of))
		}
	}
	return out, partial
}

// adsAt returns the status of each advertisement at one indexer.
func (p *Pool) adsAt(ctx context.Context, ix Indexer, ads []cid.Cid) ([]Ad, error) {
	if len(ads) == 1 {
		var a Ad
		err := p.status(ctx, ix, fetch.Ask{Path: adsPath + "/" + ads[0].String()}, &a)
		return []Ad{a}, err
	}
	var all struct{ Statuses []Ad }
	err := p.status(ctx, ix, fetch.Ask{Method: http.MethodPost, Path: adsPath, Body: map[string][]string{"Ads": text.All(ads)}}, &all)
	if _, partial := errors.AsType[*find.PartialError](err); err != nil && !partial {
		return nil, err
	}
	if len(all.Statuses) != len(ads) { // even a partial answer must have one status per advertisement
		err = fmt.Errorf("%w: %d of %d advertisements: %v", find.ErrMalformed, len(all.Statuses), len(ads), err)
	}
	return all.Statuses, err
}

// Publisher returns the sync status from the indexer that synced the publisher most recently. The Readings field of the
// JSON holds every indexer's report about the publisher.
func (p *Pool) Publisher(ctx context.Context, id peer.ID) (json.RawMessage, error) {
	type status struct {
		raw       json.RawMessage
		at        time.Time
		readings  []judge.Reading
		admission judge.Admission
	}
	answers, partial := askAll(ctx, p, func(ctx context.Context, ix Indexer) (s status, err error) {
		err = p.status(ctx, ix, fetch.Ask{Path: Path + id.String()}, &s.raw)
		if err != nil && s.raw == nil {
			return s, err
		}
		var said syncStatus
		if s.raw != nil {
			_ = json.Unmarshal(s.raw, &said) // the JSON is valid; a field of the wrong type is treated as absent
		}
		if last := said.lastRun(); last != nil {
			s.at = last.StartTime
		}
		s.readings, s.admission = said.Readings, said.Admission
		if s.readings == nil && s.admission == (judge.Admission{}) {
			info, unread := p.provider(ctx, ix, id)
			err = cmp.Or(err, unread)
			if info != nil {
				s.readings = []judge.Reading{judge.ReadingOf(info)}
			}
		}
		return s, err
	})
	var newest status
	var readings []judge.Reading
	var admission judge.Admission
	for _, s := range answers {
		admission = judge.Merge(admission, s.admission)
		readings = append(readings, s.readings...)
		if s.raw != nil && (newest.raw == nil || s.at.After(newest.at)) {
			newest = s
		}
	}
	if newest.raw == nil {
		return nil, partial
	}
	all := make(map[string]json.RawMessage)
	if json.Unmarshal(newest.raw, &all) != nil || all == nil {
		return newest.raw, partial
	}
	if admission != (judge.Admission{}) {
		all["Admission"], _ = json.Marshal(admission) // cannot fail for this type
	}
	told, err := json.Marshal(readings)
	if err == nil {
		all["Readings"] = told
		newest.raw, err = json.Marshal(all)
	}
	return newest.raw, errors.Join(err, partial)
}

// Provider returns the merged response to GET /providers/{id}, or nil if no indexer knows the provider.
func (p *Pool) Provider(ctx context.Context, id peer.ID) (json.RawMessage, error) {
	answers, partial := askAll(ctx, p, func(ctx context.Context, ix Indexer) (*find.ProviderInfo, error) {
		info, err := p.provider(ctx, ix, id)
		if ix.Joining && info != nil {
			return nil, errJoining
		}
		return info, err
	})
	answers = slices.DeleteFunc(answers, func(info *find.ProviderInfo) bool { return info == nil })
	if len(answers) == 0 {
		return nil, partial
	}
	raw, err := json.Marshal(p.mergeProvider(answers))
	return raw, errors.Join(err, partial)
}

func (p *Pool) mergeProvider(records []*find.ProviderInfo) find.ProviderInfo {
	if p.direct {
		return *records[0]
	}
	return judge.Provider(records)
}

// askAll queries all indexers concurrently, and returns the successful responses in indexer order. If any request
// failed, it also returns a *find.PartialError that lists the failed indexers.
//
// The queried server can also be a frontend (see NewClient). If its response is partial, the error lists the indexers
// that the frontend could not reach.
func askAll[T any](ctx context.Context, p *Pool, ask func(context.Context, Indexer) (T, error)) (answers []T, partial error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	indexers := p.indexers()
	var got []T
	errs := slices.Repeat([]error{context.DeadlineExceeded}, len(indexers))
	if p.querySlots.Enter(ctx) == nil { // otherwise the pool is overloaded, and all indexers are reported as missing
		defer p.querySlots.Leave()
		got, errs = fetch.All(indexers, askedAtOnce, func(ix Indexer) (T, error) { return askOne(ctx, p, ix, ask) })
	}
	var missing []string
	for n, err := range errs {
		if lacks, ok := errors.AsType[*find.PartialError](err); ok {
			missing = append(missing, lacks.Missing...)
		} else if err != nil {
			missing = append(missing, cmp.Or(indexers[n].Absent, userinput.ShownURL(indexers[n].Find)))
			continue
		}
		answers = append(answers, got[n])
	}
	if len(missing) == 0 {
		return answers, nil
	}
	slices.Sort(missing)
	return answers, &find.PartialError{Missing: missing}
}

// askOne queries one indexer. If the previous request to that indexer timed out, askOne waits only briefly, so that a
// hung indexer does not delay every answer. The request continues in the background until its deadline, to find out
// whether the indexer has recovered.
func askOne[T any](ctx context.Context, p *Pool, ix Indexer, ask func(context.Context, Indexer) (T, error)) (T, error) {
	if ix.Absent != "" {
		var none T
		return none, errAbsent
	}
	run := func(ctx context.Context) (T, error) {
		start := time.Now()
		answer, err := ask(ctx, ix)
		switch {
		case ctx.Err() == nil:
			p.timedOut.Delete(ix.Find)
		case errors.Is(ctx.Err(), context.DeadlineExceeded) && time.Since(start) > p.timeout/2:
			p.timedOut.Store(ix.Find, true)
		}
		return answer, err
	}
	if _, hung := p.timedOut.Load(ix.Find); !hung || p.direct {
		return run(ctx)
	}
	type result struct {
		answer T
		err    error
	}
	done := make(chan result, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.timeout)
		defer cancel()
		answer, err := run(ctx)
		done <- result{answer, err}
	}()
	select {
	case r := <-done:
		return r.answer, r.err
	case <-time.After(hungTimeout):
		var none T
		return none, context.DeadlineExceeded
	}
}

// provider fetches a provider's record from one indexer. It returns nil if the indexer does not know the provider.
func (p *Pool) provider(ctx context.Context, ix Indexer, id peer.ID) (info *find.ProviderInfo, err error) {
	err = p.ask(ctx, ix.Find, fetch.Ask{Path: "/providers/" + id.String()}, &info)
	if fetch.StatusOf(err) == http.StatusNotFound {
		err = nil
	}
	return info, err
}

// status sends a request to the find API. After a 404 it tries the ingest API, where storetheindex serves the status.
func (p *Pool) status(ctx context.Context, ix Indexer, a fetch.Ask, answer any) error {
	err := p.ask(ctx, ix.Find, a, answer)
	if fetch.StatusOf(err) == http.StatusNotFound && ix.Ingest != "" {
		return p.ask(ctx, ix.Ingest, a, answer)
	}
	return err
}

func (p *Pool) ask(ctx context.Context, base string, a fetch.Ask, answer any) error {
	s, err := fetch.At(base, p.client, "")
	if err != nil {
		return err
	}
	a.Limit, a.Header = maxAnswer, http.Header{"Accept": {api.MediaJSON}}
	header, err := s.Do(ctx, a, answer)
	if names := header.Get(find.HeaderPartial); names != "" {
		return &find.PartialError{Missing: strings.Split(names, ", ")}
	}
	return err
}
