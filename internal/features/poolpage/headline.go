package poolpage

import (
	"fmt"
	"slices"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// headline returns the headline of the page.
func headline(p *Pool) severityStyle {
	if said := health.Tally(p.Severities()); said != "" {
		return severityStyle{severities[p.Problems[0].Severity].Class, mainProblem(p, said) + "; " + effectOnLookups(p)}
	}
	if said := p.Doubt(); said != "" {
		return severityStyle{"warn", said}
	}
	if p.PoolFull { // it would be a problem without a fallback
		return severityStyle{"ok", "Full as configured; the fallback has the rest"}
	}
	zoned := slices.ContainsFunc(p.Nodes, func(n Node) bool { return n.Zone != "" })
	if p.Survival != "" && p.Survival != judge.OneReplica && (!p.Survives || zoned && !p.SurvivesZone) {
		return severityStyle{"warn", "Not fully redundant"}
	}
	return severityStyle{"ok", "All is well"}
}

// mainProblem names the worst problem in a few words. It returns the tally of all problems if there is no such name.
func mainProblem(p *Pool, tally string) string {
	down := 0
	for _, n := range p.Nodes {
		if n.State == "down" || n.State == "lost" {
			down++
		}
	}
	switch code := health.Code(p.Problems[0].Code); {
	case code == health.PoolNodeSilent && down == 1:
		return "One machine is down"
	case code == health.PoolNodeSilent && down > 1:
		return fmt.Sprint(down, " machines are down")
	case code == health.AssignerNoRoom, code == health.Frozen && p.Unplaced > 0:
		return "New content is waiting for room"
	case code == health.Frozen, code == health.DiskFilling:
		return "Space is running out"
	case code == health.UnderReplicated, code == health.ReplicaBehind:
		return "Some replicas are incomplete"
	case code == health.FallbackFailing:
		return "The fallback is failing"
	}
	return tally
}

// effectOnLookups says what clients see.
func effectOnLookups(p *Pool) string {
	has := func(codes ...health.Code) bool {
		return slices.ContainsFunc(p.Problems, func(problem Problem) bool { return slices.Contains(codes, health.Code(problem.Code)) })
	}
	// A freeze is critical only for ingest.
	isCritical := func(problem Problem) bool {
		code := health.Code(problem.Code)
		return health.Severity(problem.Severity) == health.Critical && code != health.Frozen && code != health.AssignerNoRoom
	}
	switch {
	case p.FailedShare > 0 || p.Standings[judge.Silent] > 0 || has(health.LookupsFailing, health.NoQuorum, health.FallbackFailing):
		return "some lookups fail"
	case has(health.Overloaded):
		return "lookups are slow"
	case p.Unread > 0 || slices.ContainsFunc(p.Problems, isCritical) || has(health.FrontendDown, health.BackendDown, health.StoreRestored):
		return "lookups may be affected"
	}
	return "lookups work"
}
