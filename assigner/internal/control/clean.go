package control

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// clean handles the command that makes subsequent plans delete surplus replicas and other duplicates. A dry run only lists them.
func (ctl *Controller) clean(r *request) (Done, error) {
	if protocol.Segments {
		return ctl.reportSurplus(r)
	}
	dry := r.boolParam("dry-run", true)
	if r.err != nil {
		return Done{}, r.err
	}
	relocations, note := ctl.findDuplicates(r.Context(), dry)
	notes := []string{note}
	v := ctl.Pool.Planner.Peek(time.Now())
	var fitting []plan.Relocation
	for _, relocation := range relocations {
		if relocation.Fits(v) {
			fitting = append(fitting, relocation)
			continue
		}
		notes = append(notes, ctl.roomAdvice(relocation))
	}
	var names []string
	var freed []peer.ID
	for _, s := range plan.SurplusAfter(v, fitting) {
		names = append(names, fmt.Sprintf("%s on %s", s.Publisher, s.Indexer))
		freed = append(freed, s.Indexer)
	}
	done := Done{DryRun: dry, Text: "releasing " + text.Count(len(names), "surplus replica")}
	verb := "freeing"
	if dry {
		summary := fmt.Sprintf("would release %s: %s", text.Count(len(names), "surplus replica"), text.Some(names, maxListed, ", "))
		done.Text, verb = strings.TrimSuffix(summary, ": "), "would free"
	}
	for _, relocation := range fitting {
		done.Text += fmt.Sprintf("; %s %s by moving %d others", verb, ctl.describeDuplicates(relocation), relocation.Needed)
		freed = append(freed, relocation.Indexer)
	}
	if !dry {
		ctl.Pool.Planner.Clean()
		notes = append(notes, r.suggest("%s", ctl.reuseAdvice(freed)))
	}
	done.Note = strings.Join(slices.DeleteFunc(notes, func(s string) bool { return s == "" }), "; ")
	return done, nil
}

func (ctl *Controller) describeDuplicates(r plan.Relocation) string {
	m, _ := ctl.Pool.Registry.Find("", r.Indexer)
	return fmt.Sprintf("%d duplicate entries on %s", r.Duplicates, m.Host())
}

// roomAdvice says which indexer the pool lacks for a relocation that does not fit.
func (ctl *Controller) roomAdvice(r plan.Relocation) string {
	wanted := "an indexer"
	// Another zone may already have a replica of the content, but the zone that gives it up can always accept it.
	if m, _ := ctl.Pool.Registry.Find("", r.Indexer); m.Facts != nil && m.Facts.Node.Zone != "" {
		wanted += " in zone " + m.Facts.Node.Zone
	}
	if r.Needed > 0 { // otherwise the publishers only need another owner
		wanted += fmt.Sprintf(" with room for %d entries", r.Needed)
	}
	return fmt.Sprintf("to free %s, add or unfreeze %s, and repeat the command", ctl.describeDuplicates(r), wanted)
}

// findDuplicates returns the relocations of a new cleanup, and starts them unless dry is true. The note says why the list is incomplete.
func (ctl *Controller) findDuplicates(ctx context.Context, dry bool) (_ []plan.Relocation, note string) {
	const counting = "a cleanup is in progress: the indexers are counting their entries"
	remaining, running := ctl.Pool.Planner.Relocating()
	if len(remaining) > 0 {
		return nil, "a cleanup is in progress: it has yet to free the duplicates on " + text.Count(len(remaining), "indexer")
	}
	if running {
		return nil, counting
	}
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	var found pool.Duplicates
	if dry {
		found = ctl.Pool.Planner.FindDuplicates(ctx)
	} else {
		select {
		case found = <-ctl.Pool.Planner.FreeDuplicates():
		case <-ctx.Done():
			return nil, counting
		}
	}
	switch {
	case found.Err == nil:
	case ctx.Err() != nil:
		note = "there may be more duplicates, because a dry run does not wait for large indexers to count their entries"
	default:
		note = "there may be more duplicates: " + strings.ReplaceAll(found.Err.Error(), "\n", ", ")
	}
	return found.Relocations, note
}

// reuseAdvice says how to make the space usable that a cleanup frees on some indexers. Only a frozen one may need an operator.
func (ctl *Controller) reuseAdvice(freed []peer.ID) advice.Text {
	var commands []advice.Text
	for _, m := range ctl.Pool.Registry.Members(time.Now()) {
		if slices.Contains(freed, m.ID()) && m.Facts.Node.Frozen {
			commands = append(commands, advice.Concat(" and ", m.Direct(advice.StoreCompact.With()), advice.PoolUnfreeze.With(m.Host())))
		}
	}
	if len(commands) == 0 {
		return advice.Text{}
	}
	return advice.Textf("frozen indexers may stay frozen: once a dry run shows that the cleanup has ended, run %s to use their space again",
		advice.Concat(", then ", commands...))
}
