package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/advice"
)

func tasksCommand() *cli.Command {
	change := func(do string) func(*poolChange) (assigner.Done, error) {
		return func(w *poolChange) (assigner.Done, error) {
			indexer := ""
			if len(w.args) == 2 {
				indexer = w.args[1]
			}
			if do == "skip" && strings.TrimSpace(w.why.Reason) == "" {
				return assigner.Done{}, misused("--%s is required: explain why the step is skipped", flagReason)
			}
			return w.client.ChangeTask(w.ctx, w.args[0], do, indexer, w.why)
		}
	}
	cmd := askCommand("tasks", "show upgrades, re-indexes, drains and copies; pause, retry or end them", "",
		"tasks\n  signpost pool tasks pause upgrade-3", showAction((*assigner.Client).Tasks, taskLines))
	cmd.Subcommands = []*cli.Command{
		changeCommand("pause", "pause a task, so that it starts no further steps", "TASK", "tasks pause upgrade-3", change("pause")),
		changeCommand("resume", "resume a paused task", "TASK", "tasks resume upgrade-3", change("resume")),
		changeCommand("retry", "retry the failed step", "TASK [INDEXER]", "tasks retry upgrade-3", change("retry")),
		changeCommand("skip", "continue without an indexer; requires --reason", "TASK [INDEXER]",
			"tasks skip upgrade-3 --reason 'its disk is being replaced'\n\n"+
				"Without INDEXER, it skips the current step.", change("skip")),
		changeCommand("end", "cancel an upgrade or re-index", "TASK", "tasks end upgrade-3", change("end")),
	}
	return cmd
}

// taskLines formats tasks, each followed by its steps.
func taskLines(_ screen.Layout, p assigner.TasksPage) string {
	var out screen.Text
	now := time.Now()
	for _, t := range p.Tasks {
		out.Line("%s  %s%s", t.ID, t.State, originText(t.Wish, now))
		for _, s := range t.Steps {
			out.Line("  %s  %s%s  %s", s.Indexer, s.State, sinceText(s.Since, now), s.Text)
		}
	}
	if len(p.Tasks) == 0 {
		out.Line("no upgrade, re-index, drain or copy is in progress")
	}
	if !p.Kept {
		out.Line("Only the indexers store upgrades and re-indexes: the assigner has no --intents file.")
	}
	return out.String()
}

// taskPollInterval is the interval at which a task's progress is polled.
const taskPollInterval = 500 * time.Millisecond

// follower reports the progress of an assigner's task until the task ends.
type follower struct {
	c              *cli.Context
	client         *assigner.Client
	kind           assigner.TaskKind // also the name of the subcommand that starts the task
	id             string
	out            io.Writer
	printedStates  map[peer.ID]assigner.StepState
	outageReported bool // the user has been told that the assigner is unreachable

	restartCommand []string         // the restart command; empty if restarts are manual or not needed
	ran            map[peer.ID]bool // indexers for which this process ran the command
}

// followTask starts a task for the indexers that the command's arguments name. With --resume, it resumes the latest
// task instead. It then reports the task's progress until the task ends.
func followTask(
	c *cli.Context, client *assigner.Client, kind assigner.TaskKind, words []string, begin func(indexers []string) (assigner.Done, error),
) error {
	f := &follower{c: c, client: client, kind: kind, out: c.App.ErrWriter, printedStates: make(map[peer.ID]assigner.StepState),
		restartCommand: words, ran: make(map[peer.ID]bool)}
	if c.Bool(flagResume) {
		return f.resume(c)
	}
	indexers, err := expandIDs(c.Args().Slice(), poolPeers(c.Context, client))
	if err != nil {
		return err
	}
	done, err := begin(indexers)
	switch {
	case err != nil:
		return err
	case c.Bool(flagDetach):
		return printDone(c, done)
	case done.Proposal != "":
		done.Note = strings.TrimPrefix(done.Note+"; once it is confirmed, run this command again with --"+flagResume, "; ")
		return printDone(c, done)
	}
	f.say("%s", suggest(c, done.Commands.In(done.Text)))
	if _, err := f.fetchTask(c.Context); err != nil {
		return err
	}
	return f.follow(c.Context)
}

// say prints a progress message.
func (f *follower) say(format string, args ...any) {
	fmt.Fprintln(f.out, layoutFor(f.c, f.out).Lines(api.PlainText(fmt.Sprintf(format, args...), 0)))
}

// fetchTask fetches the current state of the task. On the first call, it selects the most recently started task of the
// kind f.kind.
func (f *follower) fetchTask(ctx context.Context) (found assigner.Task, err error) {
	page, err := f.client.Tasks(ctx)
	if err != nil {
		return found, err
	}
	for _, t := range page.Tasks {
		if t.Kind == f.kind && (f.id == "" || t.ID == f.id) {
			found = t
		}
	}
	if found.ID == "" {
		return found, fmt.Errorf("%w: there is no %s", admin.ErrNotFound, f.kind)
	}
	f.id = found.ID
	return found, nil
}

// resume resumes the latest task if the task is paused, or retries it if it has failed. It then reports the task's
// progress until the task ends.
func (f *follower) resume(c *cli.Context) error {
	if c.Args().Present() {
		return misused("--%s takes no indexers: the task continues with its original list of indexers", flagResume)
	}
	ctx, why := c.Context, requestOrigin(c)
	t, err := f.fetchTask(ctx)
	if err != nil {
		return err
	}
	switch t.State {
	case assigner.TaskDone, assigner.TaskEnded:
		return fmt.Errorf("%w: %s is %s; start a new one", admin.ErrRefused, t.ID, t.State)
	case assigner.TaskPaused:
		_, err = f.client.ChangeTask(ctx, t.ID, "resume", "", why)
	case assigner.TaskFailed:
		_, err = f.client.ChangeTask(ctx, t.ID, "retry", "", why)
	}
	if err != nil {
		return err
	}
	return f.follow(ctx)
}

// follow polls the task until it ends.
func (f *follower) follow(ctx context.Context) error {
	err := pollUntil(ctx, taskPollInterval, func() (bool, error) {
		t, err := f.fetchTask(ctx)
		if errors.Is(err, admin.ErrUnavailable) && ctx.Err() == nil { // the assigner may be restarting
			if !f.outageReported {
				f.say("the assigner is not responding; retrying: %v", err)
			}
			f.outageReported = true
			return false, nil
		}
		if err != nil {
			return false, err
		}
		f.outageReported = false
		return f.handleUpdate(ctx, t)
	})
	if errors.Is(err, context.Canceled) {
		return advice.Errorf("%s continues at the assigner as far as it can without this command; run %s to reattach",
			f.id, f.resumeCommand())
	}
	return err
}

// resumeCommand returns the command that continues the task.
func (f *follower) resumeCommand() advice.Text {
	switch {
	case f.kind == assigner.TaskReindex:
		return advice.PoolReindexResume.With()
	case len(f.restartCommand) > 0:
		return advice.PoolUpgradeExec.With(strings.Join(f.restartCommand, " "))
	}
	return advice.PoolUpgradeResume.With()
}

// handleUpdate prints the task's steps whose state has changed, and runs the restart command if an indexer is ready to
// restart. It returns true if the task has ended or failed.
func (f *follower) handleUpdate(ctx context.Context, t assigner.Task) (over bool, err error) {
	for _, s := range t.Steps {
		if f.printedStates[s.Indexer] != s.State && s.State != assigner.StepPending {
			f.say("%s  %s  %s", s.Indexer, s.State, s.Text)
		}
		f.printedStates[s.Indexer] = s.State
	}
	switch t.State {
	case assigner.TaskDone:
		f.say("%s is done", t.ID)
		if f.c.Bool(flagJSON) {
			err = show(f.c, t, nil)
		}
		return true, err
	case assigner.TaskEnded:
		return true, fmt.Errorf("%s was ended", t.ID)
	case assigner.TaskFailed:
		for _, s := range t.Steps {
			if s.State == assigner.StepFailed {
				return true, f.stepError(t, s)
			}
		}
	}
	f.command(ctx, t)
	return false, nil
}

// stepError describes a failed step, and the ways to continue.
func (f *follower) stepError(t assigner.Task, s assigner.TaskStep) error {
	remedy := advice.Textf("%s retries the step, and %s skips that indexer", f.resumeCommand(), advice.TaskSkip.With(t.ID))
	if s.PassedOver > 0 {
		force := advice.AtIndexer(advice.StoreForceWhole.With(), s.Admin, "")
		remedy = advice.Textf("%s; to mark its index as complete anyway, run %s", remedy, force)
	}
	return advice.Errorf("%s has stopped at indexer %s: %s; %s", t.ID, s.Indexer, api.PlainText(s.Text, 0), remedy)
}

const flagThenMarkWhole = "then-mark-whole"

func reindexCommand() *cli.Command {
	return askCommand("reindex", "make indexers reprocess all advertisements, to restore lost postings", "[INDEXER...]",
		"reindex --then-mark-whole --reason 'the disk is replaced'\n"+
			"  signpost pool reindex --resume\n\n"+
			"Without INDEXER, it re-indexes all indexers that have lost postings, one at a time. The\n"+
			"assigner saves the progress: if this command exits early, the re-index continues, and --resume\n"+
			"follows it again. doc/manual/recovery.md says when you need it.",
		runPoolReindex,
		boolFlag(flagThenMarkWhole, "run signpost store mark-whole for each indexer that finishes"),
		boolFlag(flagDetach, "do not wait for completion; signpost pool tasks shows the progress"),
		boolFlag(flagResume, "wait for the re-index that is in progress, and retry its failed step"),
		durationFlag(flagBackWithin, assigner.DefaultBackWithin,
			"`TIME` for which an indexer may be unresponsive before the re-index stops"),
		reasonFlag())
}

func runPoolReindex(c *cli.Context, client *assigner.Client) error {
	if c.Bool(flagResume) && c.Bool(flagDetach) {
		return misused("%w", advice.Errorf("--%s always waits for the task; to continue without waiting, use %s or %s",
			flagResume, advice.TaskResume.With(), advice.TaskRetry.With()))
	}
	set := assigner.ReindexSettings{BackWithin: c.Duration(flagBackWithin), MarkWhole: c.Bool(flagThenMarkWhole)}
	return followTask(c, client, assigner.TaskReindex, nil, func(indexers []string) (assigner.Done, error) {
		return client.Reindex(c.Context, set, indexers, requestOrigin(c))
	})
}

const (
	flagExec       = "exec"
	flagResume     = "resume"
	flagMaxDown    = "max-down"
	flagMinCopies  = "min-copies"
	flagDownFor    = "down-for"
	flagBackWithin = "back-within"

	// commandTail is how many trailing bytes of a failed command's output are included in its error.
	commandTail = 200
)

func upgradeCommand() *cli.Command {
	return askCommand("upgrade", "restart indexers one at a time, without failing lookups", "[INDEXER...]",
		"upgrade --exec 'ssh {host} systemctl restart signpost-indexer'\n"+
			"  signpost pool upgrade --exec 'ssh {host} systemctl restart signpost-indexer' --resume\n\n"+
			"Without INDEXER, it restarts all indexers. doc/manual/upgrade.md describes the steps.\n\n"+
			"This machine runs CMD for each indexer, split at spaces and without a shell. In CMD, {id},\n"+
			"{host}, {find}, {ingest} and {admin} are the indexer's ID, host and URLs, and {task} is the\n"+
			"upgrade's ID. CMD also gets them as environment variables: UPGRADE_ID, UPGRADE_HOST and so on.\n"+
			"Without --exec, restart each indexer yourself when signpost pool tasks shows it as ready.\n\n"+
			"The assigner saves the progress: if this command exits early, continue with --resume.",
		runUpgrade,
		stringFlag(flagExec, "", "`CMD` that restarts one indexer"),
		boolFlag(flagResume, "continue the upgrade that is in progress, and retry its failed step"),
		stringFlag(flagMaxDown, assigner.DefaultMaxDown, "at most `N` indexers out of service at a time, or a percentage such as 25%; "+
			"includes indexers that are down for other reasons"),
		&cli.IntFlag{Name: flagMinCopies, Value: assigner.DefaultMinCopies, EnvVars: settings.Env(flagMinCopies),
			Usage: "restart an indexer only if other indexers have `N` complete replicas of its content; with 0, " +
				"lookups may fail during the restart"},
		durationFlag(flagDownFor, assigner.DefaultDownFor, "additional `TIME` for an indexer to catch up after its restart"),
		durationFlag(flagBackWithin, assigner.DefaultBackWithin,
			"`TIME` within which an indexer must respond after its restart; it then has the same time to catch up"),
		reasonFlag())
}

func runUpgrade(c *cli.Context, client *assigner.Client) error {
	words := strings.Fields(c.String(flagExec))
	if c.IsSet(flagExec) && len(words) == 0 {
		return misused("--%s: give a command", flagExec)
	}
	set := assigner.UpgradeSettings{MaxDown: c.String(flagMaxDown), MinCopies: c.Int(flagMinCopies), DownFor: c.Duration(flagDownFor),
		BackWithin: c.Duration(flagBackWithin), Exec: len(words) > 0}
	return followTask(c, client, assigner.TaskUpgrade, words, func(indexers []string) (assigner.Done, error) {
		return client.Upgrade(c.Context, set, indexers, requestOrigin(c))
	})
}

// command runs the restart command for one indexer that is ready to restart. If the command fails, it tells the
// assigner.
func (f *follower) command(ctx context.Context, t assigner.Task) {
	n := slices.IndexFunc(t.Steps, func(s assigner.TaskStep) bool { return s.State == assigner.StepReady && !f.ran[s.Indexer] })
	if len(f.restartCommand) == 0 || t.State != assigner.TaskRunning || n < 0 {
		return
	}
	s := t.Steps[n]
	f.ran[s.Indexer] = true
	if failed := f.run(ctx, t, s); failed != nil { // the command failed or was interrupted
		err := f.client.Command(context.WithoutCancel(ctx), t.ID, s.Indexer.String(), assigner.CommandFailed, failed.Error())
		// If the assigner could not be told of the failure, run the command again later.
		f.ran[s.Indexer] = !errors.Is(err, admin.ErrUnavailable)
	}
}

// run runs the restart command, with the task's BackWithin as its timeout.
func (f *follower) run(ctx context.Context, t assigner.Task, s assigner.TaskStep) error {
	ctx, cancel := context.WithTimeout(ctx, t.Settings.BackWithin)
	defer cancel()
	at, err := url.Parse(s.Admin)
	if err != nil {
		return err
	}
	about := [][2]string{{"id", s.Indexer.String()}, {"host", at.Hostname()}, {"find", s.Find},
		{"ingest", s.Ingest}, {"admin", s.Admin}, {"task", t.ID}}
	var places []string
	env := os.Environ()
	for _, a := range about {
		places = append(places, "{"+a[0]+"}", a[1])
		env = append(env, "UPGRADE_"+strings.ToUpper(a[0])+"="+a[1])
	}
	fill := strings.NewReplacer(places...)
	words := make([]string, 0, len(f.restartCommand))
	for _, w := range f.restartCommand {
		words = append(words, fill.Replace(w))
	}
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Env = env
	cmd.WaitDelay = time.Second // a process that the command left running may hold the output open
	var said bytes.Buffer
	both := io.MultiWriter(f.out, &said) // with one writer for both streams, exec serializes the writes
	cmd.Stdout, cmd.Stderr = both, both
	err = cmd.Run()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("%w, and was terminated: %w", err, ctx.Err())
	}
	return fmt.Errorf("%s: %w: %s", words[0], err, said.Bytes()[max(0, said.Len()-commandTail):])
}
