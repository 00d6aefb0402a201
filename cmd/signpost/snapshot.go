package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/features/snapshot"
	"github.com/signpost-index/signpost/internal/network/objects"
	"github.com/signpost-index/signpost/internal/network/s3client"
	"github.com/signpost-index/signpost/internal/serve/backup"
	"github.com/signpost-index/signpost/internal/serve/membership"
	"github.com/signpost-index/signpost/store"
)

const (
	flagKeep          = "keep"
	flagRate          = "rate"
	flagWithKeys      = "with-keys"
	flagWithoutSecret = "without-secret"
	flagStartOver     = "start-over"
)

func snapshotCommand() *cli.Command {
	return nodeCommand("snapshot", "copy a running indexer's data to a directory or bucket", "DEST",
		"snapshot ./backup/indexer-1 --keep 7\n"+
			"  signpost snapshot 's3://BUCKET/indexer-1?region=eu-west-1' --rate 50MiB\n\n"+
			"Run it on the indexer's machine, as the indexer's user. Each indexer needs its own DEST, to\n"+
			"which the command copies only new files. A snapshot includes the index secret, so keep DEST\n"+
			"private, but not identity.key. doc/manual/recovery.md has more details, including for\n"+
			"buckets. To back up all machines of a pool, use signpost pool snapshot.",
		endingOnHangup(askIndexer(runSnapshot)),
		snapshotFlags("add the indexer's private key and the settings that may contain passwords, unencrypted, "+
			"and accept a DEST that other users can read")...)
}

// endingOnHangup lets a backup release its checkpoints when its terminal or SSH connection is lost. SIGHUP interrupts it, except under
// nohup, and a closed output does not kill it.
func endingOnHangup(action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		signal.Ignore(syscall.SIGPIPE)
		if !signal.Ignored(syscall.SIGHUP) {
			ctx, stop := signal.NotifyContext(c.Context, syscall.SIGHUP)
			defer stop()
			c.Context = ctx
		}
		return action(c)
	}
}

// snapshotFlags returns the flags that snapshot and pool snapshot share.
func snapshotFlags(withKeysUsage string) []cli.Flag {
	return []cli.Flag{
		&cli.IntFlag{Name: flagKeep, EnvVars: settings.Env(flagKeep),
			Usage: "keep the newest `COUNT` snapshots at DEST and remove older ones; 0 to keep all"},
		stringFlag(flagRate, "0", "copy at most `BYTES` per second; 0 for no limit"),
		boolFlag(flagWithKeys, withKeysUsage),
		boolFlag(flagWithoutSecret, "leave out the index secret; a restore then needs your own copy of it"),
		boolFlag(flagStartOver, "accept a directory that has lost the snapshots of earlier runs"),
		&cli.StringFlag{Name: flagIndexSecret, DefaultText: "index-secret in the indexer's data directory",
			EnvVars: settings.Env(flagIndexSecret),
			Usage:   "`FILE` with the pool's index secret"},
		logLevelFlag(),
	}
}

// snapshotResult is what snapshot prints.
type snapshotResult struct {
	Snapshot    string
	Time        time.Time
	Files       int
	Bytes       int64
	CopiedFiles int
	CopiedBytes int64
	Removed     int     // older snapshots that were deleted
	Seconds     float64 // duration of the copy
	// Machine and Source are set in the backup of a pool. They are the machine's address, and the argument for restore.
	Machine string `json:",omitempty"`
	Source  string `json:",omitempty"`
}

func resultOf(m snapshot.Manifest, files int, bytes int64, took time.Duration) snapshotResult {
	return snapshotResult{Snapshot: m.ID, Time: m.Time, Files: len(m.Files), Bytes: m.Bytes(), CopiedFiles: files,
		CopiedBytes: bytes, Seconds: took.Seconds()}
}

// backupConfig parses the flags of snapshotFlags. keys is used unless --without-secret is set.
func backupConfig(c *cli.Context, keys func(admin.Checkpoint) (map[string]string, error)) (cfg backup.Config, err error) {
	cfg.URL, cfg.Keep = c.Args().First(), c.Int(flagKeep)
	if cfg.URL == "" {
		return cfg, misused("DEST is empty: give a directory or a bucket")
	}
	if _, err := objects.Parse(cfg.URL); err != nil {
		return cfg, misused("DEST: %w", err)
	}
	if cfg.Keep < 0 {
		return cfg, misused("--%s %d: give a number of snapshots, or 0 for all", flagKeep, cfg.Keep)
	}
	cfg.WithKeys, cfg.StartOver = c.Bool(flagWithKeys), c.Bool(flagStartOver)
	if cfg.WithKeys && c.Bool(flagWithoutSecret) {
		return cfg, misused("--%s cannot be combined with --%s", flagWithKeys, flagWithoutSecret)
	}
	if !c.Bool(flagWithoutSecret) {
		cfg.Keys = keys
	}
	var rateErr, logErr error
	cfg.RateBytes, rateErr = byteSize(c, flagRate)
	cfg.Logger, _, logErr = newLogger(c)
	return cfg, errors.Join(rateErr, logErr)
}

func runSnapshot(c *cli.Context, client *admin.Client) error {
	cfg, err := backupConfig(c, func(point admin.Checkpoint) (map[string]string, error) {
		files, err := secretFiles(c, point.DataDir, point)
		if err == nil && c.Bool(flagWithKeys) {
			files[snapshot.IdentityFile] = filepath.Join(point.DataDir, snapshot.IdentityFile)
		}
		return files, err
	})
	if err != nil {
		return err
	}
	taken, err := backup.Local(c.Context, client, cfg)
	if err != nil {
		return explainBackupError(err)
	}
	return printSnapshot(c, taken)
}

// explainBackupError adds the remedy to an error about the destination.
func explainBackupError(err error) error {
	switch {
	case errors.Is(err, backup.ErrEmptied):
		return fmt.Errorf("%w, so nothing was written; if a disk or share is not mounted, mount it, and otherwise give --%s once",
			err, flagStartOver)
	case errors.Is(err, backup.ErrExposed):
		return fmt.Errorf("%w, so nothing was written; mount it with a private file mode, or give --%s and keep a copy of the secret "+
			"elsewhere. --%s accepts the risk", err, flagWithoutSecret, flagWithKeys)
	}
	return err
}

// secretFiles returns the file on this machine that has the index secret of a checkpoint, as a map from name to path.
func secretFiles(c *cli.Context, dataDir string, point admin.Checkpoint) (map[string]string, error) {
	files := make(map[string]string)
	if point.Secret == store.SecretID(nil) { // the store was created without a secret
		return files, nil
	}
	secret := cmp.Or(c.String(flagIndexSecret), filepath.Join(dataDir, snapshot.SecretFile))
	b, err := readSecret(secret)
	if err != nil {
		return nil, fmt.Errorf("%w; the backup cannot be restored without the index secret: give its file with --%s, or give --%s if you "+
			"keep a copy elsewhere", err, flagIndexSecret, flagWithoutSecret)
	}
	if store.SecretID(b) != point.Secret {
		return nil, misused("--%s %s: this is not the indexer's secret; give the file that the indexer uses",
			flagIndexSecret, text.Name(secret))
	}
	files[snapshot.SecretFile] = secret
	return files, nil
}

// readSecret is like loadSecret, but fails if the file is missing.
func readSecret(file string) ([]byte, error) {
	if _, err := os.Stat(file); err != nil {
		return nil, fmt.Errorf("--%s: %w", flagIndexSecret, text.QuotePath(err))
	}
	return loadSecret(file)
}

// describeDestination returns a line that says where a backup is. It points out a directory on the file system of --data.
func describeDestination(c *cli.Context) string {
	place, _ := objects.Parse(c.Args().First()) // backupConfig has validated it
	var dest, data syscall.Stat_t
	if syscall.Stat(place.Dir, &dest) == nil && syscall.Stat(c.String(flagData), &data) == nil && dest.Dev == data.Dev {
		return fmt.Sprintf("the backup is in %s, on the same file system as this machine's index\n", text.Name(place.String()))
	}
	return fmt.Sprintf("the backup is in %s\n", text.Name(place.String()))
}

func printSnapshot(c *cli.Context, taken snapshot.Taken) error {
	m := taken.Manifest
	r := resultOf(m, taken.CopiedFiles, taken.CopiedBytes, taken.Elapsed)
	r.Removed = taken.Removed
	if err := show(c, r, func(screen.Layout) string { return r.Snapshot + "\n" }); err != nil || c.Bool(flagJSON) {
		return err
	}
	fmt.Fprintf(c.App.ErrWriter, "the snapshot has %d files (%s); copied %s in %d files, which took %s; "+
		"%d older snapshots were removed\n",
		r.Files, screen.Bytes(r.Bytes), screen.Bytes(r.CopiedBytes), r.CopiedFiles, taken.Elapsed.Round(time.Millisecond), r.Removed)
	fmt.Fprint(c.App.ErrWriter, describeDestination(c))
	if m.Has(snapshot.IdentityFile) {
		fmt.Fprintln(c.App.ErrWriter, "the snapshot contains the indexer's private key and the index secret, unencrypted: "+
			"anyone who can read it can impersonate the indexer")
	}
	return nil
}

const flagSnapshot = "snapshot"

func restoreCommand() *cli.Command {
	return &cli.Command{
		Name:      "restore",
		Usage:     "create an indexer's data directory from a snapshot",
		ArgsUsage: "SOURCE",
		Description: forIndexer + "restore ./backup/indexer-1 --list\n" +
			"  signpost restore ./backup/indexer-1 --data ./restored\n\n" +
			"Then start an indexer with that --data: it fetches what is newer than the snapshot. With\n" +
			"--identity it keeps its previous identity; without it, the pool sees a new indexer. If the\n" +
			"command was killed, run it again. The backup of a pool has a SOURCE for each machine, which\n" +
			"--list shows. doc/manual/recovery.md has the complete procedure.",
		Flags: []cli.Flag{
			stringFlag(flagData, "", "`DIR` to restore to, missing or empty (required without --list)"),
			stringFlag(flagSnapshot, "", "`ID` of the snapshot (default: the newest)"),
			stringFlag(flagIndexSecret, "", "`FILE` with the pool's index secret (required unless the snapshot has it)"),
			stringFlag(flagIdentity, "", "`FILE` with the lost indexer's identity.key"),
			boolFlag(flagList, "only list the snapshots in SOURCE"),
			wideFlag(),
		},
		Action: runRestore,
	}
}

func runRestore(c *cli.Context) error {
	if c.Bool(flagList) {
		return listSnapshots(c)
	}
	cfg := snapshot.RestoreConfig{URL: c.Args().First(), ID: c.String(flagSnapshot), Dir: c.String(flagData)}
	if cfg.Dir == "" {
		return misused("--%s is required: name a directory that is missing or empty", flagData)
	}
	var err error
	cfg.Logger = slog.New(slog.NewTextHandler(c.App.ErrWriter, nil))
	var node peer.ID // the peer ID of --identity
	if file := c.String(flagIndexSecret); file != "" {
		if cfg.Secret, err = readSecret(file); err != nil {
			return err
		}
	}
	if file := c.String(flagIdentity); file != "" {
		if cfg.Identity, err = secretfile.Read(file); err != nil {
			return fmt.Errorf("--%s: %w", flagIdentity, text.QuotePath(err))
		}
		key, err := crypto.UnmarshalPrivateKey(cfg.Identity)
		if err == nil {
			node, err = peer.IDFromPrivateKey(key)
		}
		if err != nil {
			return misused("--%s %s: %w", flagIdentity, text.Name(file), err)
		}
	}
	done, err := snapshot.Restore(c.Context, cfg)
	if errors.Is(err, snapshot.ErrNotFound) {
		if folders, _ := backup.Folders(c.Context, cfg.URL); len(folders) > 0 {
			return misused("%s is the backup of a pool; give the folder of one machine, such as %s. --%s shows all of them",
				text.Name(cfg.URL), text.Name(folders[0]), flagList)
		}
	}
	switch {
	case errors.Is(err, snapshot.ErrNoSecret):
		return misused("%w; give the pool's --%s file: every indexer of the pool has it", err, flagIndexSecret)
	case errors.Is(err, store.ErrOtherSecret):
		return fmt.Errorf("--%s: %w; give the file of the pool to which this indexer belonged", flagIndexSecret, err)
	case s3client.IsArchived(err):
		return fmt.Errorf("%w. The backup is not damaged: retrieve all of its archived objects, as with aws s3api restore-object, "+
			"and repeat this command, which continues where it has stopped", err)
	case errors.Is(err, snapshot.ErrDamaged) && done.Manifest.ID != "":
		return fmt.Errorf("%w; try another --%s. If the indexer still runs, delete the damaged file from the backup and take a new "+
			"snapshot, which copies it again and verifies all others", err, flagSnapshot)
	case errors.Is(err, snapshot.ErrDamaged):
		return fmt.Errorf("%w; try another --%s, or take a new snapshot if the indexer still runs", err, flagSnapshot)
	case err != nil:
		return err
	}
	return printRestored(c, cfg, done, node)
}

func printRestored(c *cli.Context, cfg snapshot.RestoreConfig, done snapshot.Restored, identity peer.ID) error {
	m := done.Manifest
	if err := show(c, resultOf(m, len(m.Files), m.Bytes(), done.Elapsed), func(screen.Layout) string { return m.ID + "\n" }); err != nil ||
		c.Bool(flagJSON) {
		return err
	}
	fmt.Fprintf(c.App.ErrWriter,
		"restored the data of %s as of %s: %d files of %s in %s\n", m.Node, m.Time.Format(time.RFC3339), len(m.Files),
		screen.Bytes(m.Bytes()), done.Elapsed.Round(time.Millisecond))
	switch {
	case identity == "" && !m.Has(snapshot.IdentityFile):
		fmt.Fprintf(c.App.ErrWriter,
			"the indexer will create a new identity when it starts, and the pool will see a new indexer. To keep the identity %s,\n"+
				"put its identity.key into %s first\n", m.Node, text.Name(cfg.Dir))
	case identity != "" && identity != m.Node:
		fmt.Fprintf(c.App.ErrWriter, "the restored indexer has the identity %s, "+
			"but the snapshot was taken of indexer %s\n", identity, m.Node)
	}
	roster, ok := backup.RosterOf(m)
	delete(roster.Indexers, m.Node.String())
	switch {
	case !ok:
		fmt.Fprintln(c.App.ErrWriter, "the snapshot does not say whether the index had other machines. If signpost serve starts a new\n"+
			"pool with it, lookups that find nothing return 503 until you confirm that the pool is complete:\n"+
			"  "+advice.Setup{DataDir: cfg.Dir}.Complete(advice.PoolRemove.With(membership.UnknownMachinesAddress())).String())
	case len(roster.Indexers) > 0:
		fmt.Fprintf(c.App.ErrWriter, "the pool also had %s. Join this machine to the running pool, or restore those too\n",
			api.PlainText(strings.Join(slices.Sorted(maps.Values(roster.Indexers)), ", "), 0))
	}
	return nil
}

func listSnapshots(c *cli.Context) error {
	list, err := snapshot.List(c.Context, c.Args().First())
	if len(list) == 0 && err == nil {
		folders, err := backup.Folders(c.Context, c.Args().First())
		if err != nil {
			return fmt.Errorf("list snapshots: %w", err)
		}
		if len(folders) > 0 {
			return listPoolSnapshots(c, folders)
		}
	}
	out := make([]snapshotResult, len(list))
	var rows [][]any
	for n, m := range list {
		out[n] = resultOf(m, 0, 0, 0)
		keys := "not included"
		if m.Has(snapshot.IdentityFile) {
			keys = "included"
		} else if m.Has(snapshot.SecretFile) {
			keys = "index secret"
		}
		rows = append(rows, []any{
			m.ID, ago(m.Time, time.Now()), screen.Bytes(m.Bytes()), len(m.Files), len(m.Marks), m.Format, keys, m.Node,
		})
	}
	head := []string{"snapshot", "age", "size", screen.WideOnly + "files", "publishers", screen.WideOnly + "format", "keys", "indexer"}
	return errors.Join(err, show(c, out, func(s screen.Layout) string { return s.Table(head, rows) }))
}
