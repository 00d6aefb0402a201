package frontend

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

const (
	poolPath = "/signpost/v1/pool"
	// poolTimeout is the timeout for requesting the pool's members from an assigner. holdingsTimeout is the timeout for
	// requesting which content the indexers store.
	poolTimeout     = 5 * time.Second
	holdingsTimeout = 2 * time.Second
	// Size limits of an assigner's responses.
	maxPoolBytes     = 16 << 20
	maxHoldingsBytes = 64 << 20
	// maxSkew is the largest tolerated difference between two clocks.
	maxSkew = 30 * time.Second
)

// assignerLink is the connection to one assigner, with the results of the last requests. One goroutine polls the pool's
// members, and another polls which content the indexers store. Any goroutine may read the results.
type assignerLink struct {
	server *fetch.Server
	// identity is the identity that a discovered assigner must report. The check is needed because the assigner's
	// address may since have been given to an assigner of another pool. If the field is empty, any assigner is
	// accepted.
	identity string
	listedAt time.Time          // when a discovered assigner was last listed; used only by assignerSet.discover
	stop     context.CancelFunc // ends the polling; nil until it has started

	last         atomic.Pointer[assignerState]
	lastHoldings atomic.Pointer[relayedHoldings] // nil if the last request failed
}

// assignerState is the result of polling one assigner. The zero value means that it has not been polled.
type assignerState struct {
	err         error         // error of the last poll
	pool        poolAnswer    // the last valid response
	respondedAt time.Time     // when the last valid response arrived
	skew        time.Duration // how far the assigner's clock was ahead in that response
}

// poolAnswer is the subset of assigner.PoolPage that the frontend uses.
type poolAnswer struct {
	Members    []poolMember
	Passive    bool
	Incomplete bool
	Follows    []string
	PoolPolicy string
	Shortfall  judge.Shortfall
	Assigners  []discovery.Assigner // the first element is the assigner that sent this response
}

type poolMember struct {
	ID           peer.ID
	Find, Ingest string
	Publishers   int
	Error        string
	New          bool
}

// identity returns the discovery.Assigner.Identity of the assigner that responded, or "" if it reported none.
func (p poolAnswer) identity() string {
	if len(p.Assigners) == 0 {
		return ""
	}
	return p.Assigners[0].Identity()
}

func (s assignerState) responds() bool { return s.err == nil && !s.respondedAt.IsZero() }
func (s assignerState) active() bool   { return s.responds() && !s.pool.Passive }

func (a *assignerLink) state() assignerState {
	if last := a.last.Load(); last != nil {
		return *last
	}
	return assignerState{}
}

// url returns the base URL without a password.
func (a *assignerLink) url() string { return strings.TrimRight(a.server.String(), "/") }

// pollPool sends the frontend's report to the assigner, and stores the response.
func (a *assignerLink) pollPool(ctx context.Context, report string) {
	ctx, cancel := context.WithTimeout(ctx, poolTimeout)
	defer cancel()
	var answer poolAnswer
	clock, err := a.get(ctx, poolRequest(report), &answer)
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return
	case err != nil:
	case len(answer.Members) == 0:
		err = fmt.Errorf("%s: the pool is empty", a.server.Base.JoinPath(poolPath).Redacted())
	case a.identity != "" && answer.identity() != a.identity:
		err = fmt.Errorf("%s is not an assigner of the pool %s", a.url(), a.identity)
	}
	a.recordPoll(answer, clock, time.Now(), err)
}

// poolRequest returns a request for the pool's members, without the statistics that are only for display. The
// frontend's status report is sent in a header, unless it is empty.
func poolRequest(report string) fetch.Ask {
	ask := fetch.Ask{Path: poolPath, Query: url.Values{"brief": {"true"}}, Limit: maxPoolBytes}
	if report != "" {
		ask.Header = http.Header{checkin.Header: {report}}
	}
	return ask
}

// recordPoll stores the result of a poll. assignerTime is the time by the assigner's clock, truncated to seconds.
func (a *assignerLink) recordPoll(answer poolAnswer, assignerTime, now time.Time, err error) {
	s := a.state()
	s.err = err
	if err == nil {
		s.pool, s.respondedAt, s.skew = answer, now, assignerTime.Sub(now)
	}
	a.last.Store(&s)
}

// describeError returns why the last poll failed, or "" if it did not.
func (a *assignerLink) describeError() string {
	if err := a.state().err; err != nil {
		return err.Error()
	}
	return ""
}

// describeSkew describes the difference between the clocks if it exceeds maxSkew.
func (a *assignerLink) describeSkew() string {
	s := a.state()
	if !s.responds() || s.skew.Abs() <= maxSkew {
		return ""
	}
	return fmt.Sprintf("the assigner's clock differs from this machine's by %s", s.skew.Round(time.Second))
}

// get decodes a response into v. It returns the assigner's time from the Date header, or the local time if there is no
// valid header.
func (a *assignerLink) get(ctx context.Context, ask fetch.Ask, v any) (time.Time, error) {
	header, err := a.server.Do(ctx, ask, v)
	if err != nil {
		return time.Time{}, err
	}
	clock, err := http.ParseTime(header.Get("Date"))
	if err != nil {
		return time.Now(), nil
	}
	return clock, nil
}
