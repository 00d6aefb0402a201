package main

import (
	"cmp"
	"errors"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/features/snapshot"
	"github.com/signpost-index/signpost/internal/serve/backup"
)

func poolSnapshotCommand() *cli.Command {
	return &cli.Command{
		Name: "snapshot", Usage: "back up all machines of a pool of signpost serve to a directory or bucket", ArgsUsage: "DEST",
		Description: forPool + "snapshot /var/backups/pool --keep 7 --data /var/lib/signpost\n\n" +
			"Run it on any member. It copies a snapshot of each machine, with the pool's intents, policy and\n" +
			"settings, to a folder of DEST that is named after the machine's peer ID. It copies only new\n" +
			"files. If a machine fails, it backs up the others and exits with an error. The backup includes\n" +
			"the index secret, so keep DEST private. doc/manual/recovery.md describes the restore.",
		Flags: append([]cli.Flag{memberFlag()},
			snapshotFlags("add the settings that may contain passwords, unencrypted, and accept a DEST that other users can read")...),
		Action: endingOnHangup(runPoolSnapshot),
	}
}

func runPoolSnapshot(c *cli.Context) error {
	dir := c.String(flagData)
	cfg, err := backupConfig(c, func(point admin.Checkpoint) (map[string]string, error) { return secretFiles(c, dir, point) })
	if err != nil {
		return err
	}
	client, err := memberClient(c)
	if err != nil {
		return err
	}
	results, err := backup.Pool(c.Context, client, dir, cfg)
	err = explainBackupError(err)
	if len(results) == 0 {
		return err
	}
	var out []snapshotResult
	var rows [][]any
	for _, taken := range results {
		r := resultOf(taken.Manifest, taken.CopiedFiles, taken.CopiedBytes, taken.Elapsed)
		r.Removed, r.Machine, r.Source = taken.Removed, taken.Machine.Address, taken.URL
		out = append(out, r)
		rows = append(rows, []any{r.Machine, r.Snapshot, screen.Bytes(r.Bytes), screen.Bytes(r.CopiedBytes)})
	}
	head := []string{"machine", "snapshot", "size", "copied"}
	return errors.Join(err, show(c, out, func(s screen.Layout) string { return s.Table(head, rows) + describeDestination(c) }))
}

// listPoolSnapshots lists the snapshots in the folders of a pool's backup, oldest first.
func listPoolSnapshots(c *cli.Context, folders []string) (err error) {
	out := []snapshotResult{}
	for _, folder := range folders {
		list, listErr := snapshot.List(c.Context, folder)
		err = errors.Join(err, listErr)
		for _, m := range list {
			roster, _ := backup.RosterOf(m)
			r := resultOf(m, 0, 0, 0)
			r.Machine, r.Source = api.PlainText(roster.Indexers[m.Node.String()], 0), folder
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b snapshotResult) int {
		return cmp.Or(cmp.Compare(a.Snapshot, b.Snapshot), cmp.Compare(a.Machine, b.Machine))
	})
	// A table would abbreviate the folders, which the operator must copy.
	var t screen.Text
	for _, r := range out {
		t.Line("%s  %s  %9s  %s", r.Snapshot, r.Machine, screen.Bytes(r.Bytes), text.Name(r.Source))
	}
	return errors.Join(err, show(c, out, func(screen.Layout) string { return t.String() }))
}
