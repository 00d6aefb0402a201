package pool

import (
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file says what a drain or a restart of an indexer waits for.

// DescribeDrain names the number of publishers that the drain of an indexer waits for, an example, and the cause.
func (p *Planner) DescribeDrain(indexer peer.ID, w plan.Wait, members []Seen) string {
	cause := string(w.Reason)
	i := slices.IndexFunc(members, func(m Seen) bool { return m.ID() == indexer })
	if w.Reason == plan.WaitsReplicas && i >= 0 && members[i].Facts.Role(w.Example) != nil {
		needed := members[i].Replica(members[i].Facts.Role(w.Example))
		result := holdings.Compare(p.otherReplicas(members, needed, false), needed, holdings.ReportedContent, w.Replicas)
		if result.Indexer != "" {
			cause = result.Describe(HostOf(members, result.Indexer))
		}
	}
	return describeWait(w.Publishers, w.Example, cause)
}

// RestartWait describes the publishers that would have fewer than the given number of complete replicas while a member restarts, or returns
// "" if there are none. It compares the replicas by the rules that frontends use for lookups.
func (p *Planner) RestartWait(m Seen, replicas int, members []Seen) string {
	var example peer.ID
	var cause string
	publishers := 0
	for _, role := range m.Facts.Roles {
		if replicas == 0 || role.Log == nil || !role.Log.HasItems() {
			continue
		}
		needed := m.Replica(role)
		result := holdings.Compare(p.otherReplicas(members, needed, true), needed, holdings.ConfirmedContent, replicas)
		if result.Enough() {
			continue
		}
		if publishers++; publishers == 1 {
			example, cause = role.Publisher, result.Describe(HostOf(members, result.Indexer))
		}
	}
	if publishers == 0 {
		return ""
	}
	return describeWait(publishers, example, cause)
}

// otherReplicas returns what the other members have of a replica's publisher. If mayLag is true, an owner that keeps up with the reader is
// expected to catch up soon, unless it could not read the chain itself.
func (p *Planner) otherReplicas(members []Seen, of holdings.Replica, mayLag bool) (others []holdings.Replica) {
	requests := p.cfg.Requests.Current()
	for i := range members {
		m := &members[i]
		if m.Facts == nil || m.ID() == of.Indexer || m.Facts.Role(of.Publisher) == nil {
			continue
		}
		role := m.Facts.Role(of.Publisher)
		drain, isDrained := requests.DrainOf(m.ID())
		r := m.Replica(role)
		r.Unavailable = r.Unavailable || m.Slow
		r.Leaving = m.State == StateLost || isDrained && !drain.Paused
		r.MayLag = mayLag && !isStalled(role)
		others = append(others, r)
	}
	return others
}

func describeWait(publishers int, example peer.ID, cause string) string {
	return fmt.Sprintf("%s, such as %s: %s", text.Count(publishers, "publisher"), example, cause)
}
