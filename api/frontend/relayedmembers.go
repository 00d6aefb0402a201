package frontend

import (
	"context"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// An assigner that a frontend cannot reach may still be running, and may move content to a new indexer. With only its
// last member list, the frontend would answer "not found" for that content. It therefore asks the indexers that it
// knows for the members in their pool maps, which the assigner updates as soon as a member joins.

const (
	// relayAfter is how long no active assigner must have responded before the indexers are asked. Together with one
	// round of requests, it fits in the four seconds for which an assigner gives a new member no work.
	relayAfter = 3 * pollInterval / 2
	// isolatedAfter is how long neither an assigner nor an indexer may respond before the member list counts as
	// incomplete.
	isolatedAfter = 3 * time.Second
	// maxRelayedMembers limits the number of members that a frontend accepts from indexers.
	maxRelayedMembers = 1024
)

// relayMembers keeps s.relayed up to date until ctx ends. Members are only added, until an assigner responds again.
func (s *assignerSet) relayMembers(ctx context.Context) {
	current := func(a assignerState) bool { return a.active() && time.Since(a.respondedAt) < relayAfter }
	var members memberList
	confirmedAt := time.Now()
	for range wait.Ticks(ctx, pollInterval) {
		if slices.ContainsFunc(statesOf(s.links()), current) {
			members = memberList{}
			confirmedAt = time.Now()
		} else if named, responded := s.askForMembers(ctx); responded {
			members = union(members, named).limited()
			members.incomplete = false
			confirmedAt = time.Now()
		} else if time.Since(confirmedAt) >= isolatedAfter {
			members.incomplete = true
		}
		if !members.equal(s.relayedMembers()) {
			s.mu.Lock()
			s.relayed = members
			s.mu.Unlock()
			wait.Wake(s.polled)
		}
	}
}

// limited returns the list without the members beyond maxRelayedMembers.
func (l memberList) limited() memberList {
	l.indexers = l.indexers[:min(len(l.indexers), maxRelayedMembers)]
	l.lost = l.lost[:min(len(l.lost), maxRelayedMembers)]
	return l
}

func (s *assignerSet) relayedMembers() memberList {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.relayed
}

// askForMembers returns the members that a sample of the indexers names, and reports whether any of them responded.
// storetheindex responds, but names no members.
func (s *assignerSet) askForMembers(ctx context.Context) (members memberList, responded bool) {
	ctx, cancel := context.WithTimeout(ctx, pollInterval)
	defer cancel()
	lists, errs := fetch.All(s.sampleOfIndexers(), indexersPerRound, func(ix adstatus.Indexer) ([]string, error) {
		server, err := fetch.At(ix.Find, s.http, "")
		if err != nil {
			return nil, err
		}
		return discovery.Members(ctx, server)
	})
	for _, url := range slices.Concat(lists...) {
		members.add(url, "", "")
		members = members.limited()
	}
	return members, slices.ContainsFunc(errs, func(err error) bool {
		status := fetch.StatusOf(err)
		withheld := status == http.StatusUnauthorized || status == http.StatusForbidden // the indexer may know more members
		return err == nil || status != 0 && !withheld
	})
}

// sampleOfIndexers returns up to indexersPerRound random indexers.
func (s *assignerSet) sampleOfIndexers() []adstatus.Indexer {
	indexers := slices.Clone(s.indexers())
	rand.Shuffle(len(indexers), func(i, j int) { indexers[i], indexers[j] = indexers[j], indexers[i] })
	return indexers[:min(len(indexers), indexersPerRound)]
}
