package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/features/metering"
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
			"doc/manual/recovery.md says how to repair a store, and doc/manual/pool.md how to free disk space.",
		Subcommands: []*cli.Command{
			nodeCommand("status", "show the store's size, its largest providers, its garbage and its last job", "",
				"store status", onThisMachine(askIndexer(runStoreStatus)), wideFlag()),
			nodeCommand("compact", "reclaim the disk space of removed content now", "",
				"store compact\n\n"+
					"The indexer reclaims it automatically once a fifth of the index is garbage.",
				onThisMachine(storeJob(admin.JobCompact)), detach),
			nodeCommand("check", "read the entire store and list any damage", "",
				"store check\n\n"+
					"The exit code is 1 if anything is damaged. doc/manual/recovery.md says what to do then.",
				onThisMachine(storeJob(admin.JobCheck)), detach),
			nodeCommand("repair", "remove the damaged parts of the index", "",
				"store repair\n\n"+
					"Afterwards, restore the lost postings: doc/manual/recovery.md has the steps.",
				damageProblem().remedy(advice.StoreRepair, storeJob(admin.JobRepair)), detach),
			nodeCommand("reindex", "reprocess all advertisements, to restore lost postings", "",
				"store reindex\n\n"+
					"In a pool, use signpost pool reindex, which waits for the work to finish. Otherwise, run\n"+
					"signpost store mark-whole when signpost status shows no lag.",
				damageProblem().remedy(advice.StoreReindex, tellIndexer(runReindex))),
			nodeCommand("mark-whole", "declare the index complete again after a re-index", "",
				"store mark-whole\n\n"+
					"As long as postings may be missing, some lookups that find nothing return an error. After this\n"+
					"command, they report a normal miss again. Run it when no publisher is lagging.",
				damageProblem().remedy(advice.StoreMarkWhole, tellIndexer(func(c *cli.Context, client *admin.Client) (string, error) {
					return "the index is marked as complete again", client.MarkWhole(c.Context, c.Bool(flagForce))
				})), boolFlag(flagForce, "proceed even if publishers are still syncing")),
			providerCommand("remove-provider", "remove a provider and all its content", "PEERID",
				"store remove-provider 12D3KooW...\n\n"+
					"A pool of several indexers requires --whole-pool, because the removal affects all replicas. That\n"+
					"flag also blocks the provider. Without it, the indexer still ingests what the provider publishes\n"+
					"later. To prevent that, block the provider first: signpost policy block.",
				runRemoveProvider, wholePoolFlag(), reasonFlag()),
			removeUnfollowedCommand(),
		},
	}
}

func runStoreStatus(c *cli.Context, client *admin.Client) error {
	status, err := client.Store(c.Context)
	if err != nil {
		return err
	}
	return show(c, status, func(s screen.Layout) string { return storeText(s, status) + largestTable(c, s) })
}

// largestTable lists the providers with the most content at the indexer in --admin.
func largestTable(c *cli.Context, s screen.Layout) string {
	server, err := adminClient(c, fetch.At)
	var counts *metering.Report
	if err == nil {
		counts, err = metering.FetchHead(c.Context, server)
	}
	switch {
	case err != nil:
		return "cannot list the largest providers: " + s.Cause(err.Error()) + "\n"
	case counts.MeasuredAt.IsZero():
		return "the largest providers are still being counted\n"
	}
	var rows [][]any
	for _, p := range metering.Largest(metering.Listed, counts) {
		rows = append(rows, []any{p.Provider, humanize.Comma(int64(p.Entries)), checkin.Percent(p.Share)})
	}
	if len(rows) == 0 {
		return ""
	}
	return "\n" + s.Table([]string{"largest providers", "entries", "share"}, rows)
}

// storeText formats the size of a store and the state of its last job.
func storeText(layout screen.Layout, s admin.StoreStatus) string {
	rows := [][]any{
		{"postings", humanize.Comma(int64(s.Postings)), "multihashes added and not removed"},
		{"multihashes", humanize.Comma(int64(s.Multihashes)), fmt.Sprintf("distinct, estimated to %.1f %%", 100*s.MultihashesError)},
		{"records", humanize.Comma(int64(s.Records)), "pairs of provider and context ID"},
		{"garbage", humanize.Comma(int64(s.Garbage)), garbageNote(s)},
		{"on disk", screen.Bytes(s.Bytes.Total), perPosting(s)},
		{"  postings", screen.Bytes(s.Bytes.Postings), ""},
		{"  rows", screen.Bytes(s.Bytes.Rows), ""},
		{"    records", screen.Bytes(s.Bytes.Records), "estimated"},
		{"    ledger", screen.Bytes(s.Bytes.Ledger), "estimated"},
		{"  log", screen.Bytes(s.Bytes.Log), ""},
		{"obsolete", screen.Bytes(s.Bytes.Obsolete), "included above; will be deleted shortly"},
	}
	out := layout.Table(nil, rows)
	if s.LostShare > 0 {
		out += fmt.Sprintf("postings of %.4f %% of all multihashes were lost to damage: "+
			"lookups of the affected multihashes fail if they find nothing;\n"+
			"%s restores them\n", 100*s.LostShare, layout.Suggest(advice.StoreReindex.With()))
	}
	if s.Job != nil {
		out += jobText(s.Job) + "\n"
	}
	return out
}

func garbageNote(s admin.StoreStatus) string {
	note := "postings of removed records, space not yet reclaimed"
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
	kind := api.PlainText(string(j.Kind), maxStateShown)
	switch {
	case j.Running():
		return fmt.Sprintf("%s started %s", kind, ago(j.Started, time.Now()))
	case j.Error != "":
		return fmt.Sprintf("%s failed after %s: %s", kind, j.Ended.Sub(j.Started).Round(time.Millisecond),
			api.PlainText(text.Cause(j.Error), 0))
	}
	done := fmt.Sprintf("%s done in %s", kind, j.Ended.Sub(j.Started).Round(time.Millisecond))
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
			started := advice.Textf("%s started; %s shows the progress", kind, advice.StoreStatus.With())
			return printDone(c, assigner.Done{Text: suggest(c, started)})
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
			fmt.Fprintf(c.App.ErrWriter, "%s on disk, %s\n", screen.Bytes(status.Bytes.Total), perPosting(status))
		}
		return nil
	})
}

// awaitJob polls the store's status until the job has ended.
func awaitJob(ctx context.Context, client *admin.Client, kind admin.JobKind) (status admin.StoreStatus, err error) {
	err = pollUntil(ctx, jobPoll, func() (bool, error) {
		if status, err = client.Store(ctx); err != nil {
			return false, err
		}
		if status.Job == nil || status.Job.Kind != kind {
			return false, fmt.Errorf("%s was interrupted: the indexer restarted", kind)
		}
		return !status.Job.Running(), nil
	})
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("stopped waiting, but the %s continues: %w", kind, ctx.Err())
	}
	return status, err
}

func runReindex(c *cli.Context, client *admin.Client) (string, error) {
	done, err := client.Reindex(c.Context)
	said := fmt.Sprintf("the indexer is reprocessing all advertisements of %s", text.Count(done.Publishers, "publisher"))
	if done.PassedOver > 0 {
		said += fmt.Sprintf(". Skipped because they are not assigned or have no known address: %s. "+
			"The indexer's log names these publishers. Assign them again to restore their lost postings",
			text.Count(done.PassedOver, "publisher"))
	}
	return said + ". When the indexer has finished, run " + suggest(c, advice.StoreMarkWhole.With()), err
}

func removeProviderAtIndexer(c *cli.Context, client *admin.Client) (string, error) {
	ids, err := peerArgs(c, client)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf(
		"removed %s; new advertisements from its publisher will still be ingested", ids[0]), client.RemoveProvider(c.Context, ids[0])
}
