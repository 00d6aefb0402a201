package frontend

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/internal/fanout"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/lost"
)

// maxRelayedEntries limits how far changes can grow an assigner's report. Beyond it, the complete report is requested, whose size is
// limited.
const maxRelayedEntries = 1 << 20

// relayedHoldings is an assigner's report of which content each indexer stores. It is immutable.
type relayedHoldings struct {
	coverage poolCoverage // with complete lists
	reports  []fanout.Holdings
}

// poolCoverage is the subset of an assigner's coverage response that the frontend uses.
type poolCoverage struct {
	Cursor  string
	Members []coveredMember
}

type coveredMember struct {
	admin.Coverage
	Find         string
	Known, Plain bool
}

// pollHoldings asks the assigner what has changed in the content that each indexer stores, and saves the result.
func (a *assignerLink) pollHoldings(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, holdingsTimeout)
	defer cancel()
	var base, c poolCoverage
	if last := a.lastHoldings.Load(); last != nil && last.coverage.entries() <= maxRelayedEntries {
		base = last.coverage
	}
	asked := time.Now()
	clock, err := a.get(ctx, fetch.Ask{Path: admin.CoveragePath, Query: url.Values{"since": {base.Cursor}}, Limit: maxHoldingsBytes}, &c)
	if err == nil {
		err = c.complete(base)
	}
	if err != nil {
		a.lastHoldings.Store(nil)
		return err
	}
	a.lastHoldings.Store(&relayedHoldings{coverage: c, reports: c.reports(asked, clock)})
	return nil
}

// entries returns the total length of the members' lists.
func (c *poolCoverage) entries() (n int) {
	for _, m := range c.Members {
		n += len(m.Publishers)
	}
	return n
}

// complete replaces each list of changes with the result of applying it to the earlier response base.
func (c *poolCoverage) complete(base poolCoverage) error {
	for i := range c.Members {
		m := &c.Members[i]
		if m.Since == "" {
			continue
		}
		if m.Since != base.Cursor || i >= len(base.Members) || m.ID != base.Members[i].ID {
			return fmt.Errorf("the coverage of %.200q lists changes that were not requested", m.Find)
		}
		m.Publishers = withChanges(base.Members[i].Publishers, m.Publishers, m.Removed)
		m.Since, m.Removed = "", nil
	}
	return nil
}

// withChanges returns a copy of a list with the given changes, in no particular order. Without changes, it returns the list itself,
// which tells the Finder that it need not evaluate the list again.
func withChanges(list, changed []admin.CoveredPublisher, removed []peer.ID) []admin.CoveredPublisher {
	if len(changed) == 0 && len(removed) == 0 {
		return list
	}
	replaced := make(map[peer.ID]bool, len(changed)+len(removed))
	for _, id := range removed {
		replaced[id] = true
	}
	for i := range changed {
		replaced[changed[i].Publisher] = true
	}
	kept := slices.DeleteFunc(slices.Clone(list), func(p admin.CoveredPublisher) bool { return replaced[p.Publisher] })
	return append(kept, changed...)
}

// reports returns the usable reports of a complete response. It converts the time at which the assigner polled each indexer to this
// machine's clock. asked is the time of the request, and assignerTime is that of the response by the assigner's clock.
func (c *poolCoverage) reports(asked, assignerTime time.Time) (all []fanout.Holdings) {
	for _, m := range c.Members {
		if !m.Known || m.Plain || m.AsOf.IsZero() {
			continue
		}
		// Add a second, because the Date header is truncated to seconds.
		age := max(assignerTime.Add(time.Second).Sub(m.AsOf), 0)
		name := strings.TrimRight(m.Find, "/")
		if ix, isLost := lost.FromURL(m.Find, m.ID); isLost {
			name = ix.Name()
		}
		all = append(all, fanout.Holdings{
			Backend: name, AsOf: asked.Add(-age), Rough: true,
			HeldFor:  time.Duration(min(m.HeldSeconds, admin.MaxHold.Seconds()) * float64(time.Second)),
			Coverage: m.Coverage,
		})
	}
	return all
}
