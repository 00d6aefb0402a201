package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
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
	return m.Facts != nil && !m.Missing && !m.Facts.Node.Damaged && m.Facts.Node.LostShare == 0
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

// replicasByPublisher returns what the members have reported. Only the owners in behind are compared by their progress.
func replicasByPublisher(members []pool.Seen, behind []laggard) map[peer.ID][]holdings.Replica {
	lagging := make(map[ownerKey]bool, len(behind))
	for _, l := range behind {
		lagging[ownerKey{l.indexer, l.publisher}] = true
	}
	replicas := make(map[peer.ID][]holdings.Replica)
	hidden := make(map[peer.ID]bool)
	unexpired := make(map[peer.ID]bool)
	for _, m := range members {
		for i := range m.Publishers() {
			role := m.Facts.Roles[i]
			r := m.Replica(role)
			if !lagging[ownerKey{m.ID(), role.Publisher}] {
				r.Tolerance = math.MaxUint32
			}
			if pool.HidesContent(role) {
				hidden[role.Publisher] = true
			}
			unexpired[role.Publisher] = unexpired[role.Publisher] || !pool.HasExpired(role)
			replicas[role.Publisher] = append(replicas[role.Publisher], r)
		}
	}
	maps.DeleteFunc(replicas, func(id peer.ID, _ []holdings.Replica) bool { return !unexpired[id] })
	for id := range hidden {
		for i := range replicas[id] {
			replicas[id][i].OffChain = false // lookups do not depend on hidden content
		}
	}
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
		// lagWatch compares only the owners that ingest. An indexer that has stopped can have content beyond its ranges, and the owners
		// never catch up with that if the publisher is unreachable or has lost those blocks.
		if stopped := needed.Role == admin.RoleHolder || needed.Frozen; stopped && (needed.Above > 0 || needed.Top > 0) {
			var onlyRead uint64 // the number of newer advertisements, whose content a holder has skipped
			if needed.Role == admin.RoleHolder && needed.Above == 0 {
				onlyRead = needed.Height - min(needed.Top, needed.Height)
			}
			for j := range others {
				others[j].Tolerance = min(others[j].Tolerance, onlyRead)
			}
		}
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
	if progress := backfillProgress(publisher, keepers); progress != "" {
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

// backfillProgress describes a backfill of the publisher at one of its keepers. It returns "" if there is none.
func backfillProgress(publisher peer.ID, keepers []pool.Seen) string {
	name := text.Short(publisher.String())
	for _, m := range keepers {
		if works(m) && m.Incoming.Bytes > 0 {
			return fmt.Sprintf("%s is on %s, which has copied %s", name, m.Host(), m.Incoming)
		}
		if !works(m) || m.Facts.Node.Frozen || !m.Facts.Role(publisher).Filling {
			continue
		}
		if copies := MemberOf(m).Copies; len(copies) > 0 {
			return fmt.Sprintf("%s is copying %s, and is %.0f %% done", m.Host(), name, 100*min(max(copies[0].Done, 0), 1))
		}
		fetching := fmt.Sprintf("%s is fetching the older content of %s", m.Host(), name)
		if pending := m.Facts.Role(publisher).Pending; pending > 0 {
			fetching += ", with " + text.Count(pending, "advertisement") + " pending"
		}
		return fetching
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

// laggard is an owner that has not kept up with another owner of its publisher.
type laggard struct {
	publisher peer.ID
	indexer   peer.ID
	host      string
	has, of   uint64 // the numbers of advertisements that it and the leading owner have applied
	entries   uint64 // the number of log entries that it has not applied, if the pool has segments
	stuck     bool   // it is neither working on them nor making progress
}

func (l laggard) String() string {
	name := text.Short(l.publisher.String())
	if l.entries > 0 {
		return fmt.Sprintf("%s has not applied the last %d entries of the log of %s", l.host, l.entries, name)
	}
	if l.has >= l.of {
		return fmt.Sprintf("%s has other advertisements of %s than its replica", l.host, name)
	}
	return fmt.Sprintf("%s has %d of the %d advertisements of %s", l.host, l.has, l.of, name)
}

// lagWatch tracks the owners that are behind another. The zero value is ready for use.
type lagWatch struct {
	lags  map[ownerKey]lag
	leads map[peer.ID]lead // by publisher
	// advancing has the publishers whose lead will change even if they make no progress.
	advancing map[peer.ID]bool
}

// lead holds two samples of the progress of a publisher's leading owner. The older one is at least behindAfter old, or zero.
type lead struct {
	older, newer progress
	sampled      time.Time // when newer was seen
}

// advance returns the samples after the given progress has been seen.
func (l lead) advance(p progress, now time.Time) lead {
	if now.Sub(l.sampled) < behindAfter || l.restsAt(p) {
		return l
	}
	return lead{older: l.newer, newer: p, sampled: now}
}

// restsAt reports whether both samples are p.
func (l lead) restsAt(p progress) bool { return l.older == p && l.newer == p }

type ownerKey struct{ indexer, publisher peer.ID }

// lag is the progress that an owner has yet to reach.
type lag struct {
	target, own    progress
	since, changed time.Time // when target and own were first seen
}

// progress is what an owner has applied.
type progress struct {
	mark          string
	height, above uint64
}

func progressOf(r *admin.PublisherRole) progress { return progress{r.Mark, r.Height, r.Above} }

// reaches reports whether an owner at p has caught up with one at target.
func (p progress) reaches(target progress) bool {
	return p == target || holdings.Compare([]holdings.Replica{p.replica()}, target.replica(), holdings.ConfirmedContent, 1).Enough()
}

// replica returns an owner with the complete chain up to p.
func (p progress) replica() holdings.Replica {
	return holdings.Replica{CoveredPublisher: &admin.CoveredPublisher{
		Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: p.mark, Height: p.height, Above: p.above,
	}}
}

// update records the members' progress, and returns the owners that lack content that another has had for behindAfter.
func (w *lagWatch) update(members []pool.Seen, now time.Time) (behind []laggard) {
	eachOwner := func(visit func(pool.Seen, *admin.PublisherRole)) {
		for _, m := range members {
			if !works(m) || m.Facts.Plain || m.Facts.Frozen {
				continue
			}
			for _, role := range m.Facts.Roles {
				if role.Role == admin.RoleOwner {
					visit(m, role)
				}
			}
		}
	}
	leading, owners := make(map[peer.ID]progress), make(map[peer.ID]int)
	eachOwner(func(_ pool.Seen, role *admin.PublisherRole) {
		owners[role.Publisher]++
		best := leading[role.Publisher]
		if cmp.Or(cmp.Compare(role.Height, best.height), cmp.Compare(role.Above, best.above)) > 0 {
			leading[role.Publisher] = progressOf(role)
		}
	})
	leads := make(map[peer.ID]lead, len(leading))
	w.advancing = make(map[peer.ID]bool)
	for publisher, p := range leading {
		l := w.leads[publisher].advance(p, now)
		leads[publisher] = l
		if !l.restsAt(p) {
			w.advancing[publisher] = true
		}
	}
	before := w.lags
	w.lags, w.leads = make(map[ownerKey]lag), leads
	eachOwner(func(m pool.Seen, role *admin.PublisherRole) {
		own, leader := progressOf(role), leading[role.Publisher]
		if role.Unsure && owners[role.Publisher] > 1 {
			own.above = 0 // it is only an upper bound, so frontends do not count it either
		}
		if own.reaches(leader) || leader == (progress{}) {
			return
		}
		key := ownerKey{m.ID(), role.Publisher}
		l, known := before[key]
		if !known || own.reaches(l.target) {
			l.target, l.since = leader, now
		}
		if !known || own != l.own {
			l.own, l.changed = own, now
		}
		w.lags[key] = l
		// An owner that is new, or has lost its disk, has only just fallen behind, but lacks content that is not new. One that
		// cannot reach the publisher gets no time either, because it would never catch up if the leading owner failed.
		if now.Sub(l.since) >= behindAfter || !own.reaches(leads[role.Publisher].older) || role.Obstacles.Unreachable {
			busy := role.Pending > 0 && role.LastError == "" || now.Sub(l.changed) < behindAfter
			behind = append(behind, laggard{
				publisher: role.Publisher, indexer: m.ID(), host: m.Host(),
				has: own.height + own.above, of: leader.height + leader.above, stuck: !busy,
			})
		}
	})
	slices.SortStableFunc(behind, func(a, b laggard) int { return cmp.Compare(a.publisher, b.publisher) })
	return behind
}
