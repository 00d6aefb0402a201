package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/features/poolpage"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

const flagIndexerID = "indexer"

// The table of indexers has a column for zones only if some indexer has one.
const (
	zoneColumn   = 3
	maxZoneShown = 64
)

// poolList is what signpost pool list --json prints.
type poolList struct {
	Pool   assigner.PoolPage
	Wishes assigner.IntentsPage
}

func runPoolList(c *cli.Context, client *assigner.Client) (err error) {
	var l poolList
	if l.Pool, err = client.Pool(c.Context); err != nil {
		return err
	}
	if l.Wishes, err = client.Intents(c.Context); err != nil {
		return err
	}
	return show(c, l, func(s screen.Layout) string {
		l.Wishes.Intents.Drains = slices.DeleteFunc(l.Wishes.Intents.Drains, func(d assigner.Drain) bool {
			return slices.ContainsFunc(l.Pool.Members,
				func(m assigner.Member) bool { return m.ID == d.Indexer && m.State == assigner.StateDrained })
		})
		verdict, problems := "not known: run "+s.Suggest(advice.Health.With()), []health.Problem(nil)
		token, _ := readToken(c.String(flagAdminToken)) // already validated when the client was created
		if r, err := health.Ask(c.Context, askingClient(c), c.String(flagAdmin), token); err == nil {
			verdict = summary([]daemon{{Report: r}})
			problems = slices.DeleteFunc(health.Problems(r.Conditions),
				func(p health.Problem) bool { return p.Severity == health.Info && p.Code != health.FilterBehind })
		}
		return memberTable(s, l.Pool, verdict) + settingLines(l.Wishes.Settings, l.Wishes.Origins) +
			intentLines(s, l.Wishes, time.Now()) + problemLines(s, problems)
	})
}

// memberTable formats a summary of the pool, followed by the tables of its indexers, daemons and problem publishers.
func memberTable(s screen.Layout, p assigner.PoolPage, verdict string) string {
	var rows [][]any
	copies := ""
	machines := hasMachines(p)
	zoned := slices.ContainsFunc(p.Members, func(m assigner.Member) bool { return m.Zone != "" })
	for _, m := range p.Members {
		copies += progressLines(m) + waitingLine(m)
		state, usage := api.PlainText(string(m.State), maxStateShown), ""
		if m.Usage >= 0 && m.AsOf.IsZero() {
			usage = fmt.Sprintf("%.1f %% %s", m.Usage, m.UsageOf)
		}
		problem := cmp.Or(m.Error, m.FrozenWhy)
		if m.Error == "" && m.LostShare > 0 {
			problem = fmt.Sprintf("%.2g %% of its postings may be lost: %s", 100*m.LostShare, s.Suggest(advice.PoolReindex.With()))
		}
		rate, lag := text.Rate(m.MultihashesPerSecond), humanize.Comma(int64(m.PendingAds))
		if m.Plain || m.Usage < 0 || !m.AsOf.IsZero() { // the figures are unavailable or stale
			rate, lag = "", ""
		}
		free, limit, left := diskCells(m)
		owned, held := humanize.Comma(int64(m.Owned)), humanize.Comma(int64(m.Publishers-m.Owned))
		name := indexerName(s, m.ID, m.Admin)
		row := []any{name, addressOf(m.Admin), state, owned, held, rate, lag, usage, free, limit, left, s.Cause(problem)}
		if machines {
			row = slices.Insert(row, len(row)-1, machineCells(p, m)...)
		}
		if zoned {
			row = slices.Insert(row, zoneColumn, any(api.PlainText(m.Zone, maxZoneShown)))
		}
		rows = append(rows, row)
	}
	unplaced := ""
	if len(p.Standings) > 0 {
		unplaced = ": " + judge.Count(p.Standings)
	}
	// Unplaced includes the publishers of frozen indexers, which are already counted by their states.
	if others := p.Unplaced - p.Standings[judge.Waiting] - p.Standings[judge.Stopped]; others > 0 {
		unplaced += fmt.Sprintf(", and %s that no indexer has or can accept now", humanize.Comma(int64(others)))
	}
	head := []string{
		"indexer", screen.WideOnly + "admin", "state", "owns", "holds", screen.WideOnly + "mhs/s", "lag",
		"used", screen.WideOnly + "free", "limit", "full in", screen.Below + "last error",
	}
	if machines {
		head = slices.Insert(head, len(head)-1, machineColumns...)
	}
	if zoned {
		head = slices.Insert(head, zoneColumn, "zone")
	}
	var survival screen.Text
	singleMachine := len(p.Members) == 1 && p.Vitals.Survival == judge.OneReplica
	if p.Vitals.Survival != "" && !singleMachine {
		survival.Line("%s", p.Vitals.Survival)
	}
	return survival.String() +
		fmt.Sprintf("%s, %s%s\n", text.Count(len(p.Members), "indexer"), text.Count(p.Publishers, "publisher"), unplaced) +
		vitalLines(p.Vitals, verdict, len(p.Following) > 0) + s.Table(head, rows) + copies + followingText(s, p.Following) +
		daemonTable(s, p) + measuredTable(s, p) + worstTable(s, p.Worst)
}

// diskCells returns three table cells for an indexer: its free disk space, the disk limit that it will reach first, and
// the time until it reaches that limit. The cells are empty while the indexer does not respond.
func diskCells(m assigner.Member) (free, limit, left string) {
	if !m.AsOf.IsZero() {
		return "", "", ""
	}
	if m.FreeBytes > 0 {
		free = humanize.IBytes(uint64(m.FreeBytes))
	}
	switch {
	case m.ReserveBytes > 0:
		limit = humanize.IBytes(uint64(m.ReserveBytes)) + " free"
	case m.FreezePercent > 0:
		limit = fmt.Sprintf("%g %%", m.FreezePercent)
	}
	if m.Full {
		return free, limit, "now"
	}
	return free, limit, fullIn(m.FreezeSeconds)
}

// vitalLines summarizes the pool's health, lookup latency, replication, indexing delay and disk forecast.
func vitalLines(v poolpage.Vitals, verdict string, follows bool) string {
	var t screen.Text
	t.Line("health     %s", verdict)
	if v.FailedShare+v.PartialShare > 0 {
		t.Line("failures   %s", checkin.DescribeFailures(v.FailedShare, v.PartialShare, v.FailureCause))
	}
	var lookups []string
	if v.Asked > 0 {
		lookups = append(lookups, fmt.Sprintf("%s/s, p99 latency %s", text.Rate(v.Asked), text.Seconds(v.AskedSeconds)))
	}
	if v.NoAnswer != "" {
		lookups = append(lookups, "no answer from "+v.NoAnswer+": lookups are delayed or fail")
	} else if v.AskedSlowest != "" {
		lookups = append(lookups, fmt.Sprintf("at most %s at the slowest indexer, %s", text.Seconds(v.AskedSlowestSeconds), v.AskedSlowest))
	} else if v.LookupSeconds > 0 {
		lookups = append(lookups, fmt.Sprintf("at most %s at the slowest indexer, %s", text.Seconds(v.LookupSeconds), v.SlowIndexer))
	}
	if len(lookups) > 0 {
		t.Line("lookups    %s", strings.Join(lookups, "; "))
	}
	if v.LocalHits+v.FallbackHits > 0 {
		t.Line("fallback   %s of recent hits were answered locally", checkin.LocalShare(v.LocalHits, v.FallbackHits))
	}
	if v.UnderReplicated > 0 {
		t.Line("replicas   %s under-replicated", text.Count(v.UnderReplicated, "publisher"))
	}
	if v.WaitingAnnounces > 0 {
		t.Line("announces  %s waiting for an indexer; the longest wait so far is %s, for %s",
			humanize.Comma(int64(v.WaitingAnnounces)), text.Seconds(v.LongestIndex), v.SlowPublisher)
	} else if v.LongestIndex > 0 {
		how := map[bool]string{false: "after", true: "waiting for"}[v.StillWaits]
		t.Line(
			"announces  findable after a median of %s; the slowest publisher is %s, %s %s",
			text.Seconds(v.IndexSeconds), v.SlowPublisher, how, text.Seconds(v.LongestIndex))
	}
	switch {
	case v.PoolFull && follows:
		t.Line("disks      full now: no indexer can ingest followed content")
	case v.PoolFull:
		t.Line("disks      full now: no indexer can ingest new content")
	case v.FullNow > 0 && v.Needed == nil:
		t.Line("disks      %s full; the others have room", text.Count(v.FullNow, "indexer"))
	case v.FullNow > 0:
		t.Line("disks      full now: %s", text.Count(v.FullNow, "indexer"))
	case v.FirstFullIn > 0:
		t.Line("disks      first full: %s, in %s at the current growth rate", v.FirstFull, text.Took(v.FirstFullIn))
	}
	if v.AllFullIn > 0 {
		t.Line("           the whole pool is full: %s", v.AllFull())
	}
	if m := v.Needed; m != nil {
		t.Line("capacity   add %s", advice.Machines("machine", m.Machines, m.BytesEach, m.Zones))
	}
	return t.String()
}

// worstTable lists the publishers that need attention. It returns "" if there are none.
func worstTable(s screen.Layout, worst []poolpage.Publisher) string {
	var rows [][]any
	for _, p := range worst {
		if p.Standing.State.Need() > 0 {
			var owners []string
			for _, id := range p.Indexers() {
				owners = append(owners, id.String())
			}
			state := strings.ToLower(p.Standing.State.Word())
			rows = append(rows, []any{p.ID, state, strings.Join(owners, ","), humanize.Comma(int64(p.Lag)), s.Cause(p.LastError)})
		}
	}
	if len(rows) == 0 {
		return ""
	}
	return "\n" + s.Table([]string{"publisher", "state", "owners", "ads behind", screen.Below + "last error"}, rows)
}

// addressOf returns a member's URL for display. It returns "" for a lost indexer, which has no address.
func addressOf(url string) string {
	if lost.IsURL(url) {
		return ""
	}
	return url
}

// indexerName returns an indexer's name for tables: host and port on a terminal, and otherwise its peer ID.
func indexerName(s screen.Layout, id peer.ID, admin string) string {
	if s.Width > 0 && addressOf(admin) != "" {
		return text.Host(admin)
	}
	return cmp.Or(id.String(), "(not read yet)")
}

// fullIn formats the forecast time until a disk is full, given in seconds. It returns "" if there is no forecast, or if
// the time exceeds ten years.
func fullIn(seconds *float64) string {
	if seconds == nil || *seconds > 10*365*24*3600 {
		return ""
	}
	return text.Seconds(*seconds)
}

// waitingLine says what the drain of an indexer waits for. It returns "" if there is no such drain.
func waitingLine(m assigner.Member) string {
	var t screen.Text
	if m.Waiting != "" {
		t.Line("waiting    the drain of %s waits for %s", text.Host(m.Admin), m.Waiting)
	}
	return t.String()
}

// progressLines formats the progress of an indexer's drain, and of the copies to it.
func progressLines(m assigner.Member) string {
	var t screen.Text
	if m.Drain.Bytes > 0 {
		t.Line("draining   %s: other indexers have %s", text.Host(m.Admin), m.Drain)
	}
	if m.Incoming.Bytes > 0 {
		t.Line("copying    to %s: %s", text.Host(m.Admin), m.Incoming)
	}
	return t.String()
}

// intentLines formats one line for each change that operators have requested (each intent).
func intentLines(s screen.Layout, p assigner.IntentsPage, now time.Time) string {
	var t screen.Text
	in := p.Intents
	for _, l := range in.Added {
		t.Line("added      %s", l)
	}
	for _, r := range in.Removed {
		t.Line("removed    %s%s", strings.TrimSpace(r.Admin+" "+r.Indexer.String()), originText(r.Wish, now))
	}
	for _, d := range in.Drains {
		paused := ""
		if d.Paused {
			paused = ", paused"
		}
		t.Line("draining   %s%s%s", d.Indexer, paused, originText(d.Wish, now))
	}
	for _, w := range in.Copies {
		t.Line("replicas   %s has %d", w.Publisher, w.Copies)
	}
	for _, w := range in.Pins {
		t.Line("assigned   %s to %s", w.Publisher, strings.Join(text.All(w.Indexers), ", "))
	}
	t.WriteString(admissionLines(p))
	t.WriteString(providerRuleLines(p))
	if in.NoRebalance {
		t.Line("rebalance  off")
	}
	for _, e := range in.Exempt {
		t.Line("exempt     %s is excluded from advice%s", e.Indexer, originText(e.Wish, now))
	}
	for _, w := range in.Proposals {
		confirm := s.Suggest(advice.PoolConfirm.With(w.ID))
		t.Line("waiting    for a second operator: %s%s; confirm with %s", w.Text, originText(w.Wish, now), confirm)
	}
	if t.Len() > 0 && !p.Kept {
		t.Line("The assigner does not save these requests to disk, because it has no --intents file.")
	}
	return t.String()
}

// originText formats the time, operator and reason of a request.
func originText(w assigner.Wish, now time.Time) string {
	var parts []string
	if !w.Since.IsZero() {
		parts = append(parts, ago(w.Since, now))
	}
	if w.By != "" {
		parts = append(parts, "by "+w.By)
	}
	why := ""
	if len(parts) > 0 {
		why = ", " + strings.Join(parts, " ")
	}
	if w.Reason != "" {
		why += ": " + w.Reason
	}
	return why
}

// askEvents returns a command action that prints the assigner's events. If statesOnly is true, the action prints only
// the state changes of indexers.
func askEvents(statesOnly bool, text func(screen.Layout, []assigner.Event) string) func(*cli.Context, *assigner.Client) error {
	return func(c *cli.Context, client *assigner.Client) (err error) {
		q := assigner.EventQuery{States: statesOnly, Since: c.Uint64(flagSince), Limit: c.Int(flagLimit)}
		if q.Limit < 0 {
			return misused("--%s %d: give a number, or 0 for all", flagLimit, q.Limit)
		}
		for about, given := range map[*peer.ID]string{&q.Publisher: c.String(flagPublisher),
			&q.Indexer: cmp.Or(c.Args().First(), c.String(flagIndexerID))} {
			if given != "" {
				if *about, err = poolPeer(c, client, given); err != nil {
					return err
				}
			}
		}
		page, err := client.Events(c.Context, q)
		if err != nil {
			return err
		}
		return show(c, page, func(s screen.Layout) string { return text(s, page.Events) })
	}
}

// eventLines formats events as the pool page does, oldest first. On a terminal, events that differ only in time and
// publisher share one line, which has the time of the last event.
func eventLines(s screen.Layout, events []assigner.Event) string {
	whole := poolpage.Pool{Called: make(map[peer.ID]string)} // full IDs; the layout replaces them with names
	var all []poolpage.Event
	for _, e := range slices.Backward(events) {
		for _, id := range []peer.ID{e.Publisher, e.Indexer, e.From} {
			whole.Called[id] = id.String()
		}
		all = append(all, poolpage.Event{
			Time: e.Time, Kind: e.Kind, Publisher: e.Publisher, Indexer: e.Indexer, From: e.From, Text: e.Text, Error: e.Error,
		})
	}
	lines := whole.Tell(all, len(all))
	if s.Width == 0 { // scripts need one line per event
		lines = nil
		for n := range all {
			lines = append(lines, whole.Tell(all[n:n+1], 1)...)
		}
	}
	var rows [][]any
	for n, l := range slices.Backward(lines) {
		said := l.Text
		if l.Publishers > 1 {
			said = text.Count(l.Publishers, "publisher") + " " + said
		} else if l.Publisher != "" {
			said = l.Publisher.String() + " " + said
		}
		if l.Error != "" {
			said += ", failed: " + l.Error
		}
		if l.Times > max(l.Publishers, 1) {
			said += fmt.Sprintf(", %d times", l.Times)
		}
		row := []any{l.Last.UTC().Format(time.RFC3339), said}
		if s.Width == 0 {
			e := events[len(events)-1-n]
			row = []any{e.Seq, row[0], e.Kind, said}
		}
		rows = append(rows, row)
	}
	return s.Table(nil, rows)
}

// historyTable formats the state changes of indexers as a table, oldest first.
func historyTable(s screen.Layout, states []assigner.Event) string {
	if len(states) == 0 {
		return "the assigner has recorded no states for this indexer\n"
	}
	var rows [][]any
	ended := make(map[string]time.Time) // by admin URL, or by ID without one: when the state being formatted ended
	for _, e := range slices.Backward(states) {
		key := cmp.Or(e.Admin, string(e.Indexer))
		end, over := ended[key]
		if !over {
			end = time.Now()
		}
		lasted := end.Sub(e.Time).Round(time.Second).String()
		if e.State == assigner.StateRemoved {
			lasted = ""
		}
		ended[key] = e.Time
		why := strings.TrimPrefix(strings.TrimPrefix(e.Text, string(e.State)), ": ") // the state has its own column
		rows = append(rows, []any{
			indexerName(s, e.Indexer, e.Admin), addressOf(e.Admin), e.State,
			e.Time.UTC().Format(time.RFC3339), lasted, e.By, s.Cause(strings.Trim(e.Reason+"; "+why, "; ")),
		})
	}
	slices.Reverse(rows)
	return s.Table([]string{"indexer", screen.WideOnly + "admin", "state", "since", "for", screen.Below + "requested by",
		screen.Below + "why"}, rows)
}
