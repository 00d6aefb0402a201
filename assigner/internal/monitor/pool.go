package monitor

import (
	"cmp"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/delivery"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/features/poolpage"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// EventsShown limits the number of events that the page processes, regardless of the size of the pool.
const EventsShown = 1000

// Make builds two versions of the page data: the first for operators, and the second for the public. Neither includes
// the plan preview.
func (mon *Monitor) Make(now time.Time) (full, open *poolpage.Pool) {
	p := &poolpage.Pool{At: now, ID: mon.ID, Passive: !mon.Active(), Names: make(map[peer.ID]string), Called: make(map[peer.ID]string)}
	state := stateOf(mon.Pool, now)
	known := state.members
	requests := mon.Requests.Current()
	for _, n := range requests.Names {
		p.Called[n.Publisher] = n.Name
	}
	var unanswered []string
	for _, m := range known {
		p.Nodes = append(p.Nodes, nodeOf(m, len(known) == 1))
		if l := leavingOf(m, requests); l != nil {
			p.Leaving = append(p.Leaving, *l)
		}
		if m.Facts != nil {
			p.Names[m.ID()] = m.Host()
		}
		if m.Joining && stateProblems[m.State].One != "" {
			p.Unread++
		}
		if unresponsive(m) {
			unanswered = append(unanswered, m.Host())
		}
	}
	groups, underway := make(stepGroups), mon.Pool.Executor.Steps()
	for _, u := range underway {
		switch g := groups.Add(u.Step); u.State {
		case pool.StepDone:
			g.Done++
		case pool.StepUnsure:
			g.Unsure++
		}
	}
	p.Steps, p.MoreSteps = groups.Largest(len(underway))
	last := mon.Pool.Planner.Outcome()
	p.Publishers, p.Unplaced = last.Publishers, last.Unplaced
	summary := mon.publishers.summary(state, mon.Admission)
	p.Vitals = vitals(p.Nodes, summary)
	p.Needed = mon.neededMachines(known)
	p.UnderReplicated = mon.Replicas.current().publishers
	survival := mon.Replicas.survival()
	p.Survives, p.SurvivesZone, p.Survival = survival.survives, survival.survivesZone, survival.text
	p.AtRisk = survival.atRisk
	addBacklog(&p.Vitals, mon.Announces.Backlog(now, minAnnounceWait))
	p.NoAnswer = text.Some(unanswered, 3, ", ")
	mon.addDaemons(p, known)
	p.Worst, p.Standings, p.Lagging, p.Failing = summary.Worst, summary.Publishers, summary.Lagging, summary.Publishers[judge.Failing]
	p.Broken = summary.Broken
	if mon.partialIndexOf(known).isFullAsPlanned() { // clients find that content through the fallback
		p.Lagging, p.UnderReplicated, p.AtRisk = p.Lagging-min(p.Standings[judge.Waiting], p.Lagging), 0, 0
	}
	happened, _ := mon.Events.Find(events.Query{Limit: EventsShown})
	slices.Reverse(happened)
	for _, e := range happened {
		p.Events = append(p.Events, eventOf(e))
	}
	p.Tasks = mon.task()
	p.Following = mon.following()
	p.Actions = mon.poolActions(requests.NoRebalance, len(known) == 1)
	p.Proposals = Proposals(requests.Proposals)

	// Problems is a public field, so the operators' version must be set after the copy.
	p.Problems = mon.problems(now, known, summary.Missing, false)
	open = publicCopy(p)
	open.Events = slices.DeleteFunc(open.Events, func(e poolpage.Event) bool { return private(e.Kind) })
	p.Problems = mon.problems(now, known, summary.Missing, true)
	return p, open
}

// task returns the active task, if there is one.
func (mon *Monitor) task() []poolpage.Task {
	t, ok := mon.ActiveTask()
	if !ok {
		return nil
	}
	s := poolpage.Task{ID: t.ID, State: string(t.State), Why: t.Reason, Total: len(t.Steps), Actions: taskActions(t)}
	for _, step := range t.Steps {
		if step.State == control.StepDone || step.State == control.StepSkipped {
			s.Done++
		} else if s.Node == "" {
			s.Node, s.Step, s.Text = step.Indexer, string(step.State), step.Text
		}
	}
	return []poolpage.Task{s}
}

// nodeOf converts a member to its page representation. alone is true if the pool has no other member.
func nodeOf(k pool.Seen, alone bool) poolpage.Node {
	m := MemberOf(k)
	n := poolpage.Node{
		ID: m.ID, Name: k.Host(), Admin: k.Admin, State: string(m.State), Why: m.FrozenWhy, Error: m.Error, Moves: k.LostAt,
		Usage: m.Usage, UsageOf: m.UsageOf, DiskUsage: -1, RoomBytes: m.RoomBytes, FreeBytes: -1, StoredBytes: m.StoredBytes,
		Owned: m.Owned, Held: m.Publishers - m.Owned, Rate: m.MultihashesPerSecond,
		Lag: m.PendingAds, Plain: m.Plain, Zone: m.Zone, Seen: k.ReadAt, Lookups: -1,
		Actions: nodeActions(k, alone),
	}
	f := k.Facts
	if f == nil {
		return n
	}
	n.Version, n.FreezeAt, n.QuotaBytes, n.NearFull = f.Node.Version, max(f.Node.FreezePercent, 0), f.Node.QuotaBytes, f.Node.NearFreeze
	n.Old = !k.Up
	n.QuotaUsage = f.Node.QuotaUsage
	if l := f.Node.Lookups; l != nil && k.Up {
		n.Lookups, n.LookupSeconds = min(max(l.PerSecond, 0), 1e12), min(max(l.Seconds99, 0), 1e9)
	}
	if seconds := m.FreezeSeconds; seconds != nil {
		n.FullIn = time.Duration(min(max(*seconds, 1), (100*365*24*time.Hour).Seconds()) * float64(time.Second))
	}
	n.Full = m.Full
	if d, ok := tightestDisk(f.Node); ok {
		n.DiskUsage, n.FreeBytes = d.Usage, m.FreeBytes
		if limit, byReserve := d.Limit(f.Node.FreezePercent); byReserve {
			n.ReserveBytes, n.ReserveAt = boundedBytes(d.MinFreeBytes), limit
		}
	}
	if !alone && !slices.ContainsFunc(n.Actions, func(a poolpage.Action) bool { return a.Apart }) {
		n.Keep = "To remove it, drain it first."
		if !k.Up {
			n.Keep = "To remove it, wait until its publishers have moved to other indexers."
		}
	}
	return n
}

// leavingOf returns the progress of moving publishers off a frozen or draining member. It returns nil for other
// members. It also returns nil for a member that is only frozen and no longer owns any publisher.
func leavingOf(m pool.Seen, requests intents.Requests) *poolpage.Leaving {
	d, drained := requests.DrainOf(m.ID())
	if m.Leaving.Since.IsZero() || m.Facts == nil || !drained && m.Facts.Owned() == 0 {
		return nil
	}
	var copied string
	if m.Drain.Bytes > 0 {
		copied = m.Drain.String()
	}
	return &poolpage.Leaving{
		Copied: copied,
		Node:   m.ID(), Drained: drained, Why: d.Reason, Since: m.Leaving.Since, Waiting: m.Leaving.Waiting,
		Owned: m.Facts.Owned(), OwnedTotal: m.Leaving.Owned, Held: m.Publishers(), HeldTotal: m.Leaving.Held,
	}
}

// vitals computes the pool's key figures from its indexers and the states of its publishers.
func vitals(nodes []poolpage.Node, s publisherSummary) poolpage.Vitals {
	v := poolpage.Vitals{
		Lookups:       -1,
		IndexSeconds:  -1,
		LongestIndex:  s.Slowest.IndexSeconds,
		SlowPublisher: s.Slowest.ID,
		StillWaits:    s.Slowest.Lag > 0 || s.Slowest.Standing.Gap, // the length of a gap is unknown
	}
	var room, growth float64 // total free bytes, and total growth in bytes per second
	hasRoom := false
	for _, n := range nodes {
		ingesting := ingests(pool.State(n.State))
		if n.Full {
			v.FullNow++
		} else if ingesting {
			hasRoom = true
		}
		if ingesting && n.RoomBytes > 0 {
			room += float64(n.RoomBytes)
			if n.FullIn > 0 {
				growth += float64(n.RoomBytes) / n.FullIn.Seconds()
			}
		}
		if n.Lookups >= 0 {
			v.Lookups = max(v.Lookups, 0) + n.Lookups
		}
		if n.LookupSeconds > v.LookupSeconds {
			v.LookupSeconds, v.SlowIndexer = n.LookupSeconds, n.ID
		}
		if n.FullIn > 0 && (v.FirstFullIn == 0 || n.FullIn < v.FirstFullIn) {
			v.FirstFullIn, v.FirstFull = n.FullIn, n.ID
		}
	}
	v.PoolFull = v.FullNow > 0 && !hasRoom
	if growth > 0 {
		v.AllFullIn = time.Duration(min(room/growth, (365*24*time.Hour).Seconds()) * float64(time.Second))
	}
	if n := len(s.seconds); n > 0 {
		slices.Sort(s.seconds)
		v.IndexSeconds = s.seconds[n/2]
	}
	return v
}

// minAnnounceWait is how long an announce must be undelivered before the page shows it. A healthy pool accepts an
// announce within milliseconds.
const minAnnounceWait = 2 * time.Second

// addBacklog adds the announces that no indexer has accepted to the key figures. The indexers cannot report these
// delays, because they have not received the announces.
func addBacklog(v *poolpage.Vitals, b delivery.Backlog) {
	v.WaitingAnnounces = b.Announces
	if b.Announces > 0 && (!v.StillWaits || b.Longest.Seconds() > v.LongestIndex) {
		v.SlowPublisher, v.LongestIndex, v.StillWaits = b.Publisher, b.Longest.Seconds(), true
	}
}

// Samples returns the current value of each chart, for the pool and for each indexer. The names of an indexer's charts
// start with its admin URL. A value is negative if it is unknown or there were no lookups.
func (mon *Monitor) Samples() map[string]float64 {
	p, _ := mon.Make(time.Now())
	all := map[string]float64{
		"lookups": p.Lookups, "lookup": cmp.Or(p.LookupSeconds, -1),
		"asked": cmp.Or(p.Asked, -1), "asked-lookup": cmp.Or(p.AskedSeconds, -1),
		"index": p.IndexSeconds, "lagging": float64(p.Lagging), "disk": -1,
	}
	all["failed"] = -1
	if len(p.Frontends) > 0 {
		all["failed"] = 100 * (p.FailedShare + p.PartialShare)
	}
	if p.WaitingAnnounces > 0 {
		all["index"] = p.LongestIndex
	}
	if p.Unread > 0 {
		all["lagging"] = -1
	}
	for _, n := range p.Nodes {
		if n.Admin == "" { // a lost indexer has no figures
			continue
		}
		ingest, disk := n.Rate, n.Usage
		if n.Old || n.ID == "" {
			ingest, disk = -1, -1
		}
		all[n.Admin+" ingest"], all[n.Admin+" disk"], all[n.Admin+" lookup"] = ingest, disk, cmp.Or(n.LookupSeconds, -1)
		all["disk"] = max(all["disk"], disk)
	}
	return all
}

// Limits on the steps that the pool page shows.
const (
	StepsShown = 20 // number of groups shown
	maxGroups  = 1000
)

// stepGroups counts the steps of a plan, grouped by kind, reason, indexer and previous owner. It keeps only the first
// maxGroups groups.
type stepGroups map[poolpage.Steps]*poolpage.Steps

// Add counts a step, and returns its group.
func (gs stepGroups) Add(s plan.Step) *poolpage.Steps {
	key := poolpage.Steps{Kind: s.Kind.String(), Why: string(s.Why), On: s.Indexer, From: s.From}
	g := gs[key]
	if g == nil {
		g = &key
		if len(gs) < maxGroups {
			gs[key] = g
		}
	}
	g.Total++
	return g
}

// Largest returns the groups with the most steps. It also returns how many of the plan's totalSteps are not in those
// groups.
func (gs stepGroups) Largest(totalSteps int) (all []poolpage.Steps, omitted int) {
	for _, g := range gs {
		all = append(all, *g)
	}
	slices.SortFunc(all, func(a, b poolpage.Steps) int {
		return cmp.Or(cmp.Compare(b.Total, a.Total), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.From, b.From),
			cmp.Compare(a.On, b.On), cmp.Compare(a.Why, b.Why))
	})
	all = all[:min(len(all), StepsShown)]
	for _, g := range all {
		totalSteps -= g.Total
	}
	return all, totalSteps
}
