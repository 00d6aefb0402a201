package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file finds the reasons why a pool that survives the loss of an indexer would not survive the loss of a zone.

// ZoneDetail returns the detail text for the condition health.ZoneAtRisk, or "".
func (w *ReplicaWatch) ZoneDetail(time.Time) string { return w.survival().zoneRisk }

// zonesOf returns the zones of the known members, and the hosts of those that have none.
func zonesOf(members []pool.Seen) (zones, zoneless []string) {
	for _, m := range members {
		switch {
		case m.Facts == nil || m.LostDisk:
		case m.Facts.Node.Zone == "":
			zoneless = append(zoneless, m.Host())
		case !slices.Contains(zones, m.Facts.Node.Zone):
			zones = append(zones, m.Facts.Node.Zone)
		}
	}
	return zones, zoneless
}

func hasZones(members []pool.Seen) bool {
	zones, _ := zonesOf(members)
	return len(zones) > 0
}

// zoneRisk returns why the pool would not survive the loss of a zone, or "". Some member must have a zone. It omits the publishers in
// atRisk, which would not even survive the loss of an indexer, because every assignment and handoff briefly puts one there.
func zoneRisk(members []pool.Seen, replicas map[peer.ID][]holdings.Replica, atRisk map[peer.ID]holdings.Result,
	requests intents.Requests, rebalances bool) string {
	zones, zoneless := zonesOf(members)
	if len(zoneless) > 0 {
		return fmt.Sprintf("%s without --zone may fail together with others: %s",
			text.Count(len(zoneless), "indexer"), text.Some(zoneless, 3, ", "))
	}
	if len(zones) == 1 {
		return "all indexers are in zone " + zones[0]
	}
	var example peer.ID
	var exampleZone string
	dependent := 0
	for id, all := range replicas {
		if _, reported := atRisk[id]; reported {
			continue
		}
		if zone := indispensableZone(all); zone != "" {
			dependent++
			if example == "" || id < example {
				example, exampleZone = id, zone
			}
		}
	}
	if dependent == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %s without a replica in a second zone; for example, %s depends on zone %s, and %s",
		dependent, text.Count(len(replicas), "publisher"), text.Short(example.String()), exampleZone,
		whyNotSpread(example, exampleZone, members, requests, rebalances))
}

// indispensableZone returns a zone without which some of a publisher's content would be missing, or "".
func indispensableZone(all []holdings.Replica) string {
	for i, r := range all {
		zone := r.Zone
		if zone == "" || slices.ContainsFunc(all[:i], func(earlier holdings.Replica) bool { return earlier.Zone == zone }) {
			continue
		}
		fails := func(r holdings.Replica) bool { return r.Zone == zone || r.Unavailable || r.Damaged }
		remaining := holdings.Without(all, fails)
		for _, needed := range all {
			if fails(needed) && !holdings.Compare(remaining, needed, holdings.ConfirmedContent, 1).Enough() {
				return zone
			}
		}
	}
	return ""
}

// whyNotSpread returns a clause that says what the repair of a publisher that depends on a zone is waiting for.
func whyNotSpread(publisher peer.ID, zone string, members []pool.Seen, requests intents.Requests, rebalances bool) string {
	if progress := copyProgress(publisher, keepersOf(publisher, members)); progress != "" {
		return progress
	}
	pins := requests.PinnedTo(publisher)
	isPinned := func(m pool.Seen) bool { return slices.Contains(m.Preset, publisher) || slices.Contains(pins, m.ID()) }
	outside := slices.DeleteFunc(slices.Clone(members), func(m pool.Seen) bool { return m.Facts == nil || m.Facts.Node.Zone == zone })
	canOwn := func(m pool.Seen) bool {
		role := m.Facts.Role(publisher)
		return m.State == pool.StateActive || m.State == pool.StateStandby && role != nil && role.Role == admin.RoleOwner
	}
	switch {
	case slices.ContainsFunc(members, isPinned) && !slices.ContainsFunc(outside, isPinned):
		return "it is pinned there"
	case !slices.ContainsFunc(outside, canOwn):
		return "no indexer in another zone can accept it"
	case !rebalances:
		return "rebalancing is off"
	}
	return "it waits for rebalancing"
}
