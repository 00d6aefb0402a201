// Package chainstatus reports the status of advertisements and publishers at one indexer.
package chainstatus

import (
	"cmp"
	"context"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/indexer/internal/intake"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/indexer/internal/reading"
	"github.com/signpost-index/signpost/indexer/internal/replica"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

// maxSkipReason is the maximum length of a skip reason, as in storetheindex.
const maxSkipReason = 256

// Config holds the settings and components that a Source uses.
type Config struct {
	Self     peer.ID
	Store    *store.Store
	Policy   *policy.Keeper
	Liveness *liveness.Tracker
	Ingester *ingest.Ingester
	PoolMap  *poolmap.Keeper
	Replica  *replica.Reporter
	Intake   *intake.Receiver
	Reader   *reading.Reader
	Follower *follow.Follower
}

// Source implements adstatus.Prober for an indexer.
type Source struct {
	cfg   Config
	tried *memo.Memo[peer.ID, *rate.Limiter] // limits the probes of each publisher from the status page
}

// New returns a new Source.
func New(cfg Config) *Source {
	tried := memo.New(maxTried, func(peer.ID) *rate.Limiter { return rate.NewLimiter(rate.Every(triedFor), 1) })
	return &Source{cfg: cfg, tried: tried}
}

// Ads implements adstatus.Source.
func (s *Source) Ads(_ context.Context, ads []cid.Cid) ([]adstatus.Ad, error) {
	out := make([]adstatus.Ad, len(ads))
	completeUpTo := make(map[peer.ID]store.Position)
	for n, c := range ads {
		st, known, err := s.cfg.Store.AdState(c)
		if err != nil {
			return nil, err
		}
		out[n] = adstatus.Ad{Ad: c.String(), State: adstatus.Unknown}
		if known {
			describe(&out[n], st)
			if out[n].Indexed && !out[n].Imported && s.cfg.Reader.Hides(st.Publisher) {
				out[n].Reason = "publisher " + st.Publisher.String() + " is inactive, or the policy blocks one of its providers"
			}
			limit, ok := completeUpTo[st.Publisher]
			if !ok {
				limit = s.completeUpTo(st.Publisher)
				completeUpTo[st.Publisher] = limit
			}
			out[n].Complete = st.Durable && st.Verdict != store.Pending && st.Verdict != store.SkippedFrozen && st.Pos <= limit
			if !out[n].Imported && (out[n].Indexed || out[n].Complete) {
				out[n].Recent = s.cfg.Replica.Recent(st)
			}
		} else if s.cfg.Store.Skimmed.Has(c) {
			describe(&out[n], store.AdState{Verdict: store.SkippedFrozen, Durable: true})
		}
		if stages, ok := s.cfg.Ingester.Stages(c); ok {
			out[n].Stages = new(adstatus.Stages(stages))
		}
	}
	return out, nil
}

// completeUpTo returns the highest chain position at which a publisher's advertisements may be reported as complete.
func (s *Source) completeUpTo(publisher peer.ID) store.Position {
	a, _ := s.cfg.Store.Assignment(publisher)
	if s.cfg.PoolMap.Replicas() > 1 && replica.JustTakenOver(a) || s.cfg.Replica.AwaitsItems(publisher) {
		return 0
	}
	mark := s.cfg.Store.DurableProgressSummary(publisher).Mark.Pos
	// The mark of a holder or a frozen owner passes the advertisements whose content it skips.
	if a.Role == store.RoleHolder {
		mark = min(mark, s.stopOf(a))
	} else if s.cfg.Store.Frozen() {
		if role, _, err := s.cfg.Store.RoleState(publisher); err != nil || role.LeftOut > 0 {
			mark = min(mark, role.Pos)
		}
	}
	return mark
}

// stopOf returns the position at which a holder has stopped storing content, or 0 if that is unknown.
func (s *Source) stopOf(a store.Assignment) store.Position {
	end, known, err := s.cfg.Store.AdState(a.Stop)
	if err != nil || !known || end.Publisher != a.Publisher {
		return 0
	}
	return end.Pos
}

// describe copies an advertisement's stored state into its API representation. It sets both storetheindex's fields and
// Signpost's.
func describe(a *adstatus.Ad, st store.AdState) {
	a.Verdict, a.Reason, a.Time = st.Verdict.String(), st.Reason, st.Time
	if t := st.Trouble; t.Attempts > 0 {
		a.Attempts, a.Since, a.NextTry = t.Attempts, t.Since, t.Next
		a.Reason = cmp.Or(a.Reason, t.Reason)
	}
	at := st.Time.UTC().Truncate(time.Microsecond)
	switch {
	case st.Verdict == store.MarkedDone:
		// The ad was marked done without being applied here. Leave its state unknown, because another indexer may have
		// the content.
	case !st.Durable, st.Verdict == store.Pending:
		a.State = adstatus.Pending
	case st.Verdict == store.Rejected:
		a.State, a.Skipped, a.SkippedTime, a.SkipReason = adstatus.Skipped, true, at, api.PlainText(st.Reason, maxSkipReason)
	case st.Verdict == store.SkippedFrozen:
		a.State, a.Frozen = adstatus.Indexed, true
	default:
		a.State, a.Indexed, a.IndexedTime = adstatus.Indexed, true, at
		a.Imported = st.Reason == store.ImportedReason
	}
}

// Limits of the publisher probes that web pages request:
//   - triedFor is the minimum interval between two probes of one publisher.
//   - probeWithin is the timeout of a probe. It is short because a user is waiting.
//   - maxTried is the maximum number of publishers that the rate limiter tracks.
const (
	triedFor    = time.Minute
	probeWithin = 15 * time.Second
	maxTried    = 10_000
)

// Probe implements adstatus.Prober.
func (s *Source) Probe(ctx context.Context, id peer.ID) (found adstatus.Probed, err error) {
	addrs := httpath.Parse(s.cfg.Store.PublisherAddrs(id)) // only addresses that have served a signed head
	if len(addrs) == 0 {
		return found, adstatus.ErrNoAddress
	}
	if !s.tried.Of(id).Allow() {
		return found, adstatus.ErrTooSoon
	}
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	answer, err := s.cfg.Intake.Probe(ctx, message.Announce{Publisher: peer.AddrInfo{ID: id, Addrs: addrs}})
	if err != nil {
		return found, err
	}
	verdict := answer.(ipnihttp.Verdict)
	found.OK = verdict.OK
	for _, a := range verdict.Addresses {
		if !found.OK && found.Problem == "" {
			found.Problem = string(a.Problem)
		}
	}
	return found, nil
}
