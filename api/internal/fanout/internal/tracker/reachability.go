package tracker

import (
	"slices"
	"time"
)

// Complete reports whether at least one member responds, and the responding members have all the content of the others.
func (c *Coverage) Complete(members []*Member) bool {
	var unresponsive []string
	for _, m := range members {
		if !m.isUp() {
			unresponsive = append(unresponsive, m.Name)
		}
	}
	slices.Sort(unresponsive)
	return len(unresponsive) < len(members) && c.CompleteWithout(unresponsive, time.Now())
}

// Unresponsive returns the names of the members that have not responded recently, each with the reason if that is known. It omits obsolete
// addresses, and also joining members unless withJoining is true.
func (c *Coverage) Unresponsive(members []*Member, withJoining bool) (labels []string) {
	for _, m := range members {
		if !m.isUp() && !c.moved[m.Name] && (withJoining || !m.IsJoining()) {
			labels = append(labels, m.unresponsiveLabel())
		}
	}
	return labels
}

// Isolated reports whether no member responds other than the named one, and that one may lack part of the pool's content.
func (c *Coverage) Isolated(members []*Member, local string) bool {
	var unresponsive []string
	var lastResponses []time.Time
	for _, m := range members {
		if m.Name == local {
			continue
		}
		if m.HeardWithin(isolatedAfter) {
			return false
		}
		unresponsive = append(unresponsive, m.Name)
		if at := m.lastResponse.Load(); at != nil {
			lastResponses = append(lastResponses, *at)
		}
	}
	slices.Sort(unresponsive)
	if !c.CompleteWithout(unresponsive, time.Now()) {
		return true
	}
	// If enough backends have vanished together, they may be running, and have all replicas of a new publisher.
	replicas := c.replicated[local].replicas
	if replicas == 0 || len(lastResponses) < replicas {
		return false
	}
	slices.SortFunc(lastResponses, func(a, b time.Time) int { return b.Compare(a) })
	return lastResponses[0].Sub(lastResponses[replicas-1]) <= isolatedAfter
}
