package ingest

// This file selects the address from which a publisher's chain is fetched.
//
// Announces are unsigned, and anyone can replay a signed head, so neither proves that a publisher has moved. The
// store keeps a short list of addresses for each publisher. The first is the primary address.
//
//  1. The primary address stays in use as long as it serves the newest head.
//  2. Another address replaces it if the primary fails, or if that address serves a newer head.
//  3. An announced address that serves the same head is kept as a fallback. It never evicts one that works.
//  4. A primary that was replaced because it failed is reinstated if it recovers within a day.

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

const (
	// maxPublisherAddrs limits the number of addresses stored for a publisher. maxAnnouncedAddrs limits the number of
	// announced addresses that one sync tries in addition to the stored ones.
	maxPublisherAddrs = 4
	maxAnnouncedAddrs = 12
	// maxAskedAddrs limits the number of addresses that one call of fetchHead tries. It allows for two sets of
	// announced addresses, because another announce can arrive while a head request is in flight.
	maxAskedAddrs = maxPublisherAddrs + 2*maxAnnouncedAddrs
	// hedgeDelay is how long fetchHead waits for a publisher's first address before it tries the other addresses too.
	hedgeDelay = time.Second
	// reinstateWithin is how long after a failover the old primary address can become primary again by recovering.
	reinstateWithin = 24 * time.Hour
)

// headResult is the outcome of requesting the signed head at one address.
type headResult struct {
	addr multiaddr.Multiaddr
	pub  Publisher // nil if the address cannot be dialed
	head cid.Cid
	err  error
}

// fetchHeadAt requests the signed head at one address.
func (s *session) fetchHeadAt(ctx context.Context, addr multiaddr.Multiaddr) headResult {
	pub, err := s.i.cfg.Dial(peer.AddrInfo{ID: s.publisher, Addrs: []multiaddr.Multiaddr{addr}})
	if err != nil {
		return headResult{addr: addr, err: err}
	}
	head, err := pub.Head(ctx)
	if err != nil {
		return headResult{addr: addr, pub: pub, err: err}
	}
	return headResult{addr: addr, pub: pub, head: head.Head}
}

// fetchHead returns the head from the first address that serves one. It starts with one address, and asks all the
// others when that address has failed or after hedgeDelay. If all addresses fail, the result contains their errors.
//
// Stored addresses take precedence over announced ones, so fetchHead waits for a slow stored address even if an
// announced one has responded. The exception is when the previous attempt failed at all addresses. The first successful
// response then wins.
func (s *session) fetchHead(ctx context.Context, stored, announced []multiaddr.Multiaddr) headResult {
	addrs := mergeAddrs(stored, announced)
	if len(addrs) == 0 {
		return headResult{err: ErrUnknownPublisher}
	}
	race := &headRace{s: s, addrs: addrs, stored: len(stored), arrived: make(chan *headResult, maxAskedAddrs)}
	if !s.st.addrs.unreachable {
		race.preferred = len(stored)
	}
	defer race.requests.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// The first address nearly always responds in time, so this goroutine makes that request. Another goroutine takes over
	// the race only if the request is slow.
	race.add(addrs[0])
	var result headResult
	join := wait.Later(hedgeDelay, func() {
		defer cancel()
		race.hedge(ctx)
		result = race.run(ctx)
	})
	race.arrived <- new(s.fetchHeadAt(ctx, addrs[0]))
	if !join() {
		result = race.run(ctx)
	}
	return result
}

// headRace holds the concurrent head requests of one call of session.fetchHead.
type headRace struct {
	s         *session
	addrs     []multiaddr.Multiaddr // the stored addresses, followed by the announced ones
	stored    int                   // number of stored addresses
	preferred int                   // number of addresses that take precedence over the others

	asked    []multiaddr.Multiaddr
	results  []*headResult // parallel to asked; nil while the request is in flight
	arrived  chan *headResult
	requests sync.WaitGroup
}

// run waits for the results of the requests, and makes further requests as necessary.
func (h *headRace) run(ctx context.Context) headResult {
	hedge := time.NewTicker(hedgeDelay)
	defer hedge.Stop()
	for {
		select {
		case r := <-h.arrived:
			h.results[slices.IndexFunc(h.asked, r.addr.Equal)] = r
		case <-hedge.C:
			h.hedge(ctx)
		}
		if r := firstSuccess(h.results, h.preferred); r != nil {
			return *r
		}
		h.ask(ctx, h.addrs)
		if !slices.Contains(h.results, nil) {
			return joinFailures(slices.Concat(h.results[h.stored:], h.results[:h.stored]))
		}
	}
}

// hedge asks the remaining addresses. It also tries the addresses that were announced in the meantime, so that a hanging
// old address cannot delay the switch to a new one. It skips those for an unverified publisher, which has no stored
// address, because they must first pass the rate limits in worker.admit.
func (h *headRace) hedge(ctx context.Context) {
	h.ask(ctx, h.addrs)
	if h.stored > 0 {
		h.ask(ctx, h.s.dialable(h.s.w.waitingAddrs()))
	}
}

// ask starts a request to each address that has not been asked yet.
func (h *headRace) ask(ctx context.Context, addrs []multiaddr.Multiaddr) {
	for _, addr := range addrs {
		if len(h.asked) < maxAskedAddrs && !multiaddr.Contains(h.asked, addr) {
			h.add(addr)
			h.requests.Go(func() { h.arrived <- new(h.s.fetchHeadAt(ctx, addr)) })
		}
	}
}

// add records that a request to addr is in flight.
func (h *headRace) add(addr multiaddr.Multiaddr) {
	h.asked = append(h.asked, addr)
	h.results = append(h.results, nil)
}

// firstSuccess returns the first result without an error, or nil if there is none. A nil element is a request that is
// still in flight. If one of the first numPreferred elements is nil, the results after it are ignored.
func firstSuccess(results []*headResult, numPreferred int) *headResult {
	for n, r := range results {
		if r == nil && n < numPreferred {
			return nil
		}
		if r != nil && r.err == nil {
			return r
		}
	}
	return nil
}

// joinFailures combines failed results into one. It leaves out the addresses that could not be dialed, unless no
// address could be dialed.
func joinFailures(results []*headResult) headResult {
	joined := *results[0]
	var errs []error
	for _, r := range results {
		if r.pub != nil {
			joined = *r
			errs = append(errs, r.err)
		}
	}
	if len(errs) > 1 {
		joined.err = errors.Join(errs...)
	}
	return joined
}

// errMoved restarts the session after the publisher's address has changed, because the session may still be waiting for
// blocks from the old address.
var errMoved = errors.New("the publisher has moved")

// usePublisher switches to the address in r. That address becomes the primary address, from which blocks are fetched.
// If this is the publisher's first address, usePublisher syncs the store, so that the indexer can resume ingest after a
// crash.
func (s *session) usePublisher(r headResult) error {
	s.pub.Store(&source{r.pub})
	s.st.setHead(r.head)
	addr := r.pub.Addr()
	stored := s.storedAddrs()
	if addr == nil || len(stored) > 0 && stored[0].Equal(addr) {
		return nil
	}
	if err := s.setAddrs(mergeAddrs([]multiaddr.Multiaddr{addr}, stored)); err != nil {
		return err
	}
	if len(stored) == 0 {
		return s.i.cfg.Store.Sync()
	}
	s.i.log.Info("publisher has a new primary address", "publisher", s.publisher, "from", stored[0], "to", addr)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lanes > 0 {
		return errMoved
	}
	return nil
}

// dialStored returns a client for the publisher's stored addresses, or nil if there is none. It uses only addresses
// with the same transport (HTTP or libp2p) as the primary address. A client that was given both kinds would use HTTP
// even if the publisher has moved to libp2p.
func (s *session) dialStored() *source {
	stored := s.storedAddrs()
	if len(stored) == 0 {
		return nil
	}
	overHTTP := isHTTP(stored[0])
	stored = slices.DeleteFunc(stored, func(addr multiaddr.Multiaddr) bool { return isHTTP(addr) != overHTTP })
	pub, err := s.i.cfg.Dial(peer.AddrInfo{ID: s.publisher, Addrs: stored})
	if err != nil {
		return nil
	}
	return &source{pub}
}

// storedAddrs returns the publisher's stored addresses. It parses them again only if they have changed.
func (s *session) storedAddrs() []multiaddr.Multiaddr {
	a := &s.st.addrs
	if texts := s.i.cfg.Store.PublisherAddrs(s.publisher); !slices.Equal(texts, a.storedTexts) {
		a.storedTexts = texts
		a.stored = mergeAddrs(nil, httpath.Parse(texts))
	}
	return slices.Clone(a.stored)
}

func (s *session) setAddrs(addrs []multiaddr.Multiaddr) error {
	texts := text.All(addrs[:min(len(addrs), maxPublisherAddrs)])
	if slices.Equal(texts, s.i.cfg.Store.PublisherAddrs(s.publisher)) {
		return nil
	}
	return s.i.cfg.Store.SetPublisherAddrs(s.publisher, texts)
}

// dialable converts announced addresses to the form in which they are stored, and puts the HTTP addresses first. It
// omits addresses that are too long to be stored.
func (s *session) dialable(announced []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	var overHTTP, others []multiaddr.Multiaddr
	for _, addr := range announced {
		if transport, id := peer.SplitAddr(addr); id == s.publisher {
			addr = transport
		}
		switch {
		case len(addr) == 0 || len(addr.String()) > store.MaxAnnouncedAddrBytes:
		case isHTTP(addr):
			overHTTP = append(overHTTP, addr)
		default:
			others = append(others, addr)
		}
	}
	return mergeAddrs(nil, slices.Concat(overHTTP, others))
}

func isHTTP(addr multiaddr.Multiaddr) bool {
	return len(httpath.Servers([]multiaddr.Multiaddr{addr})) > 0
}

// mergeAddrs returns the addresses in the first list, followed by those in the second that are not duplicates.
func mergeAddrs(first, then []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	out := slices.Clone(first)
	for _, a := range then {
		if !slices.ContainsFunc(out, a.Equal) {
			out = append(out, a)
		}
	}
	return out
}

// addrState is what the ingester remembers about a publisher's addresses between sessions. Only the session's main
// goroutine (the scanner) uses it.
type addrState struct {
	unreachable bool // the last head request failed at all addresses

	stored      []multiaddr.Multiaddr // the parsed form of storedTexts; see session.storedAddrs
	storedTexts []string

	replaced   multiaddr.Multiaddr // the primary address that failed; may be nil
	replacedAt time.Time

	fallbackChecks
}

// failedOver records that the primary address failed and another address served the head. After several failovers in a
// row, only the original primary address can be reinstated.
func (a *addrState) failedOver(from, to multiaddr.Multiaddr) {
	switch {
	case a.reinstates(to), !isHTTP(to): // a libp2p address is trusted, because libp2p authenticates the peer
		a.replaced = nil
	case !a.reinstates(a.replaced):
		a.replaced = from
		a.replacedAt = time.Now()
	}
}

// reinstates reports whether addr is a former primary address that failed within reinstateWithin. Such an address
// becomes primary again as soon as it serves the head. Otherwise an attacker could announce an address during a short
// outage, and that address would stay primary.
func (a *addrState) reinstates(addr multiaddr.Multiaddr) bool {
	return a.replaced != nil && a.replaced.Equal(addr) && time.Since(a.replacedAt) < reinstateWithin
}
