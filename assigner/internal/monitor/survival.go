package monitor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// This file answers one question: would the pool survive the loss of any one indexer? It would if, for each indexer,
// the others contain the content that the pool has confirmed. An owner may lag behind another for a short time.
// zones.go asks the same about zones.

// behindAfter is how long an owner may take to reach the progress of another. It exceeds the age of the assigner's reports.
const behindAfter = pool.RefreshFacts + 5*time.Second

// survival is the answer to that question.
type survival struct {
	survives bool
	known    bool   // false until all members have responded
	text     string // one sentence, without a capital letter and a full stop
	stuck    string // the detail of health.ReplicaBehind
	atRisk   int    // see page.Vitals.AtRisk

	zoned        bool   // some indexer has a zone
	survivesZone bool   // implies survives
	zoneRisk     string // the detail of health.ZoneAtRisk
}

// survival returns a cached answer. A large pool keeps it for long, but not beyond the failure or the return of a member.
func (w *ReplicaWatch) survival() survival {
	ctl := w.controller
	return w.lastSurvival.Get(reliability(ctl.Pool.Registry.Members(time.Now())), func(now time.Time) survival {
		return w.judged.update(stateOf(ctl.Pool, now), now, func(members []pool.Seen, behind []laggard) survival {
			return judgeSurvival(members, ctl.Pool.Replicas(), ctl.Requests.Current(), ctl.Pool.Planner.Rebalances(), behind)
		})
	})
}

// BehindDetail returns the detail text for the condition health.ReplicaBehind, or "".
func (w *ReplicaWatch) BehindDetail(time.Time) string { return w.survival().stuck }

// reliability returns a string that changes when the pool can no longer rely on a member, or can do so again.
func reliability(members []pool.Seen) string {
	var b strings.Builder
	for _, m := range members {
		fmt.Fprintln(&b, m.Admin, works(m), whyIndispensable(m))
	}
	return b.String()
}

// works reports whether a member could stand in for another one now.
func works(m pool.Seen) bool {
	return m.Facts != nil && !m.Missing && !m.Facts.IsDamaged()
}

// judgeSurvival is a pure function. behind must be sorted by publisher.
func judgeSurvival(members []pool.Seen, replication int, requests intents.Requests, rebalances bool, behind []laggard) survival {
	s := survival{known: true, zoned: hasZones(members)}
	if stuck := slices.DeleteFunc(slices.Clone(behind), func(l laggard) bool { return !l.stuck }); len(stuck) > 0 {
		s.stuck = fmt.Sprintf("%s; for example, %s", text.Count(len(stuck), "replica"), stuck[0])
	}
	const no = "the pool would not survive the loss of one indexer: "
	if replication < 2 {
		s.text = judge.OneReplica
		return s
	}
	if len(members) == 0 || slices.ContainsFunc(members, func(m pool.Seen) bool { return m.Facts == nil && m.Awaited }) {
		s.known = false
		s.text = "it is not known yet whether the pool would survive the loss of an indexer"
		return s
	}
	replicas := replicasByPublisher(members, behind)
	atRisk := make(map[peer.ID]holdings.Result)
	for id, all := range replicas {
		if result := compareEach(all); !result.Enough() {
			atRisk[id] = result
		}
	}
	if s.zoned {
		s.zoneRisk = zoneRisk(members, replicas, atRisk, requests, rebalances)
	}
	if len(atRisk) == 0 {
		if responding := slices.DeleteFunc(slices.Clone(members), func(m pool.Seen) bool { return m.Missing }); len(responding) < 2 {
			s.text = no + "fewer than two indexers respond"
			return s
		}
		for _, m := range members {
			if why := whyIndispensable(m); why != "" {
				s.text = no + "lookups need " + m.Host() + ", because " + why
				return s
			}
		}
		s.survives, s.text = true, "the pool would survive the loss of any one indexer"
		if s.zoneRisk != "" {
			s.text = "the pool would not survive the loss of one zone: " + s.zoneRisk
		} else if s.zoned {
			s.survivesZone, s.text = true, "the pool would survive the loss of any one zone"
		}
		return s
	}
	example := slices.Min(slices.Collect(maps.Keys(atRisk)))
	wanted := wantedReplicas(members, replication, requests)
	for id := range atRisk {
		if wanted(id) > 1 {
			s.atRisk++
		}
	}
	s.text = no + fmt.Sprintf("%d of %s without a second replica; for example, %s",
		len(atRisk), text.Count(len(replicas), "publisher"), whyAtRisk(example, wanted(example), atRisk[example], members, behind))
	return s
}

// replicasByPublisher returns what the members have reported. All but those in behind may lag.
func replicasByPublisher(members []pool.Seen, behind []laggard) map[peer.ID][]holdings.Replica {
	lagging := make(map[roleKey]bool, len(behind))
	for _, l := range behind {
		lagging[roleKey{l.indexer, l.publisher}] = true
	}
	replicas := make(map[peer.ID][]holdings.Replica)
	unexpired := make(map[peer.ID]bool)
	for _, m := range members {
		for i := range m.Publishers() {
			role := m.Facts.Roles[i]
			r := m.Replica(role)
			r.MayLag = !lagging[roleKey{m.ID(), role.Publisher}]
			unexpired[role.Publisher] = unexpired[role.Publisher] || !pool.HasExpired(role)
			replicas[role.Publisher] = append(replicas[role.Publisher], r)
		}
	}
	maps.DeleteFunc(replicas, func(id peer.ID, _ []holdings.Replica) bool { return !unexpired[id] })
	return replicas
}

// compareEach compares each of a publisher's replicas with the others, and returns the first result with too few. The content of
// an indexer that has already failed needs two other replicas.
func compareEach(all []holdings.Replica) (result holdings.Result) {
	for i, needed := range all {
		wanted := 1
		if needed.Unavailable || needed.Damaged {
			wanted = 2
		}
		others := slices.Concat(all[:i], all[i+1:])
		result = holdings.Compare(others, needed, holdings.ConfirmedContent, wanted)
		if !result.Enough() {
			break
		}
	}
	return result
}

// whyIndispensable returns why frontends would not answer without a member, even if others have all of its publishers. It
// returns "" if they would; see admin.Coverage.Replicas.
func whyIndispensable(m pool.Seen) string {
	switch {
	case m.Facts == nil || m.Missing:
		return ""
	case m.Facts.Plain:
		return "it does not run Signpost"
	case m.Facts.Unassigned != nil:
		return "it has content that is not assigned to it"
	case m.Facts.Node.Replicas < 2:
		return "it has just joined, or was restored and is catching up"
	}
	return ""
}

// whyAtRisk names the cause for one publisher, and the progress of its repair.
func whyAtRisk(publisher peer.ID, wanted int, result holdings.Result, members []pool.Seen, behind []laggard) string {
	name := text.Short(publisher.String())
	if wanted < 2 {
		return name + " is configured with one"
	}
	if i := slices.IndexFunc(behind, func(l laggard) bool { return l.publisher == publisher }); i >= 0 {
		return behind[i].String()
	}
	keepers := keepersOf(publisher, members)
	if progress := copyProgress(publisher, keepers); progress != "" {
		return progress
	}
	for _, m := range keepers {
		switch {
		case m.Missing:
			return fmt.Sprintf("%s is on %s, which is %s%s", name, m.Host(), m.State, repairStart(m))
		case !works(m):
			return fmt.Sprintf("%s is on %s, whose store is damaged", name, m.Host())
		}
	}
	return "for " + name + ", " + result.Describe(pool.HostOf(members, result.Indexer))
}

// keepersOf returns the members that own a publisher or keep its older content.
func keepersOf(publisher peer.ID, members []pool.Seen) []pool.Seen {
	return slices.DeleteFunc(slices.Clone(members), func(m pool.Seen) bool { return m.Facts == nil || m.Facts.Role(publisher) == nil })
}

// copyProgress describes the copies to one of a publisher's keepers. It returns "" if there are none.
func copyProgress(publisher peer.ID, keepers []pool.Seen) string {
	name := text.Short(publisher.String())
	for _, m := range keepers {
		if works(m) && m.Incoming.Bytes > 0 {
			return fmt.Sprintf("%s is on %s, which has copied %s", name, m.Host(), m.Incoming)
		}
	}
	return ""
}

// repairStart returns a clause that says when the pool starts to replace a missing member, or "" if that is not scheduled.
func repairStart(m pool.Seen) string {
	if m.HasPinned || !m.At.Before(m.LostAt) {
		return ""
	}
	return "; the repair starts at " + pool.Clock(m.LostAt) + " unless it returns"
}
