package sim

import (
	"context"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// This file checks that an indexer has the live content of the ranges that it claims (property 13).

// claimCheckInterval is the time between two checks. The odd nanoseconds keep them apart from polls.
const claimCheckInterval = 10*time.Second + 61

// watchClaims reports a violation if two consecutive checks find the same false claim. A single check can fall between the change of a
// store and that of its report.
func (w *world) watchClaims() {
	var previous map[storedRecord]bool
	for wait.For(w.ctx, claimCheckInterval) {
		w.locked(func() {
			current := make(map[storedRecord]bool)
			for _, m := range w.members() {
				for _, r := range m.falseClaims() {
					key := storedRecord{m.proc.indexer, r}
					current[key] = true
					if previous[key] {
						w.report(violation{property: claimsAreTrue, record: r, machine: m, text: "is missing, although the indexer claims it"})
					}
				}
			}
			previous = current
		})
	}
}

// falseClaims returns the live records that are within the indexer's ranges, but not in its store. The caller must hold world.mu.
func (m *machine) falseClaims() (missing []*record) {
	if !m.hasOpenStore() || m.damaged {
		return nil
	}
	// A request for the roles would not do, because the indexer would conclude that an assigner has recorded its progress.
	coverage, _ := m.proc.indexer.Roles().Coverage(context.Background()) // it claims nothing after an error
	for _, p := range m.w.publishers {
		i := slices.IndexFunc(coverage.Publishers, func(c admin.CoveredPublisher) bool { return c.Publisher == p.id })
		if i < 0 {
			continue
		}
		for _, a := range p.claimedAds(coverage.Publishers[i]) {
			r := a.record
			if a == r.added && r.visible() && !r.excused && len(a.skippedAt) == 0 && !p.withholds(a) && !m.has(r) {
				missing = append(missing, r)
			}
		}
	}
	return missing
}

// claimedAds returns the advertisements of the current branch whose content a report claims. The caller must hold world.mu.
func (p *publisher) claimedAds(report admin.CoveredPublisher) (ads []*ad) {
	if log := report.Log; log != nil && log.Role != segment.Holder && placement.Covers([]segment.Report{log.Report}, placement.Logged(log.Report)) {
		ads = p.adsIn(admin.Range{To: report.Mark}) // an owner that has all items of its log
	}
	for _, r := range slices.Concat(report.Ranges, report.Spans) {
		if r.To != "" {
			ads = append(ads, p.adsIn(r)...)
		} else if report.Mark != "" {
			ads = append(ads, p.adsIn(admin.Range{From: r.From, To: report.Mark})...)
		}
	}
	for _, r := range report.Borrowed {
		borrowed := p.adsIn(r)
		ads = slices.DeleteFunc(ads, func(a *ad) bool { return slices.Contains(borrowed, a) })
	}
	return ads
}

// adsIn returns the advertisements of a closed range, or nil if one of its ends is not on the current branch. The caller must hold
// world.mu.
func (p *publisher) adsIn(r admin.Range) []*ad {
	heightOf := func(name string) int {
		return 1 + slices.IndexFunc(p.chain, func(a *ad) bool { return a.name == name })
	}
	from, to := heightOf(r.From), heightOf(r.To)
	if from == 0 && r.From != "" || to < from {
		return nil
	}
	return p.chain[from:to]
}
