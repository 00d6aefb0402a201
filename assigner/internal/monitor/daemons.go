package monitor

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
	"github.com/signpost-index/signpost/internal/features/poolpage"
)

// This file presents the pool's assigners and frontends, and what the frontends measure.

// frontendView joins the frontends' reports with the members of the pool.
type frontendView struct {
	all     []checkin.Frontend   // the frontends' reports, with details added to their health conditions
	members map[string]pool.Seen // by find URL
}

func (mon *Monitor) frontendView(now time.Time, known []pool.Seen) frontendView {
	v := frontendView{members: make(map[string]pool.Seen, len(known))}
	var finds []string
	for _, m := range known {
		find := m.Listed().Find
		v.members[find] = m
		finds = append(finds, find)
	}
	var others []string
	for _, a := range mon.Assigners()[1:] {
		others = append(others, a.URL)
	}
	v.all = mon.Frontends.List(now, finds)
	for n, f := range v.all {
		v.all[n].Conditions = v.explain(f, others)
	}
	return v
}

func (v frontendView) name(find string) string { return v.members[find].Host() }

// explain returns a frontend's health conditions, and adds the details that the frontend's report omits. It leaves out
// conditions that are due to an indexer's planned restart. otherAssigners lists the URLs of the pool's other assigners.
func (v frontendView) explain(f checkin.Frontend, otherAssigners []string) []health.Condition {
	unplanned := slices.DeleteFunc(slices.Clone(f.Indexers), func(ix checkin.Indexer) bool { return v.members[ix.Find].Resting })
	var all []health.Condition
	for _, c := range f.Conditions {
		switch c.Code {
		case health.BackendDown, health.BackendFailing:
			state := checkin.IndexerUnreachable
			if c.Code == health.BackendFailing {
				state = checkin.IndexerFailing
			}
			c.Detail = checkin.Describe(unplanned, v.name, state)
			if c.Detail == "" && checkin.Describe(f.Indexers, v.name, state) != "" {
				continue
			}
		case health.NoQuorum:
			c.Detail = checkin.Describe(f.Indexers, v.name, checkin.IndexerUnreachable)
		case health.LookupsFailing:
			c.Detail = checkin.DescribeFailures(f.FailedShare, f.PartialShare, checkin.Cause(f.Indexers, v.name))
		case health.AssignerSilent:
			if len(otherAssigners) == 0 {
				// The frontend says that it cannot reach this assigner. That is outdated, because its report has
				// arrived here.
				continue
			}
			c.Detail = "it cannot reach " + strings.Join(otherAssigners, " or ")
		}
		all = append(all, c)
	}
	return all
}

// conditions returns the health conditions of all frontends, and reports whether lookups are known to be at risk. Any
// client can forge a frontend's report. A reported condition therefore becomes critical only if the assigner's own
// polls confirm that an indexer is unresponsive. It adds their descriptions, if any, to cards.
func (v frontendView) conditions(known []pool.Seen, cards map[health.Condition]card) (all []health.Condition, urgent bool) {
	confirmed := slices.ContainsFunc(known, unresponsive)
	for _, f := range v.all {
		for _, c := range f.Conditions {
			if confirmed && (c.Code == health.NoQuorum || c.Code == health.LookupsFailing) {
				c.Severity, urgent = health.Critical, true
			}
			if c.Detail == "" { // a frontend reports only the code
				c.Detail = "its log has the detail"
			}
			if c.Code == health.LookupsFailing { // the summary omits the cause, which the problem already names
				summary := checkin.DescribeFailures(f.FailedShare, f.PartialShare, "") + " at " + c.From
				cards[c] = card{Trouble: poolpage.Trouble{Text: c.Detail}, summary: summary}
			}
			all = append(all, c)
		}
	}
	return all, urgent
}

// addVitals sets the key figures that frontends measure.
func (v frontendView) addVitals(vitals *poolpage.Vitals) {
	var weight, worst float64
	for _, f := range v.all {
		vitals.Asked += f.PerSecond
		vitals.LocalHits += f.LocalHits
		vitals.FallbackHits += f.FallbackHits
		vitals.AskedSeconds = max(vitals.AskedSeconds, f.Seconds99)
		// Use a nonzero weight, because a frontend may report failures before it has measured a lookup rate.
		w := max(f.PerSecond, 1e-6)
		weight += w
		vitals.FailedShare += w * f.FailedShare
		vitals.PartialShare += w * f.PartialShare
		if affected := w * (f.FailedShare + f.PartialShare); affected > worst {
			worst, vitals.FailureCause = affected, checkin.Cause(f.Indexers, v.name)
		}
		for _, ix := range f.Indexers {
			if ix.Seconds99 > vitals.AskedSlowestSeconds {
				vitals.AskedSlowest, vitals.AskedSlowestSeconds = v.name(ix.Find), ix.Seconds99
			}
		}
	}
	if weight > 0 {
		vitals.FailedShare /= weight
		vitals.PartialShare /= weight
	}
}

// addDaemons adds the assigners, the frontends and the frontends' measurements to the page p. The given members must be
// in the same order as p.Nodes.
func (mon *Monitor) addDaemons(p *poolpage.Pool, known []pool.Seen) {
	v := mon.frontendView(p.At, known)
	v.addVitals(&p.Vitals)
	for n, m := range known {
		if ix, address := checkin.Worst(v.all, m.Listed().Find); address != "" {
			p.Nodes[n].Measured = poolpage.Measured{Frontend: address, State: ix.State, Seconds: ix.Seconds99, FailedShare: ix.FailedShare}
		}
	}
	for n, a := range mon.Assigners() {
		d := poolpage.Daemon{Name: text.Host(a.URL), Role: a.Role, State: a.State, Self: n == 0, Silent: seconds(a.SilentSeconds)}
		if i := slices.IndexFunc(known, func(m pool.Seen) bool { return discovery.SharesPort(a, m.Admin) }); i >= 0 {
			d.Name = known[i].Host()
		}
		p.Assigners = append(p.Assigners, d)
	}
	for _, f := range v.all {
		p.Frontends = append(p.Frontends, poolpage.Daemon{
			Name: cmp.Or(f.Machine, f.Address), State: f.State, Silent: seconds(f.SilentSeconds),
			Lookups: f.PerSecond, LookupSeconds: f.Seconds99, FailedShare: f.FailedShare, PartialShare: f.PartialShare,
			Cause: checkin.Cause(f.Indexers, v.name),
		})
	}
}

func seconds(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }
