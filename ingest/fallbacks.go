package ingest

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// A fallback check requests the head from a publisher's other addresses, even though the primary address works. Anyone
// can trigger a check with a forged announce, so checks are short and rate-limited, and they stop when a new announce
// arrives.
const (
	checkBurst    = 8
	checkInterval = 10 * time.Second
	checkTimeout  = 5 * time.Second
	// checkYieldsAfter is the interval at which a running check polls for a waiting announce.
	checkYieldsAfter = 500 * time.Millisecond
	// recheckAfter is how long a completed fallback check stays valid for the same announced addresses.
	recheckAfter = time.Hour
	// maxLead is the maximum number of ads that are fetched to prove that one head descends from another.
	maxLead = 256
)

// fallbackChecks is the state that limits how often one publisher's fallback addresses are checked.
type fallbackChecks struct {
	limiter   *rate.Limiter
	checked   []multiaddr.Multiaddr // the announced addresses that the last complete check covered
	checkedAt time.Time
}

func (f *fallbackChecks) allow() bool {
	if f.limiter == nil {
		f.limiter = rate.NewLimiter(rate.Every(checkInterval), checkBurst)
	}
	return f.limiter.Allow()
}

func (f *fallbackChecks) covers(announced []multiaddr.Multiaddr) bool {
	return time.Since(f.checkedAt) < recheckAfter && slices.EqualFunc(f.checked, announced, multiaddr.Multiaddr.Equal)
}

// checkFallbacks requests the head from the publisher's other addresses, and stores the addresses that serve it. If an
// address has a newer head, the session switches to that address and walks back from the newer head.
//
// checkFallbacks returns the result from the address that is primary afterwards. If it cannot complete the check now,
// it sets t.unchecked.
func (s *session) checkFallbacks(ctx context.Context, t *syncRequest, primary headResult) (headResult, error) {
	t.unchecked = false
	current := primary.pub.Addr()
	stored := s.storedAddrs()
	announced := s.dialable(t.addrs)
	others := slices.DeleteFunc(mergeAddrs(announced, stored), func(addr multiaddr.Multiaddr) bool { return addr.Equal(current) })
	if current == nil || len(others) == 0 || !s.needsCheck(t, primary, stored, announced) {
		return primary, nil
	}
	if !s.st.addrs.allow() {
		t.unchecked = true
		return primary, nil
	}
	results, newer, complete := s.askFallbacks(ctx, t, primary, others)
	if ctx.Err() != nil {
		return primary, ctx.Err()
	}
	t.unchecked = !complete && newer == nil
	if complete {
		s.st.addrs.checked = announced
		s.st.addrs.checkedAt = time.Now()
	}
	ranked := rankFallbacks(others, stored, results, primary.head, complete)
	if err := s.setAddrs(mergeAddrs([]multiaddr.Multiaddr{current}, ranked)); err != nil {
		return primary, err
	}

	reinstated := slices.IndexFunc(results, func(r headResult) bool { return r.serves(primary.head) && s.st.addrs.reinstates(r.addr) })
	switch {
	case newer != nil:
		// The primary address may only seem to be behind. The other address could be a proxy for it that delayed its
		// response until a new head was published. Ask the primary address again before switching.
		again := s.fetchHeadAt(ctx, current)
		if again.err == nil && again.head != primary.head {
			primary = again
		} else {
			primary = *newer
			s.st.addrs.replaced = nil
		}
	case reinstated >= 0:
		primary = results[reinstated]
		s.st.addrs.replaced = nil
	default:
		return primary, nil
	}
	return primary, s.follow(ctx, primary, t)
}

// needsCheck reports whether the sync request t gives a reason to request the head from the fallback addresses too.
func (s *session) needsCheck(t *syncRequest, primary headResult, stored, announced []multiaddr.Multiaddr) bool {
	isMissing := func(n notice) bool { return n.head != primary.head && s.isNews(n) }
	switch {
	case len(t.notices) == 0: // without an announce, only another address can show that the primary one is behind
		return true
	case slices.ContainsFunc(t.notices, isMissing):
		return true
	case len(announced) > 0 && !multiaddr.Contains(announced, primary.pub.Addr()):
		return true
	}
	return len(mergeAddrs(stored, announced)) > len(stored) && !s.st.addrs.covers(announced)
}

// askFallbacks requests the head from all addrs concurrently. It stops early if an address serves a newer head than the
// primary address, or if a new announce is waiting. In both cases, allResponded is false.
func (s *session) askFallbacks(
	ctx context.Context, t *syncRequest, primary headResult, addrs []multiaddr.Multiaddr,
) (results []headResult, newer *headResult, allResponded bool) {
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	type reply struct {
		headResult
		newer bool
	}
	replies := make(chan reply, len(addrs))
	for _, addr := range addrs {
		requests.Go(func() {
			r := s.fetchHeadAt(ctx, addr)
			replies <- reply{r, r.err == nil && s.isNewer(ctx, t, r, primary)}
		})
	}
	yield := time.NewTicker(checkYieldsAfter)
	defer yield.Stop()
	for len(results) < len(addrs) {
		select {
		case r := <-replies:
			results = append(results, r.headResult)
			if r.newer {
				return results, &r.headResult, false
			}
		case <-yield.C:
			if s.w.requestIsDue() {
				return results, nil, false
			}
		}
	}
	return results, nil, true
}

// isNewer reports whether a fallback address (other) has served a newer head than the primary address. The fallback's
// head must be unknown to this indexer, and must also meet one of these conditions:
//   - It descends from the head at the primary address.
//   - It was announced, and the primary address does not have its block.
//
// An unknown head alone proves nothing. After a handoff, the indexer does not know the old ads of the chain either.
func (s *session) isNewer(ctx context.Context, t *syncRequest, other, primary headResult) bool {
	if other.head == primary.head || !s.isNews(notice{head: other.head}) {
		return false
	}
	if slices.ContainsFunc(t.notices, func(n notice) bool { return n.head == other.head }) {
		_, err := s.previousAd(ctx, primary.pub, other.head)
		if errors.Is(err, ipnihttp.ErrNotFound) {
			return true
		}
	}
	ad := other.head
	for range maxLead {
		previous, err := s.previousAd(ctx, other.pub, ad)
		if err != nil || !previous.Defined() {
			return false
		}
		if previous == primary.head {
			return true
		}
		ad = previous
	}
	return false
}

// previousAd fetches the ad c from the publisher and returns the CID of the ad's predecessor.
func (s *session) previousAd(ctx context.Context, pub Publisher, c cid.Cid) (cid.Cid, error) {
	block, err := pub.Fetch(ctx, c, ipnihttp.HintAdvertisement, s.i.memory)
	if err != nil {
		return cid.Undef, err
	}
	defer block.Release()
	ad, err := schema.DecodeAdvertisement(c, block.Bytes)
	if err != nil {
		return cid.Undef, err
	}
	return ad.PreviousID, nil
}

// serves reports whether the requested address itself served the given head. A libp2p request may instead have used an
// existing connection to another address of the peer.
func (r headResult) serves(head cid.Cid) bool {
	return r.err == nil && r.head == head && r.addr.Equal(r.pub.Addr())
}

// rankFallbacks returns the addresses that are worth storing after a fallback check, best first. If the check was
// interrupted, stored addresses without a result are assumed to work.
func rankFallbacks(checkedAddrs, stored []multiaddr.Multiaddr, results []headResult, head cid.Cid, complete bool) []multiaddr.Multiaddr {
	const (
		storedWorking = iota
		announcedWorking
		unconfirmed // the address served another head, or libp2p connected to another address
		storedFailing
		announcedFailing
	)
	rank := func(addr multiaddr.Multiaddr) int {
		isStored := multiaddr.Contains(stored, addr)
		n := slices.IndexFunc(results, func(r headResult) bool { return r.addr.Equal(addr) })
		working := n >= 0 && results[n].serves(head)
		switch {
		case isStored && (working || n < 0 && !complete):
			return storedWorking
		case working:
			return announcedWorking
		case n >= 0 && results[n].err == nil:
			return unconfirmed
		case isStored:
			return storedFailing
		}
		return announcedFailing
	}
	ranked := slices.DeleteFunc(slices.Clone(checkedAddrs), func(addr multiaddr.Multiaddr) bool { return rank(addr) == announcedFailing })
	slices.SortStableFunc(ranked, func(a, b multiaddr.Multiaddr) int { return cmp.Compare(rank(a), rank(b)) })
	return ranked
}
