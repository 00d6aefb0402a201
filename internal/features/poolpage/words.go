package poolpage

import (
	"cmp"
	"html/template"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/webui"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// maxText limits the number of characters shown of any external string.
const maxText = 300

// templateFuncs holds the template functions.
var templateFuncs = template.FuncMap{
	"comma":       func(n int) string { return humanize.Comma(int64(n)) },
	"count":       text.Count,
	"bytes":       bytesText,
	"machines":    machinesText,
	"rate":        text.Rate,
	"cut":         cut,
	"reason":      func(why string) string { return cut(text.StepReason(why)) },
	"cause":       func(err string) string { return cut(text.Cause(err)) },
	"short":       short,
	"span":        formatDuration,
	"seconds":     text.Seconds,
	"soon":        formatTimeUntil,
	"ago":         ago,
	"clock":       clock,
	"int":         func(n uint64) int { return int(n) },
	"states":      func(nodes []Node) string { return text.Tally(nodes, func(n Node) string { return stateOf(n).Word }) },
	"state":       stateOf,
	"daemonClass": daemonClass,
	"localShare":  checkin.LocalShare,
	"percent":     checkin.Percent,
	"redundancy":  redundancy,
	"headline":    headline,
	"next":        func(n int) int { return n + 1 },
	"before":      func(n int) int { return n - 1 },
	"name":        (*Pool).name,
	"plain":       (*Pool).plain,
	"step":        (*Pool).step,
	"tell":        func(p *Pool, events []Event) []*Line { return p.Tell(events, maxLines) },
	"soft":        wrappable,
	"countStates": judge.Count,
	"severity":    func(s string) severityStyle { return severities[s] },
	"units":       keepUnits,
	"gauges":      gauges,
	"buttons":     buttons,
	"requests":    requests,
	"forecasts":   anyForecast,
	"unusable":    unusable,
	"figure":      figure,
}

// state is the display style of an indexer's state. Indexers with a lower sortKey need more attention, and are listed
// first.
type state struct {
	sortKey int
	Class   string // a class in webui.css
	Word    string
}

var states = map[string]state{
	"lost":           {0, "bad", "lost"},
	"down":           {0, "bad", "down"},
	"crashing":       {0, "bad", "crashing"},
	"unwritable":     {0, "bad", "unwritable"},
	"refusing-token": {0, "bad", "token refused"},
	"standalone":     {0, "bad", "standalone"},
	"unknown":        {1, "idle", "no response yet"},
	"frozen":         {2, "calm", "frozen"},
	"draining":       {3, "calm", "draining"},
	"resting":        {3, "calm", "resting"},
	"drained":        {3, "idle", "drained"},
	"filling":        {4, "warn", "filling up"},
	"active":         {5, "ok", "active"},
	"standby":        {6, "idle", "standby"},
}

func stateOf(n Node) state {
	if n.State == "active" && n.NearFull {
		return states["filling"]
	}
	if s, ok := states[n.State]; ok {
		return s
	}
	return state{3, "idle", cut(n.State)}
}

// byUrgency returns the nodes in a stable order, with those that need attention first.
func byUrgency(nodes []Node) []Node {
	return slices.SortedStableFunc(slices.Values(nodes), func(a, b Node) int { return cmp.Compare(stateOf(a).sortKey, stateOf(b).sortKey) })
}

// severityStyle is the display style of a severity.
type severityStyle struct{ Class, Word string }

var severities = map[string]severityStyle{"critical": {"bad", "Critical"}, "warning": {"warn", "Warning"}, "info": {"calm", "Note"}}

// Doubt returns the reason why the pool should not be shown as fully healthy, even if it has no reported problems. It
// returns "" if there is no such reason.
func (p *Pool) Doubt() string {
	switch {
	case p.Unread > 0:
		return "Waiting for " + text.Count(p.Unread, "indexer")
	case len(p.Nodes) == 0:
		return "No indexers yet"
	case p.Lagging > 0:
		return text.Count(p.Lagging, "publisher") + " not findable yet"
	case p.FullNow > 0 && p.Needed != nil:
		return text.Count(p.FullNow, "indexer") + " full"
	case p.AtRisk > 0:
		return text.Count(p.AtRisk, "publisher") + " not replicated yet"
	case p.FirstFullIn > 0 && p.FirstFullIn < 24*time.Hour && p.AllFullIn < 24*time.Hour:
		return "An indexer will be full " + formatTimeUntil(p.FirstFullIn)
	}
	return ""
}

// Severities counts the problems by severity.
func (p *Pool) Severities() map[health.Severity]int {
	count := make(map[health.Severity]int)
	for _, problem := range p.Problems {
		count[health.Severity(problem.Severity)]++
	}
	return count
}

// redundancy returns the sentence below the headline, which says what the loss of an indexer would mean.
func redundancy(p *Pool) string {
	switch {
	case p.Survival != judge.OneReplica:
		return p.SurvivalSentence()
	case len(p.Nodes) == 1:
		return "The index is on one machine, so it has one replica."
	}
	return "The pool is set to keep one replica, so an indexer's content is not found while it is down."
}

// cut reduces a string from an untrusted source to one line of at most maxText characters.
func cut(s string) string {
	return api.PlainText(s[:min(len(s), utf8.UTFMax*maxText)], maxText)
}

// wrapPoints matches the positions where URLs, host names and paths may wrap. Numbers and IP addresses are never split.
var wrapPoints = regexp.MustCompile(`([./]+)([^./ 0-9])`)

// wrappable escapes an external string, and allows line breaks after its dots and slashes.
func wrappable(s string) template.HTML {
	escaped := template.HTMLEscapeString(strings.ReplaceAll(cut(s), " %", "\u00a0%"))
	return template.HTML(wrapPoints.ReplaceAllString(escaped, "$1<wbr>$2"))
}

// short abbreviates a peer ID for use in running text.
func short(id peer.ID) string { return text.Short(id.String()) }

// formatDuration formats a duration in a single unit, omitting a zero fraction.
func formatDuration(d time.Duration) string {
	return strings.Replace(text.Took(max(d.Truncate(time.Second), time.Second)), ".0 ", " ", 1)
}

// formatTimeUntil formats the estimated time until a future event.
func formatTimeUntil(d time.Duration) string {
	if d < time.Minute {
		return "within a minute"
	}
	return "in " + formatDuration(d)
}

func ago(t, now time.Time) string {
	d := now.Sub(t)
	if d < time.Second {
		return "now"
	}
	return formatDuration(d) + " ago"
}

// clock formats t in UTC. It includes the date only if t is not on the current day.
func clock(t, now time.Time) string {
	t, now = t.UTC(), now.UTC()
	if t.Format(time.DateOnly) == now.Format(time.DateOnly) {
		return t.Format("15:04:05 UTC")
	}
	return t.Format("2 Jan 15:04 UTC")
}

// anyForecast reports whether any responding indexer can tell when it will be full.
func anyForecast(nodes []Node) bool {
	return slices.ContainsFunc(nodes, func(n Node) bool { return n.ID != "" && !n.Plain && !n.Old })
}

// unusable returns the state label of the given indexer if the indexer is frozen or has failed, and so ingests nothing.
// Otherwise it returns "".
func unusable(p *Pool, id peer.ID) string {
	for _, n := range p.Nodes {
		if n.ID == id && (n.Old || n.State == "frozen" || stateOf(n).sortKey == 0) {
			return stateOf(n).Word
		}
	}
	return ""
}

// buttons returns the actions that can resolve a problem. If the problem affects several indexers, the indexer's name
// is appended to the label of each indexer-specific action.
func buttons(p *Pool, problem Problem) []Action {
	var all []Action
	for _, place := range problem.Places {
		onlyAction := len(place.Actions) == 1 && p.Unread == 0
		for _, a := range place.Actions {
			if a.Label != "Unfreeze" && (a.Label != "Remove" || !onlyAction) {
				continue
			}
			if len(problem.Places) > 1 {
				a.Label += " " + place.Name
			}
			all = append(all, a)
		}
	}
	if problem.Severity == string(health.Info) {
		return all
	}
	switch health.Code(problem.Code) {
	case health.DiskFilling, health.Frozen, health.NoSpace, health.AssignerNoRoom, health.UnderReplicated:
		all = append(all, p.Actions[:min(len(p.Actions), 1)]...) // the first action adds an indexer
	}
	return all
}

// requests returns the actions that call the operator API. The others are instructions, and get no button.
func requests(actions []Action) []Action {
	return slices.DeleteFunc(slices.Clone(actions), func(a Action) bool { return a.Do == "" })
}

// gauge is a usage bar with its caption.
type gauge struct {
	Bar          template.HTML
	Usage, Limit string
}

// gauges returns the usage bars for an indexer's disk and quota. Each bar shows the limit at which that resource makes
// the indexer freeze.
func gauges(n Node) []gauge {
	if n.Usage < 0 {
		return nil
	}
	percentLimit := ""
	if n.FreezeAt > 0 {
		percentLimit = "limit " + figure(n.FreezeAt, "%")
	}
	draw := func(of string, percent, limit float64, limited, near bool) template.HTML {
		status := "ok"
		switch {
		case limited && percent >= limit, n.Full && near:
			status = "bad"
		case near:
			status = "warn"
		}
		return webui.Bar(of+" "+figure(percent, "%"), status, percent/100, limit/100)
	}

	percent, limit, disk := n.Usage, n.FreezeAt, gauge{Limit: percentLimit}
	if n.QuotaBytes > 0 || n.DiskUsage > 0 {
		percent = n.DiskUsage
	}
	if n.ReserveBytes > 0 {
		limit = n.ReserveAt
		disk.Limit = "limit " + figure(limit, "%") + " (" + bytesText(n.ReserveBytes) + " reserve)"
	}
	quotaIsTighter := n.QuotaBytes > 0 && n.FreezeAt-n.QuotaUsage < limit-percent
	disk.Bar = draw("disk", percent, limit, disk.Limit != "", n.NearFull && !quotaIsTighter)
	disk.Usage = "disk " + figure(percent, "%")
	if n.FreeBytes >= 0 {
		disk.Usage += ", " + bytesText(n.FreeBytes) + " free"
	}
	if n.QuotaBytes == 0 {
		return []gauge{disk}
	}
	return []gauge{disk, {
		Bar:   draw("quota", n.QuotaUsage, n.FreezeAt, n.FreezeAt > 0, n.NearFull && quotaIsTighter),
		Usage: "quota " + figure(n.QuotaUsage, "%") + " of " + bytesText(n.QuotaBytes),
		Limit: percentLimit,
	}}
}

// beforeUnit matches the space between a number and its unit.
var beforeUnit = regexp.MustCompile(`(\d) `)

// keepUnits prevents line breaks between numbers and their units.
func keepUnits(s string) string { return beforeUnit.ReplaceAllString(s, "$1\u00a0") }

func bytesText(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }

// figure formats a number in the given unit: "s", "%", or "" for a plain number.
func figure(n float64, unit string) string {
	switch unit {
	case "s":
		return text.Seconds(n)
	case "%":
		return humanize.FtoaWithDigits(n, 1) + " %"
	}
	return text.Rate(n)
}

func machinesText(m *health.Machines) string {
	return keepUnits(advice.Machines("machine", m.Machines, m.BytesEach, m.Zones))
}
