package main

import (
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/cmd/signpost/internal/compare"
	"github.com/signpost-index/signpost/cmd/signpost/internal/importer"
)

// shapes generates the section of doc/reference/commands.md about --json. It also checks that every command except `completion` has
// that flag.
func shapes(t *testing.T) string {
	t.Helper()
	rows := []struct{ commands, prints string }{
		{"health URL", "`GET /signpost/v1/health`"},
		{"health", "a list, with an object for each daemon: " + jsonFields(daemon{})},
		{"health --codes", "a list of " + jsonFields(struct{ Code, Severity, Roles, Meaning, Remedy string }{})},
		{"pool list", "`{Pool, Wishes}`: `GET /signpost/v1/pool` and `GET /signpost/v1/intents`"},
		{"pool events, pool history", "`GET /signpost/v1/events`"},
		{"pool explain", "`GET /signpost/v1/pool/explain`"},
		{"pool plan", "`GET /signpost/v1/pool/plan`"},
		{"pool advice", "`GET /signpost/v1/pool/advice`"},
		{"pool tasks", "`GET /signpost/v1/pool/tasks`"},
		{"pool upgrade, pool reindex", "at the end the task, as in `pool tasks`"},
		{"store status, store compact, store check, store repair", "`GET /signpost/v1/store`"},
		{"policy show", "`GET /signpost/v1/policy`, as `PUT` takes it; for a pool also `Admission`: `{Deny, Except}`, the rule of `pool deny`, which `PUT` ignores"},
		{"status PEERID, status CID", "`{Lines, Facts, Lists, …}`: what the page `/provider/PEERID` says"},
		{"status", jsonFields(statusReport{}) + ", each as the API has it; with `--publisher` `GET /signpost/v1/publishers/PEERID`"},
		{"find", "`{MultihashResults}`, as `GET /cid/CID`; for several CIDs also `Unknown`, those whose lookup was inconclusive; `Denied` has " + jsonFields(denied{})},
		{"compare", jsonFields(compare.Result{})},
		{"announce", "a line for each receiver: `{event, head, to}`; with `--probe` " + jsonFields(probeResult{})},
		{"publish", "a line for each step, with its name in `event`"},
		{"check", jsonFields(checkResult{})},
		{"snapshot, restore", jsonFields(snapshotResult{}) + "; with `--list` a list of them"},
		{"import", jsonFields(importer.Result{})},
		{"config check", "a list of " + jsonFields(checkedRole{})},
		{"config show", "a list of " + jsonFields(shownSetting{})},
		{"config import", jsonFields(importedConfig{})},
		{"version", "`{Version}`"},
		{"serve, dev, indexer, assigner, frontend", "the line that a daemon prints once it serves, " + jsonFields(readyLine{}) + "; without a terminal it is JSON anyway"},
		{"all others", "what was done: " + jsonFields(printedDone{})},
	}
	var b strings.Builder
	b.WriteString("\nWith `--json` a command prints JSON on stdout, with the field names of the [HTTP API](../../api/openapi/openapi.json). Errors and notes stay on stderr.\n\n" +
		"| command | prints |\n|---|---|\n")
	for _, r := range rows {
		var names []string
		for name := range strings.SplitSeq(r.commands, ", ") {
			names = append(names, "`"+name+"`")
		}
		fmt.Fprintf(&b, "| %s | %s |\n", strings.ReplaceAll(strings.Join(names, ", "), "`all others`", "all others"), r.prints)
	}
	var walk func(string, []*cli.Command)
	walk = func(above string, commands []*cli.Command) {
		for _, c := range commands {
			has := slices.ContainsFunc(c.Flags, func(f cli.Flag) bool { return f.Names()[0] == flagJSON })
			if own := c.Action != nil && len(c.Subcommands) == 0; own && has != (c.Name != "completion") {
				t.Errorf("%s%s: --json: %t", above, c.Name, has)
			}
			walk(above+c.Name+" ", c.Subcommands)
		}
	}
	walk("", newApp(io.Discard, io.Discard).Commands)
	return b.String()
}

// jsonFields formats the JSON field names of a struct.
func jsonFields(v any) string {
	var names []string
	for _, f := range reflect.VisibleFields(reflect.TypeOf(v)) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); f.IsExported() && !f.Anonymous {
			if name == "" {
				name = f.Name
			}
			names = append(names, name)
		}
	}
	return "`{" + strings.Join(names, ", ") + "}`"
}
