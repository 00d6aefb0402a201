package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/features/metering"
	"github.com/signpost-index/signpost/internal/features/poolpage"
)

// problemText holds the texts for a problem that affects indexers. If one indexer is affected, the text One is appended
// to its name. If several are affected, the format string Many is applied to their number. Monitor.remedyFor adds the commands
// to Remedy.
type problemText struct{ One, Many, Remedy string }

// stateProblems holds the problem texts for the states in which the pool cannot use an indexer.
var stateProblems = map[pool.State]problemText{
	pool.StateDown:     {" is down", "%d indexers are down", "restart it"},
	pool.StateLost:     {" is lost", "%d indexers are lost", "restart it"},
	pool.StateUnknown:  {" has never responded", "%d indexers have never responded", "start it, or correct its line in the pool file"},
	pool.StateCrashing: {" is crashing repeatedly", "%d indexers are crashing repeatedly", "read the end of its log"},
	pool.StateUnwritable: {" cannot write to its disk", "%d indexers cannot write to their disks",
		"delete other files if the disk is full; otherwise repair or replace the disk"},
	// The remedy for this state is empty, because it depends on Seen.Denial.
	pool.StateRefusing:   {" refuses the assigner", "%d indexers refuse the assigner", ""},
	pool.StateStandalone: {" does not accept assignments", "%d indexers do not accept assignments", "restart it with --assigned-only"},
}

var (
	joining = problemText{" has not responded yet", "%d indexers have not responded yet",
		"wait a minute; it may still be starting"}
	frozenByOperator  = problemText{" is frozen and ingests no new content", "%d indexers are frozen and ingest no new content", ""}
	frozenFull        = problemText{" is full and ingests no new content", "%d indexers are full and ingest no new content", ""}
	frozenForFollowed = problemText{" is full, and indexes only publishers that announce directly",
		"%d indexers are full, and index only publishers that announce directly", ""}
	frozenWithRoom = problemText{" is still frozen, although it has room again",
		"%d indexers are still frozen, although they have room again", ""}
)

// unresponsive reports whether a member does not respond to lookups.
func unresponsive(k pool.Seen) bool {
	responding := []pool.State{pool.StateRefusing, pool.StateStandalone, pool.StateUnwritable}
	return stateProblems[k.State].One != "" && !slices.Contains(responding, k.State)
}

// card is the description of a health condition on the pool page.
type card struct {
	problemText
	poolpage.Trouble
	summary string // if set, it replaces the general meaning of the condition
}

// conditions returns the health conditions of the assigner and the indexers. For operators, it includes the conditions
// of the frontends. The second result maps some of the conditions to their descriptions on the page.
func (mon *Monitor) conditions(now time.Time, known []pool.Seen, operator bool) (all []health.Condition, cards map[health.Condition]card) {
	all = slices.DeleteFunc(mon.Board.Report().Conditions, func(c health.Condition) bool { return c.Code == health.PoolNodeSilent })
	room := mon.roomOf(known, all)
	cards = make(map[health.Condition]card)
	for i := range all {
		room.partial.rate(&all[i])
		if all[i].Code == health.UnderReplicated {
			cards[all[i]] = mon.Replicas.card(operator)
		}
	}
	urgent := false
	if operator {
		var reported []health.Condition
		reported, urgent = mon.frontendView(now, known).conditions(known, cards)
		all = append(all, reported...)
	} else {
		all = slices.DeleteFunc(all, func(c health.Condition) bool { return c.Code == health.FrontendDown })
	}
	mon.rateDaemonsOfDownMachines(all)
	mon.networks.keepOnly(known)
	backlogs := mon.progress.observe(known)
	for _, k := range known {
		if k.State == pool.StateRefusing && mon.Setup.Joined() { // the poll's error is about the tokens in a pool file
			k.Denial.Cause = "it does not know the assigner's machine as a member"
			k.Denial.Remedy = "check that it reaches the other machines"
			k.Error = k.Denial.Cause + ": " + k.Denial.Remedy
		}
		if !operator {
			k.TokenFile = "" // keep the path out of suggested commands
		}
		if k.Up {
			for _, c := range mon.relayed(k, known, backlogs[k.ID()]) {
				if c.Code == health.DiskFilling {
					mon.rateFilling(&c, room)
				}
				if c.Code != health.Frozen {
					all = append(all, c)
				}
			}
		}
		if c, texts := conditionOf(k, urgent); c.Code != "" {
			remedy := mon.remedyFor(k, texts.problemText)
			if c.Code == health.Frozen {
				c.Severity, remedy = mon.rateFrozen(k, texts.problemText, room)
			} else if k.HasPinned {
				remedy = advice.Concat("; ", remedy, k.UnpinRemedy())
			}
			c.Remedy, c.Commands = remedy.Unpack()
			c.From, texts.Name, texts.Actions = k.Host(), k.Host(), nodeActions(k, len(known) == 1)
			all, cards[c] = append(all, c), texts
		}
	}
	return all, cards
}

// remedyFor returns the remedy for an unusable member to which conditionOf has given these texts.
func (mon *Monitor) remedyFor(k pool.Seen, texts problemText) advice.Text {
	remove := advice.PoolRemove.With(k.Host())
	switch {
	case texts == joining:
	case k.LostDisk:
		return advice.Textf("wait while other indexers fetch its content; if they cannot, give up the content that only it had with %s",
			advice.PoolAbandon.With(k.Host()))
	case k.State == pool.StateDown:
		return advice.Textf("%s; if it is permanently gone, wait until its publishers have moved, and run %s", texts.Remedy, remove)
	case k.State == pool.StateLost && k.Up: // it keeps crashing, or cannot write, so a restart would not help
		return advice.Textf("fix the cause at the end of its log, or remove it with %s", remove)
	case k.State == pool.StateLost:
		return advice.Textf("%s, or remove it with %s", texts.Remedy, remove)
	case k.State == pool.StateUnknown && mon.Setup.Joined():
		return advice.Textf("start it, and check that its pool port is reachable; if it is permanently gone, run %s", remove)
	}
	return advice.Plain(texts.Remedy)
}

// conditionOf returns the health condition of a member that is unusable or frozen. For any other member, the
// condition's code is empty. A member that may still be starting gets the severity Info, unless the urgent flag is set.
func conditionOf(k pool.Seen, urgent bool) (c health.Condition, texts card) {
	texts.problemText = stateProblems[k.State]
	if texts.One != "" {
		c = health.PoolNodeSilent.Since(cmp.Or(k.Failing, k.ReadAt, k.At))
		c.Detail, texts.Text = k.Trouble(), k.Error
		if k.Publishers() > 0 {
			texts.Moves = k.LostAt
		}
		if k.HasPinned {
			texts.Text, texts.Moves = texts.Text+"; "+pool.PinnedNote+"; any others move at "+pool.Clock(k.LostAt), time.Time{}
		}
		switch {
		case k.State == pool.StateRefusing:
			texts.Text, texts.Remedy = k.Denial.Cause, k.Denial.Remedy
		case k.State == pool.StateStandalone: // the headline already explains this state
			texts.Text = ""
		case k.Joining && !urgent:
			c.Severity, texts.problemText = health.Info, joining
		}
	} else if k.Facts != nil && k.Facts.IsFrozenForFollowed() && k.State != pool.StateResting {
		c = health.Frozen.Since(cmp.Or(k.Facts.Node.FrozenSince, k.Leaving.Since, k.At))
		c.Detail = metering.Explain(k.Facts.Node.FrozenWhy, k.Facts.Node.LargestProviders)
		texts.Text, texts.problemText = c.Detail, frozenFull
		switch {
		case !frozenBySpace(k.Facts):
			texts.problemText = frozenByOperator
		case !isFull(k):
			texts.problemText = frozenWithRoom
		case k.CanStoreOwn():
			texts.problemText = frozenForFollowed
			c.Meaning = "the indexer is full, and indexes only publishers that announce directly"
		}
	}
	return c, texts
}

// Health returns the assigner's health report for the whole pool. The command "signpost health" groups the report's
// conditions into the same problems that the pool page shows.
func (mon *Monitor) Health(now time.Time) health.Report {
	members := mon.Pool.Registry.Members(now)
	all, _ := mon.conditions(now, members, true)
	r := health.ReportOf(all)
	r.Needed = mon.neededMachines(members)
	r.Doubt = mon.Page(false).Doubt()
	r.Survival = mon.Replicas.survival().text
	return r
}

// placesShown limits the number of indexers that the pool page lists for one problem.
const placesShown = 5

// problems returns the pool's problems, most severe first. Two kinds of information are included only for operators:
// the frontends' reports, and details that are otherwise available only on an admin port.
func (mon *Monitor) problems(now time.Time, known []pool.Seen, missing map[string]int, operator bool) (shown []poolpage.Problem) {
	all, cards := mon.conditions(now, known, operator)
	for _, p := range health.Problems(all) {
		if p.Code != health.StandingBy { // the page shows the standby state separately
			shown = append(shown, problemOf(p, cards, missing, operator))
		}
	}
	return shown
}

// problemOf converts a problem to its page representation. It takes the description from cards if there is one.
// Otherwise it uses the text from the daemon that reported the condition, because that daemon may know health codes
// that this release does not.
//
// unfindable maps an indexer's name to the number of publishers that cannot be found because of that indexer.
func problemOf(p health.Problem, cards map[health.Condition]card, unfindable map[string]int, details bool) poolpage.Problem {
	shown := poolpage.Problem{Severity: string(p.Severity), Code: string(p.Code), Remedy: p.Remedy, Commands: p.Commands, Since: p.Since}
	for _, c := range p.At {
		at, ok := cards[c]
		at.Name = c.From
		if ok {
			at.Missing = unfindable[c.From]
		} else if details {
			at.Text = c.Detail
		}
		if c.Code == p.Code && at.Name+at.Text != "" {
			shown.Places = append(shown.Places, at.Trouble)
		}
	}
	shown.Text, shown.Effects = capitalize(p.Meaning), effectsOf(p, cards, details)
	n, texts := len(shown.Places), cards[p.At[0]].problemText
	differs := func(c health.Condition) bool { return c.Code == p.Code && cards[c].One != texts.One }
	switch {
	case !slices.ContainsFunc(p.At, differs):
	case p.Code == health.Frozen: // the indexers are frozen for different reasons
		texts = frozenByOperator
	default:
		texts = problemText{}
	}
	if p.Code == health.UnderReplicated {
		shown.Text = cmp.Or(cards[p.At[0]].summary, shown.Text)
	}
	if n > 1 && texts.Many != "" {
		shown.Text = fmt.Sprintf(texts.Many, n)
	} else if n == 1 && shown.Places[0].Name != "" {
		shown.Text = shown.Places[0].Name + cmp.Or(texts.One, ": "+shown.Text)
	}
	shown.Places, shown.More = shown.Places[:min(n, placesShown)], max(n-placesShown, 0)
	return shown
}

// effectsOf describes the consequences of problem p, with one sentence for each health code that the problem causes. If
// the details flag is set, each sentence includes the detail text of the first condition with that code.
func effectsOf(p health.Problem, cards map[health.Condition]card, details bool) []string {
	var effects []string
	told := map[health.Code]bool{
		p.Code:                true,
		health.BackendDown:    true, // this only repeats the problem from a frontend's point of view
		health.BackendFailing: true,
		health.AssignerSilent: true,
		health.NoSpace:        true, // the problem's description already has the disk figures
	}
	for _, c := range p.At {
		if told[c.Code] {
			continue
		}
		told[c.Code] = true
		effect := capitalize(c.Meaning)
		switch {
		case c.Code == health.UnderReplicated && details:
			effect = c.Detail
		case cards[c].summary != "":
			effect = cards[c].summary
		case details && c.Detail != "":
			effect += " (" + c.Detail + ")"
		}
		effects = append(effects, effect)
	}
	return effects
}

func capitalize(s string) string {
	if s == "" {
		return ""
	}
	first, size := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(first)) + s[size:]
}
