package main

import (
	"cmp"
	"slices"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
)

// machineColumns are the additional columns of the table of indexers in a pool of signpost serve.
var machineColumns = []string{"assigner", screen.WideOnly + "lookups/s", screen.WideOnly + "p99", screen.WideOnly + "failed"}

// runsFrontend reports whether a frontend is in the same process as an indexer.
func runsFrontend(m assigner.Member, f checkin.Frontend) bool {
	return f.Machine != "" && f.Machine == text.Host(m.Admin)
}

// separateDaemons returns the assigners and frontends that are not in the process of an indexer.
func separateDaemons(p assigner.PoolPage) ([]discovery.Assigner, []checkin.Frontend) {
	otherAssigners, otherFrontends := slices.Clone(p.Assigners), slices.Clone(p.Frontends)
	for _, m := range p.Members {
		otherAssigners = slices.DeleteFunc(otherAssigners, func(a discovery.Assigner) bool { return discovery.SharesPort(a, m.Admin) })
		otherFrontends = slices.DeleteFunc(otherFrontends, func(f checkin.Frontend) bool { return runsFrontend(m, f) })
	}
	return otherAssigners, otherFrontends
}

// hasMachines reports whether any indexer shares its process with another daemon.
func hasMachines(p assigner.PoolPage) bool {
	otherAssigners, otherFrontends := separateDaemons(p)
	return len(otherAssigners) < len(p.Assigners) || len(otherFrontends) < len(p.Frontends)
}

// machineCells returns the values of machineColumns for an indexer. It gives the state of an assigner only if that is unusual for its role.
func machineCells(p assigner.PoolPage, m assigner.Member) []any {
	var role, rate, p99, failed string
	if i := slices.IndexFunc(p.Assigners, func(a discovery.Assigner) bool { return discovery.SharesPort(a, m.Admin) }); i >= 0 {
		a := p.Assigners[i]
		role = api.PlainText(a.Role, maxStateShown)
		if !a.Running() || (a.Role == discovery.Primary) != (a.State == discovery.Active) {
			role += ", " + api.PlainText(a.State, maxStateShown)
		}
	}
	for _, f := range p.Frontends {
		if runsFrontend(m, f) && f.State == checkin.Up {
			rate, p99, failed = text.Rate(f.PerSecond), latency(f.Seconds99), checkin.Percent(f.FailedShare)
		}
	}
	return []any{role, rate, p99, failed}
}

// daemonTable formats a table of the pool's separate assigners and frontends. It returns "" if there are none, or if the only such
// daemon is the assigner that was queried.
func daemonTable(s screen.Layout, p assigner.PoolPage) string {
	otherAssigners, otherFrontends := separateDaemons(p)
	if len(p.Assigners)+len(p.Frontends) <= 1 || len(otherAssigners)+len(otherFrontends) == 0 {
		return ""
	}
	var rows [][]any
	for _, a := range otherAssigners {
		state := daemonState(a.State, a.State == discovery.Down, a.SilentSeconds)
		rows = append(rows, []any{api.PlainText(a.Role, maxStateShown) + " assigner", text.Host(a.URL), state, "", "", "", ""})
	}
	for _, f := range otherFrontends {
		row := []any{"frontend", f.Address, daemonState(f.State, f.State == checkin.Down, f.SilentSeconds), "", "", "", ""}
		if f.State == checkin.Up {
			failed, partial := checkin.Percent(f.FailedShare), checkin.Percent(f.PartialShare)
			row = append(row[:3], text.Rate(f.PerSecond), latency(f.Seconds99), failed, partial)
		}
		rows = append(rows, row)
	}
	return "\n" + s.Table([]string{"daemon", "address", "state", "lookups/s", "p99", "failed", "partial"}, rows)
}

func daemonState(state string, down bool, silentSeconds float64) string {
	if down && silentSeconds > 0 {
		return "down for " + text.Seconds(silentSeconds)
	}
	return api.PlainText(state, maxStateShown)
}

func latency(seconds float64) string {
	if seconds == 0 {
		return ""
	}
	return text.Seconds(seconds)
}

// measuredTable formats a table of lookup latency and failures for each indexer, as frontends measure them. For each
// indexer it shows the worst measurement. It returns "" if there are no measurements, and for a pool of machines, each of which
// has only one row.
func measuredTable(s screen.Layout, p assigner.PoolPage) string {
	var rows [][]any
	for _, m := range p.Members {
		if ix, frontend := checkin.Worst(p.Frontends, m.Find); frontend != "" {
			state := api.PlainText(ix.State, maxStateShown)
			name := cmp.Or(text.Host(addressOf(m.Admin)), m.ID.String())
			rows = append(rows, []any{name, state, latency(ix.Seconds99), checkin.Percent(ix.FailedShare), frontend})
		}
	}
	if len(rows) == 0 || hasMachines(p) {
		return ""
	}
	return "\n" + s.Table([]string{"lookups at", "result", "p99", "failed", "worst at frontend"}, rows)
}
