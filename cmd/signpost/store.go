package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/secretfile"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/snapshot"
)

const (
	flagDetach = "detach"
	flagForce  = "force"
	// jobPoll is the interval at which a running job is polled.
	jobPoll = 500 * time.Millisecond
)

var errDamaged = errors.New("the store is damaged")

func storeCommand() *cli.Command {
	detach := boolFlag(flagDetach, "do not wait for completion; signpost store status shows the progress")
	return &cli.Command{
		Name:  "store",
		Usage: "maintain an indexer's store: size, compaction, checks, repair",
		Description: forIndexer + "store status\n\n" +
			"doc/manual/recovery.md says how to repair a store and how to free disk space.",
		Subcommands: []*cli.Command{
			nodeCommand("status", "show the store's size, its garbage and its last job", "",
				"store status", askIndexer(showing((*admin.Client).Store, storeText)), wideFlag()),
			nodeCommand("compact", "reclaim the disk space of removed content now", "",
				"store compact\n\n"+
					"The indexer reclaims it automatically once a fifth of the index is garbage.", storeJob(admin.JobCompact), detach),
			nodeCommand("check", "read the entire store and list any damage", "",
				"store check\n\n"+
					"The exit code is 1 if anything is damaged. doc/manual/recovery.md says what to do then.",
				storeJob(admin.JobCheck), detach),
			nodeCommand("repair", "remove the damaged parts of the index", "",
				"store repair\n\n"+
					"Afterwards, restore the lost postings: doc/manual/recovery.md has the steps.", storeJob(admin.JobRepair), detach),
			nodeCommand("reindex", "reprocess all advertisements, to restore lost postings", "",
				"store reindex\n\n"+
					"In a pool, use signpost pool reindex, which waits for the work to finish. Otherwise, run\n"+
					"signpost store mark-whole when signpost status shows no lag.", tellIndexer(runReindex)),
			nodeCommand("mark-whole", "declare the index complete again after a re-index", "",
				"store mark-whole\n\n"+
					"As long as postings may be missing, some lookups that find nothing return an error. After this\n"+
					"command, they report a normal miss again. Run it when no publisher is lagging.",
				tellIndexer(func(c *cli.Context, client *admin.Client) (string, error) {
					return "the index is marked as complete again", client.MarkWhole(c.Context, c.Bool(flagForce))
				}), boolFlag(flagForce, "proceed even if publishers are still syncing")),
			nodeCommand("remove-provider", "remove a provider and all its content", "PEERID",
				"store remove-provider 12D3KooW...\n\n"+
					"The indexer still ingests what the provider publishes later. To prevent that, block the\n"+
					"provider first: signpost policy block.", tellIndexer(runRemoveProvider)),
		},
	}
}

// storeText formats the size of a store and the state of its last job.
func storeText(layout screen.Layout, s admin.StoreStatus) string {
	rows := [][]any{
		{"postings", humanize.Comma(int64(s.Postings)), "multihashes added and not removed"},
		{"multihashes", humanize.Comma(int64(s.Multihashes)), fmt.Sprintf("distinct, estimated to %.1f %%", 100*s.MultihashesError)},
		{"records", humanize.Comma(int64(s.Records)), "of a provider and context ID"},
		{"garbage", humanize.Comma(int64(s.Garbage)), garbageNote(s)},
		{"on disk", bytesText(s.Bytes.Total), perPosting(s)},
		{"  postings", bytesText(s.Bytes.Postings), ""},
		{"  rows", bytesText(s.Bytes.Rows), ""},
		{"    records", bytesText(s.Bytes.Records), "estimated"},
		{"    ledger", bytesText(s.Bytes.Ledger), "estimated"},
		{"  log", bytesText(s.Bytes.Log), ""},
		{"obsolete", bytesText(s.Bytes.Obsolete), "included above; will be deleted shortly"},
	}
	out := layout.Table(nil, rows)
	if s.LostShare > 0 {
		out += fmt.Sprintf("postings of %.4f %% of all multihashes were lost to damage: lookups of those fail if they find nothing;\n"+
			"signpost store reindex restores them\n", 100*s.LostShare)
	}
	if s.Job != nil {
		out += jobText(s.Job) + "\n"
	}
	return out
}

func garbageNote(s admin.StoreStatus) string {
	note := "of removed records, space not yet reclaimed"
	if all := s.Garbage + s.Postings; all > 0 {
		note = fmt.Sprintf("%.1f %% of the index; ", 100*float64(s.Garbage)/float64(all)) + note
	}
	if s.RemovedProviders > 0 {
		note += fmt.Sprintf("; %d removed providers not yet purged", s.RemovedProviders)
	}
	return note
}

func perPosting(s admin.StoreStatus) string {
	if s.Postings == 0 {
		return ""
	}
	return fmt.Sprintf("%.1f bytes per posting", float64(s.Bytes.Total)/float64(s.Postings))
}

func jobText(j *admin.StoreJob) string {
	switch {
	case j.Running():
		return fmt.Sprintf("%s started %s", j.Kind, ago(j.Started, time.Now()))
	case j.Error != "":
		return fmt.Sprintf("%s failed after %s: %s", j.Kind, j.Ended.Sub(j.Started).Round(time.Millisecond),
			api.PlainText(text.Cause(j.Error), 0))
	}
	done := fmt.Sprintf("%s done in %s", j.Kind, j.Ended.Sub(j.Started).Round(time.Millisecond))
	if j.Kind != admin.JobCompact {
		done += fmt.Sprintf(", %d damages", j.Damages)
	}
	return done
}

func storeJob(kind admin.JobKind) cli.ActionFunc {
	return askIndexer(func(c *cli.Context, client *admin.Client) error {
		if err := client.StartJob(c.Context, kind); err != nil {
			return err
		}
		if c.Bool(flagDetach) {
			return tell(c, assigner.Done{Text: string(kind) + " started; signpost store status shows the progress"})
		}
		status, err := awaitJob(c.Context, client, kind)
		if err != nil {
			return err
		}
		var damage screen.Text
		for _, line := range status.Job.Damage {
			damage.Line("%s", line)
		}
		if err := show(c, status, func(screen.Layout) string { return damage.String() }); err != nil {
			return err
		}
		fmt.Fprintln(c.App.ErrWriter, jobText(status.Job))
		switch {
		case status.Job.Error != "":
			return errors.New(api.PlainText(status.Job.Error, 0))
		case status.Job.Damages > 0 && kind == admin.JobCheck:
			return errDamaged
		}
		if kind == admin.JobCompact {
			fmt.Fprintf(c.App.ErrWriter, "%s on disk, %s\n", bytesText(status.Bytes.Total), perPosting(status))
		}
		return nil
	})
}

// awaitJob polls the store's status until the job has ended.
func awaitJob(ctx context.Context, client *admin.Client, kind admin.JobKind) (status admin.StoreStatus, err error) {
	err = every(ctx, jobPoll, func() (bool, error) {
		if status, err = client.Store(ctx); err != nil {
			return false, err
		}
		if status.Job == nil || status.Job.Kind != kind {
			return false, fmt.Errorf("%s was interrupted: the indexer restarted", kind)
		}
		return !status.Job.Running(), nil
	})
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("no longer waiting, the %s continues: %w", kind, ctx.Err())
	}
	return status, err
}

func runReindex(c *cli.Context, client *admin.Client) (string, error) {
	done, err := client.Reindex(c.Context)
	said := fmt.Sprintf(
		"the indexer is reprocessing all advertisements of %s; when it has finished, run signpost store mark-whole",
		text.Count(done.Publishers, "publisher"))
	if done.PassedOver > 0 {
		said += fmt.Sprintf(". Skipped because they are not assigned or have no known address: %s. "+
			"Their lost postings are restored only after you assign them again; the indexer's log names them",
			text.Count(done.PassedOver, "publisher"))
	}
	return said, err
}

func runRemoveProvider(c *cli.Context, client *admin.Client) (string, error) {
	ids, err := peerArgs(c, client)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf(
		"removed %s; new advertisements from its publisher will still be ingested", ids[0]), client.RemoveProvider(c.Context, ids[0])
}

const (
	flagQuarantine = "quarantine"
	quarantineDir  = "quarantine"

	exitUnchecked = 2 // the store could not be checked
)

func checkCommand() *cli.Command {
	return &cli.Command{
		Name:      "check",
		Usage:     "verify the data directory of a stopped indexer, and quarantine damaged files",
		ArgsUsage: "DIR",
		Description: forIndexer + "check /var/lib/signpost-indexer\n" +
			"  signpost check /var/lib/signpost-indexer --quarantine\n\n" +
			"Without --quarantine, the directory is not modified, except for temporary links in\n" +
			"DIR/store/check.tmp. With it, the command moves damaged files to DIR/quarantine, and prints\n" +
			"what was lost and what the indexer will fetch again when it starts.\n\n" +
			"The exit code is 0 if the directory is intact, 1 if it is damaged, and 2 if the command could\n" +
			"not check it. For a running indexer, use signpost store check. doc/manual/recovery.md says when\n" +
			"to restore a snapshot instead.",
		Flags: []cli.Flag{
			boolFlag(flagQuarantine, "move damaged files aside, so that the store can be opened again"),
			&cli.StringFlag{Name: flagIndexSecret, DefaultText: "index-secret in DIR", EnvVars: settings.Env(flagIndexSecret),
				Usage: "`FILE` with the pool's index secret"},
			stringFlag(flagLogLevel, "error", "lowest level to log to stderr: debug, info, warn or error"),
		},
		Action: runCheck,
	}
}

// checkResult is what check prints.
type checkResult struct {
	Sound      bool
	Damages    int
	Damage     []string  `json:",omitempty"` // the first maxDamageLines
	Aside      []string  `json:",omitempty"`
	Anew       bool      `json:",omitempty"`
	LostShare  float64   `json:",omitempty"`
	Publishers []peer.ID `json:",omitempty"` // to be indexed again
	GivenUp    []peer.ID `json:",omitempty"`
}

// maxDamageLines is the maximum number of problems that check prints.
const maxDamageLines = 1000

func runCheck(c *cli.Context) error {
	dir := c.Args().First()
	cfg, err := checkConfig(c, dir)
	if err != nil {
		return cli.Exit(err, exitUnchecked)
	}
	var r checkResult
	see := func(d store.Damage) error {
		r.Damages++
		if r.Damages <= maxDamageLines {
			r.Damage = append(r.Damage, d.String())
		}
		return nil
	}
	check := func() error {
		if !c.Bool(flagQuarantine) {
			return store.CheckDir(c.Context, cfg, see)
		}
		aside := filepath.Join(dir, quarantineDir, time.Now().UTC().Format("20060102T150405.000Z"))
		q, err := store.Quarantine(c.Context, cfg, aside)
		for _, d := range q.Damages {
			_ = see(d)
		}
		r.Aside, r.Anew, r.LostShare, r.Publishers, r.GivenUp = q.Aside, q.Anew, q.LostShare, q.Publishers, q.GivenUp
		return err
	}
	err = check()
	if errors.Is(err, store.ErrOtherSecret) && cfg.Secret != nil {
		cfg.Secret = nil // a Go program may have created the store without a secret
		err = check()
	}
	if errors.Is(err, store.ErrInUse) {
		err = fmt.Errorf("%w; to check a running indexer, use signpost store check", err)
	}
	if err != nil {
		return cli.Exit(errors.Join(err, printChecked(c, r, false)), exitUnchecked)
	}
	r.Sound = r.Damages == 0
	if err := printChecked(c, r, c.Bool(flagQuarantine) && !r.Sound); err != nil {
		return err
	}
	if !r.Sound {
		return errDamaged
	}
	return nil
}

// checkConfig returns the configuration with which to check the store in the data directory dir.
func checkConfig(c *cli.Context, dir string) (cfg store.Config, err error) {
	cfg.Dir = filepath.Join(dir, "store")
	if _, err := os.Stat(dir); err != nil {
		return cfg, err
	}
	if cfg.Logger, _, err = newLogger(c); err != nil {
		return cfg, err
	}
	cfg.Secret, err = readSecret(cmp.Or(c.String(flagIndexSecret), filepath.Join(dir, snapshot.SecretFile)))
	if !errors.Is(err, os.ErrNotExist) || c.IsSet(flagIndexSecret) {
		return cfg, err
	}
	// The store may have been created without a secret. Assume so only if it is intact enough to refuse a wrong one:
	// with a wrong secret every row looks damaged, and --quarantine would move them all aside.
	refuses := func(secret []byte) bool {
		probe := cfg
		probe.Secret = secret
		return errors.Is(store.CheckDir(c.Context, probe, func(store.Damage) error { return errDamaged }), store.ErrOtherSecret)
	}
	if !refuses(secretfile.NewIndexSecret()) || refuses(nil) {
		return cfg, misused("%s has no index secret: give the indexer's with --%s FILE", dir, flagIndexSecret)
	}
	return cfg, nil
}

func printChecked(c *cli.Context, r checkResult, repaired bool) error {
	if r.Sound && !c.Bool(flagJSON) {
		fmt.Fprintln(c.App.ErrWriter, "nothing is damaged")
	}
	return show(c, r, func(screen.Layout) string { return checkedText(r, repaired) })
}

func checkedText(r checkResult, repaired bool) string {
	var t screen.Text
	for _, line := range r.Damage {
		t.Line("%s", line)
	}
	if more := r.Damages - len(r.Damage); more > 0 {
		t.Line("and %d more", more)
	}
	for _, path := range r.Aside {
		t.Line("quarantined: %s", path)
	}
	isLog := func(line string) bool { return strings.HasPrefix(line, "log: ") }
	switch {
	case !repaired:
	case r.Anew:
		t.Line("the store could not be repaired: all of it is quarantined, and the indexer starts with a new one. " +
			"It fetches everything again")
		t.Line("from the publishers below. Until then, lookups that find nothing fail. When no publisher is lagging, " +
			"run signpost store mark-whole")
	case r.LostShare > 0:
		t.Line(
			"postings of %.4f %% of all multihashes may be lost, and lookups of these fail if they find nothing. When it starts, the",
			100*r.LostShare)
		t.Line("indexer re-indexes the publishers below. When none of them is lagging, run signpost store mark-whole")
	case !slices.ContainsFunc(r.Damage, isLog):
		t.Line("the store is repaired, and nothing is lost")
	default:
		t.Line("everything written before the damage is intact. When it starts, the indexer fetches newer content from the publishers.")
		t.Line("Repeat any assignments and settings from the last few minutes that are missing")
	}
	for _, p := range r.Publishers {
		t.Line("to be re-indexed: %s", p)
	}
	for _, p := range r.GivenUp {
		t.Line("only part of the chain is held here, so it is not fetched again: %s", p)
	}
	return t.String()
}
