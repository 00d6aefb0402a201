package metering

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

const (
	// poolCacheFor is how long a frontend reuses the counts of its pool.
	poolCacheFor   = 10 * time.Second
	memberTimeout  = 20 * time.Second
	maxMemberBytes = 64 << 20
	membersAtOnce  = 32
)

// Pool collects the counts of a pool's indexers on demand. It is safe for concurrent use.
type Pool struct {
	members func() []string
	http    *http.Client
	cached  memo.Last[struct{}, poolCounts]
	// last holds the last report of each member. Only the collect method uses it, and the cache above serializes calls
	// of that method.
	last map[string]*Member
}

type poolCounts struct {
	report  *Report  // nil if no member has reported
	missing []string // members that have never reported
}

// NewPool returns a Pool. memberURLs must return the find URLs of the pool's indexers.
func NewPool(memberURLs func() []string, hc *http.Client) *Pool {
	return &Pool{members: memberURLs, http: hc, cached: memo.Last[struct{}, poolCounts]{Age: poolCacheFor}}
}

// Report returns the counts of the pool, and can be passed to Handler. For an unresponsive indexer, Report uses the
// previous counts. If there are no previous counts, Report counts that indexer in the header that marks a partial
// response.
func (p *Pool) Report(ctx context.Context, header http.Header) (*Report, error) {
	// Other requests share the result, so collecting continues if this client leaves.
	counts := p.cached.Get(struct{}{}, func(time.Time) poolCounts { return p.collect(context.WithoutCancel(ctx)) })
	if counts.report == nil {
		return nil, errors.New("no indexer has reported its counts: try again later")
	}
	if len(counts.missing) > 0 {
		header.Set(find.HeaderPartial, (&find.PartialError{Missing: counts.missing}).Header())
		header.Set("Cache-Control", "no-store")
	}
	return counts.report, nil
}

func (p *Pool) collect(ctx context.Context) (counts poolCounts) {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	urls := p.members()
	reports, errs := fetch.All(urls, membersAtOnce, func(url string) (m *Member, err error) {
		server, err := fetch.At(url, p.http, "")
		if err == nil {
			_, err = server.Do(ctx, fetch.Ask{Path: MemberPath, Limit: maxMemberBytes}, &m)
		}
		return m, err
	})
	last := make(map[string]*Member, len(urls))
	var known []*Member
	for n, url := range urls {
		m := reports[n]
		if errs[n] != nil || m == nil {
			m = p.last[url]
		}
		if m == nil {
			counts.missing = append(counts.missing, url)
			continue
		}
		last[url] = m
		known = append(known, m)
	}
	p.last = last
	if len(known) > 0 {
		counts.report = Merge(known)
	}
	return counts
}
