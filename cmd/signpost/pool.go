package main

import (
	"context"
	"fmt"
	"os/user"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/text"
)

const (
	flagDryRun = "dry-run"

	flagOverride   = "override"
	flagAcceptLoss = "accept-loss"

	defaultEventLimit = 50
)

func poolCommand() *cli.Command {
	return &cli.Command{
		Name:  "pool",
		Usage: "inspect and manage a pool through its assigner",
		Description: forPool + "list\n" +
			"  signpost pool plan --admin http://ASSIGNER:3004\n\n" +
			"The assigner records requests and carries them out; doc/manual/pool.md explains them. INDEXER\n" +
			"is an admin URL, or a name or peer ID as shown in tables.",
		Subcommands: []*cli.Command{
			askCommand("list", "show the pool's status: its indexers, publishers that need attention, and operators' requests", "",
				"list\n\ndoc/reference/health.md explains the states of indexers.", runPoolList),
			askCommand("events",
				"show operators' requests and the assigner's actions", "", "events --publisher 12D3KooW...", askEvents(false, eventLines),
				&cli.Uint64Flag{Name: flagSince, EnvVars: settings.Env(flagSince), Usage: "only events after number `N`"},
				stringFlag(flagPublisher, "", "only events about the publisher with this `PEERID`"),
				stringFlag(flagIndexerID, "", "only events about the indexer with this `PEERID`"),
				&cli.IntFlag{Name: flagLimit, Value: defaultEventLimit, EnvVars: settings.Env(flagLimit), Usage: "only the newest `N` " +
					"events; 0 for all that the assigner retains"}),
			askCommand("history", "show the state changes of indexers, with their time, reason and operator", "[INDEXER]",
				"history 12D3KooW...\n\n"+
					"Without INDEXER, it shows all indexers, including those that have left the pool.", askEvents(true, historyTable),
				&cli.IntFlag{Name: flagLimit, Value: defaultEventLimit, EnvVars: settings.Env(flagLimit), Usage: "only the newest `N` " +
					"states; 0 for all that the assigner retains"}),
			askCommand("plan", "show what the assigner would do now, and why", "", "plan", showAction((*assigner.Client).Plan, planText)),
			askCommand("explain",
				"explain where a publisher is assigned and why, and what the publisher is waiting for",
				"PUBLISHER", "explain 12D3KooW...", runPoolExplain),
			changeCommand("add", "add an indexer, or all addresses of a DNS name", "LINE",
				"add find=http://INDEXER:3000 ingest=http://INDEXER:3001 admin=http://INDEXER:3002\n\n"+
					"LINE has the syntax of a line in the pool file; doc/reference/assigner.md lists its fields.", wishAdd),
			changeCommand("remove", "remove an indexer from the pool", "INDEXER",
				"remove 12D3KooW... --dry-run\n\n"+
					"Drain the indexer first: the assigner refuses if publishers would have too few replicas. To\n"+
					"remove a DNS name that signpost pool add has added, give that name.",
				func(w *poolChange) (assigner.Done, error) {
					if w.Bool(flagAcceptLoss) {
						return w.client.RemoveAcceptingLoss(w.ctx, w.args[0], w.Bool(flagDryRun), w.why)
					}
					return w.client.Remove(w.ctx, w.args[0], w.Bool(flagDryRun), w.why)
				},
				boolFlag(flagDryRun, "only report whether the assigner would remove the indexer"),
				// This flag has no environment variable, because each loss must be accepted explicitly.
				&cli.BoolFlag{Name: flagAcceptLoss, Usage: "remove a lost indexer, and give up the content that only it had"}),
			changeCommand("drain", "move an indexer's publishers and content to other indexers", "INDEXER",
				"drain 12D3KooW... --reason 'disk is dying'\n\n"+
					"The drain is complete when signpost pool list shows that the indexer owns and holds nothing.",
				withFirstArg((*assigner.Client).Drain)),
			changeCommand("undrain",
				"cancel a drain; publishers that have already moved do not move back",
				"INDEXER", "undrain 12D3KooW...", withFirstArg((*assigner.Client).Undrain)),
			pageCommand(),
			newTokenCommand(),
			rotateTokenCommand(),
			poolSnapshotCommand(),
			upgradeCommand(),
			reindexCommand(),
			tasksCommand(),
			changeCommand("freeze", "stop an indexer from ingesting new content", "INDEXER",
				"freeze 12D3KooW...\n\nThis does the same as signpost freeze at that indexer.", withFirstArg((*assigner.Client).Freeze)),
			changeCommand("unfreeze", "let a frozen indexer ingest new content again", "INDEXER",
				"unfreeze 12D3KooW...\n\nThis does the same as signpost unfreeze at that indexer.",
				withFirstArg((*assigner.Client).Unfreeze)),
			changeCommand("assign", "pin a publisher to the given indexers, or unpin it", "PUBLISHER [INDEXER...]",
				"assign 12D3KooWpublisher... 12D3KooWindexer...\n\n"+
					"The publisher is then assigned to no other indexer. Without INDEXER, the publisher is unpinned\n"+
					"and the assigner chooses its indexers.", withPublisher(func(w *poolChange, id peer.ID) (assigner.Done, error) {
					return w.client.Pin(w.ctx, id, w.args[1:], w.why)
				})),
			changeCommand("move", "move a publisher from one indexer to another, and pin it there", "PUBLISHER FROM TO",
				"move 12D3KooWpublisher... 12D3KooWfrom... 12D3KooWto...",
				withPublisher(func(w *poolChange, id peer.ID) (assigner.Done, error) {
					return w.client.Move(w.ctx, id, w.args[1], w.args[2], w.why)
				})),
			changeCommand("replication", "set a publisher's number of replicas", "PUBLISHER COPIES",
				"replication 12D3KooW... 3\n\n"+
					"COPIES is the number of replicas; 0 selects the assigner's --replication.", withPublisher(wishReplication)),
			changeCommand("name", "set a publisher's display name for pages and lists", "PUBLISHER [NAME...]",
				"name 12D3KooW... 'Example Storage'\n\n"+
					"Without NAME, the publisher's name is cleared.", withPublisher(func(w *poolChange, id peer.ID) (assigner.Done, error) {
					return w.client.SetName(w.ctx, id, strings.Join(w.args[1:], " "), w.why)
				})),
			changeCommand("allow", "ingest from a denied publisher again, or from all publishers", "PUBLISHER|all", "allow 12D3KooW...\n\n"+
				"\"all\" also cancels earlier requests to deny individual publishers.", wishAllowed(true)),
			changeCommand("deny", "stop ingesting from a publisher, or from all publishers", "PUBLISHER|all",
				"deny 12D3KooW...\n\n"+
					"Indexed content is kept. \"all\" also cancels earlier requests to allow individual publishers.", wishAllowed(false)),
			changeCommand("clean", "wait until the pool has deleted its surplus replicas", "",
				"clean --dry-run\n\n"+
					"The pool deletes surplus replicas automatically. This command lists those that are due, and\n"+
					"waits for them. It fails if they make no progress for two minutes.", wishClean,
				boolFlag(flagDryRun, "only report what the pool will delete")),
			changeCommand("discard", "delete a replica that you distrust, so that the pool copies it again", "PUBLISHER INDEXER",
				"discard 12D3KooWpublisher... 12D3KooWindexer... --dry-run\n\n"+
					"No content is lost: the assigner refuses unless other indexers have all of it.",
				withPublisher(func(w *poolChange, id peer.ID) (assigner.Done, error) {
					return w.client.Discard(w.ctx, id, w.args[1], w.Bool(flagDryRun), w.why)
				}),
				boolFlag(flagDryRun, "only report whether the assigner would discard the replica")),
			changeCommand("rebalance", "turn automatic load balancing on or off", "on|off", "rebalance off", wishRebalance),
			adviceCommand(),
			changeCommand("confirm", "approve a request that another operator made", "REQUEST",
				"confirm k3jf7a\n\n"+
					"If the assigner runs with --second-approval, drains, removals, upgrades and policy changes wait\n"+
					"for this approval. signpost pool list shows them. In an emergency, --override bypasses the\n"+
					"second operator; it requires --reason.", wishConfirm,
				boolFlag(flagOverride, "proceed without a second operator's approval")),
			changeCommand("withdraw",
				"withdraw a request that is waiting for a second operator",
				"REQUEST", "withdraw k3jf7a", withFirstArg((*assigner.Client).Withdraw)),
		},
	}
}

func reasonFlag() cli.Flag {
	return stringFlag(flagReason, "", "`TEXT` that gives the reason, shown by signpost pool events")
}

// poolChange holds the arguments and the client of a signpost pool command that requests a change from the assigner.
type poolChange struct {
	*cli.Context
	ctx    context.Context
	client *assigner.Client
	why    assigner.Wish
	args   []string
}

// askCommand returns a command that calls the assigner's admin API. The command's help text is forPool followed by the
// given example.
func askCommand(name, usage, args, example string, ask func(*cli.Context, *assigner.Client) error, flags ...cli.Flag) *cli.Command {
	flags = append([]cli.Flag{stringFlag(flagAdmin, defaultAssignerAdmin, "admin `URL` of the assigner"), tokenFlag(), wideFlag()},
		flags...)
	return &cli.Command{Name: name, Usage: usage, ArgsUsage: args, Description: forPool + example, Flags: flags, Action: askAssigner(ask)}
}

// changeCommand returns a command that asks the assigner for a change and prints the result.
func changeCommand(name, usage, args, example string, do func(*poolChange) (assigner.Done, error), flags ...cli.Flag) *cli.Command {
	return askCommand(name, usage, args, example, func(c *cli.Context, client *assigner.Client) error {
		args, err := expandIDs(c.Args().Slice(), poolPeers(c.Context, client))
		if err != nil {
			return err
		}
		done, err := do(&poolChange{Context: c, ctx: c.Context, client: client, args: args, why: requestOrigin(c)})
		if err != nil {
			return err
		}
		return printDone(c, done)
	}, append(flags, reasonFlag())...)
}

// requestOrigin returns the current user's name and --reason, which the assigner records with a request.
func requestOrigin(c *cli.Context) assigner.Wish {
	why := assigner.Wish{Reason: c.String(flagReason)}
	if u, err := user.Current(); err == nil {
		why.By = u.Username
	}
	return why
}

// withFirstArg returns a command action that calls the given client method with the command's first argument, which
// names an indexer or a request.
func withFirstArg(
	call func(*assigner.Client, context.Context, string, assigner.Wish) (assigner.Done, error),
) func(*poolChange) (assigner.Done, error) {
	return func(w *poolChange) (assigner.Done, error) { return call(w.client, w.ctx, w.args[0], w.why) }
}

// withPublisher returns a command action that resolves the command's first argument to a publisher's peer ID, and
// passes that ID to the callback.
func withPublisher(do func(*poolChange, peer.ID) (assigner.Done, error)) func(*poolChange) (assigner.Done, error) {
	return func(w *poolChange) (assigner.Done, error) {
		id, err := poolPeer(w.Context, w.client, w.args[0])
		if err != nil {
			return assigner.Done{}, err
		}
		return do(w, id)
	}
}

func wishAdd(w *poolChange) (assigner.Done, error) {
	l, err := admin.ParsePoolLine(strings.Join(w.args, " "))
	if err != nil {
		return assigner.Done{}, misused("%w", err)
	}
	return w.client.Add(w.ctx, l, w.why)
}

func wishReplication(w *poolChange, id peer.ID) (assigner.Done, error) {
	n, err := strconv.Atoi(w.args[1])
	if err != nil || n < 0 {
		return assigner.Done{}, misused("%q: give a number of replicas, or 0 for the pool's default", w.args[1])
	}
	return w.client.SetReplication(w.ctx, id, n, w.why)
}

func wishAllowed(allowed bool) func(*poolChange) (assigner.Done, error) {
	set := func(w *poolChange, id peer.ID) (assigner.Done, error) {
		return w.client.SetAllowed(w.ctx, id, allowed, w.why)
	}
	return func(w *poolChange) (assigner.Done, error) {
		if w.args[0] == "all" {
			return set(w, "")
		}
		return withPublisher(set)(w)
	}
}

func wishConfirm(w *poolChange) (assigner.Done, error) {
	if w.Bool(flagOverride) && strings.TrimSpace(w.why.Reason) == "" {
		return assigner.Done{}, misused("--%s is required: explain why there is no second operator", flagReason)
	}
	return w.client.Confirm(w.ctx, w.args[0], w.Bool(flagOverride), w.why)
}

func wishRebalance(w *poolChange) (assigner.Done, error) {
	if w.args[0] != "on" && w.args[0] != "off" {
		return assigner.Done{}, misused("%q: give on or off", w.args[0])
	}
	return w.client.SetRebalance(w.ctx, w.args[0] == "on", w.why)
}

func planText(_ screen.Layout, p assigner.PlanPage) string {
	var t screen.Text
	if p.Unread > 0 {
		t.Line("new publishers are waiting: the assigner has not yet polled %s", text.Count(p.Unread, "indexer"))
	}
	if p.Unplaced > 0 {
		t.Line("the ads of %s are not being ingested, because no indexer can accept them", text.Count(p.Unplaced, "publisher"))
	}
	for _, s := range p.Underway {
		t.Line("in progress: %s", stepText(s))
	}
	for _, s := range p.Steps {
		t.Line("%s", stepText(s))
	}
	for _, transfer := range p.Transfers {
		if transfer.Kind == admin.TransferCopy {
			t.Line("copy %s from %s to %s", transfer, transfer.From, transfer.Indexer)
		} else {
			t.Line("drop %s at %s", transfer, transfer.Indexer)
		}
	}
	for _, waiting := range p.Waiting {
		t.Line("%s", waiting)
	}
	if len(p.Steps)+len(p.Underway)+len(p.Transfers)+len(p.Waiting) == 0 {
		t.Line("nothing to do")
	}
	return t.String()
}

// stepText formats a step of the assigner's plan, with its reason, as one line.
func stepText(s assigner.PlannedStep) string {
	from := ""
	if s.From != "" {
		from = " from " + s.From.String()
	}
	return fmt.Sprintf("%s %s%s to %s: %s", s.Kind, s.Publisher, from, s.Indexer, text.StepReason(s.Why))
}

func runPoolExplain(c *cli.Context, client *assigner.Client) error {
	id, err := poolPeer(c, client, c.Args().First())
	if err != nil {
		return err
	}
	x, err := client.Explain(c.Context, id)
	if err != nil {
		return err
	}
	return show(c, x, func(s screen.Layout) string { return explainText(s, x, time.Now()) })
}

func explainText(s screen.Layout, x assigner.Explanation, now time.Time) string {
	var t screen.Text
	whole := fmt.Sprintf("complete replicas of its chain: %d", x.Whole)
	t.Line("%s: %s", strings.ToLower(x.Standing.State.Word()), x.Standing.Sentence())
	if x.Whole < 0 {
		whole = "number of replicas unknown, because an indexer does not report what it stores"
	}
	t.Line("publisher %s: %s requested; %s", x.Publisher, text.Count(x.Wished, "owner"), whole)
	if len(x.Bound) > 0 {
		t.Line("pinned to %s", strings.Join(text.All(x.Bound), ", "))
	}
	for _, p := range x.Places {
		t.Line("%s %s, which is %s%s", p.Role, p.Indexer, p.State, sinceText(p.Since, now))
		if p.Continued != "" {
			t.Line("  continues from %s", p.Continued)
		}
		if p.Plain {
			t.Line("  does not report what it stores, because it has no roles API")
		} else {
			t.Line(
				"  %s done, %s waiting, %s multihashes per second",
				text.Count(int(p.Height), "ad"), humanize.Comma(int64(p.Pending)), text.Rate(p.Load))
		}
		if p.Reads {
			t.Line("  reads the chain for all replicas")
		}
		if p.LastError != "" {
			t.Line("  last error: %s", text.Cause(p.LastError))
		}
	}
	for _, r := range x.Refused {
		t.Line("not retried at %s for another %s: %s", r.Indexer, r.Until.Sub(now).Round(time.Second), r.Why)
	}
	for _, s := range x.Underway {
		t.Line("in progress: %s", stepText(s))
	}
	for _, s := range x.Steps {
		t.Line("next: %s", stepText(s))
	}
	if x.Waiting != "" {
		t.Line("waiting: %s", x.Waiting)
	}
	if len(x.Events) > 0 {
		t.Line("events:")
		t.WriteString(eventLines(s, x.Events))
	}
	return t.String()
}

func sinceText(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	return ", since " + ago(t, now)
}

func adviceCommand() *cli.Command {
	exempt := func(exempt bool) func(*poolChange) (assigner.Done, error) {
		return func(w *poolChange) (assigner.Done, error) {
			return w.client.SetExempt(w.ctx, w.args[0], exempt, w.why)
		}
	}
	cmd := askCommand("advice", "show which indexer the pool could spare, and what draining it would cost", "",
		"advice\n\n"+
			"The assigner never drains an indexer automatically. doc/reference/assigner.md lists the\n"+
			"criteria.", showAction((*assigner.Client).Advice, adviceText))
	cmd.Subcommands = []*cli.Command{
		changeCommand("exempt",
			"never suggest removing an indexer", "INDEXER", "advice exempt 12D3KooW... --reason 'it is new'", exempt(true)),
		changeCommand("include", "cancel an exemption", "INDEXER", "advice include 12D3KooW...", exempt(false)),
	}
	return cmd
}

func adviceText(_ screen.Layout, a assigner.Advice) string {
	var t screen.Text
	if a.Indexer == "" {
		t.Line("The assigner advises keeping all indexers: %s.", a.Why)
		return t.String()
	}
	t.Line("The pool could do without indexer %s at %s.", a.Indexer, a.Admin)
	t.Line("A drain would move %s that it owns, and the older content of %s more.",
		text.Count(a.Owned, "publisher"), humanize.Comma(int64(a.Held)))
	if a.Fetched > 0 {
		t.Line(
			"Other indexers would copy the content of %s, at most %s.",
			text.Count(a.Fetched, "publisher"), humanize.IBytes(uint64(max(a.Bytes, 0))))
	} else {
		t.Line("Other indexers already have all of its content.")
	}
	if a.FullDays > 0 {
		t.Line("The remaining disks would then be full in %.0f days.", a.FullDays)
	} else {
		t.Line("The disk usage of the remaining indexers is not growing.")
	}
	return t.String()
}
