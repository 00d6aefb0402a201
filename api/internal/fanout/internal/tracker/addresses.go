package tracker

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/lost"
)

// findClones returns the backends that have the identity of another, but are not the same indexer, because both have answered one poll
// from different processes. earlier is the result of the previous polling round.
func findClones(all []Holdings, earlier map[string]bool) map[string]bool {
	byID := make(map[peer.ID][]Holdings, len(all))
	for _, h := range all {
		if h.Coverage.ID != "" {
			byID[h.Coverage.ID] = append(byID[h.Coverage.ID], h)
		}
	}
	clones := make(map[string]bool)
	for _, same := range byID {
		for i, a := range same {
			for _, b := range same[i+1:] {
				bothRun := !a.silent && !b.silent && a.process != "" && b.process != "" && a.process != b.process
				if bothRun || earlier[a.Backend] && earlier[b.Backend] {
					clones[a.Backend], clones[b.Backend] = true, true
				}
			}
		}
	}
	return clones
}

// hasSilentAddress reports whether a lost indexer still has a report under its former address, which no longer responds.
//
// A frontend learns that an indexer is lost a few seconds before it receives the assigner's report of the lost content. In
// the meantime, the report for the former address describes that content, so the loss is not a second failure.
func hasSilentAddress(indexer lost.Indexer, all []Holdings) bool {
	return slices.ContainsFunc(all, func(h Holdings) bool {
		return h.silent && h.Coverage.ID != "" && indexer.Is(lost.Of(h.Coverage.ID))
	})
}

// formerAddress has the two names of a lost indexer.
type formerAddress struct{ lost, backend string }

// formerAddresses returns the lost indexers that still have a report under their address.
func formerAddresses(members []*Member, all []Holdings) (found []formerAddress) {
	for _, m := range members {
		if m.Lost == nil {
			continue
		}
		for _, h := range all {
			if h.Coverage.Replicas > 1 && h.Backend != m.Name && m.Lost.Is(lost.Of(h.Coverage.ID)) {
				found = append(found, formerAddress{lost: m.Name, backend: h.Backend})
			}
		}
	}
	return found
}

// startingAddresses returns the addresses that are probably the new address of a restarting indexer, and until when lookups
// are complete without them. In Kubernetes, a restarted indexer gets its new address before it answers there, and the report
// for its old address still describes its content.
//
// An address qualifies if DNS has added it and it has never answered, but only while another backend is restarting or
// has crashed.
func startingAddresses(members []*Member, all []Holdings, moved map[string]bool, now time.Time) (names []string, until time.Time) {
	var valid time.Duration
	for _, h := range all {
		switch {
		case h.heldAt(now) && !h.Rough:
			valid = max(valid, h.until().Sub(now))
		case h.silent && h.Coverage.Replicas > 1 && !moved[h.Backend]:
			valid = max(valid, ConfirmedFor)
		}
	}
	for _, m := range members {
		reported := slices.ContainsFunc(all, func(h Holdings) bool { return h.Backend == m.Name })
		if valid > 0 && m.Discovered && m.lastResponse.Load() == nil && !reported {
			names = append(names, m.Name)
		}
	}
	return names, now.Add(valid)
}
