package main

import (
	"cmp"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/cluster/assigners"
	"github.com/signpost-index/signpost/internal/cluster/frontends"
	"github.com/signpost-index/signpost/internal/text"
)

// daemonTable formats a table of the pool's assigners and frontends. It returns "" if the only such daemon is the
// assigner that was queried.
func daemonTable(s screen.Layout, p assigner.PoolPage) string {
	if len(p.Assigners)+len(p.Frontends) <= 1 {
		return ""
	}
	var rows [][]any
	for _, a := range p.Assigners {
		state := daemonState(a.State, a.State == assigners.Down, a.SilentSeconds)
		rows = append(rows, []any{api.PlainText(a.Role, maxStateShown) + " assigner", text.Host(a.URL), state, "", "", "", ""})
	}
	for _, f := range p.Frontends {
		row := []any{"frontend", f.Address, daemonState(f.State, f.State == frontends.Down, f.SilentSeconds), "", "", "", ""}
		if f.State == frontends.Up {
			failed, partial := frontends.Percent(f.FailedShare), frontends.Percent(f.PartialShare)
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
// indexer it shows the worst measurement. It returns "" if there are no measurements.
func measuredTable(s screen.Layout, p assigner.PoolPage) string {
	var rows [][]any
	for _, m := range p.Members {
		if ix, frontend := frontends.Worst(p.Frontends, m.Find); frontend != "" {
			state := api.PlainText(ix.State, maxStateShown)
			name := cmp.Or(text.Host(addressOf(m.Admin)), m.ID.String())
			rows = append(rows, []any{name, state, latency(ix.Seconds99), frontends.Percent(ix.FailedShare), frontend})
		}
	}
	if len(rows) == 0 {
		return ""
	}
	return "\n" + s.Table([]string{"lookups at", "result", "p99", "failed", "worst at frontend"}, rows)
}
