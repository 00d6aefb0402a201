package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex"
	"github.com/signpost-index/signpost/internal/durable"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/snapshot"
)

const (
	flagPart   = "part"
	flagRelayx = "relayx"
)

func importCommand() *cli.Command {
	return &cli.Command{
		Name:      "import",
		Usage:     "create an indexer's data directory from a storetheindex directory",
		ArgsUsage: "DIR",
		Description: "For operators who move to Signpost. Example:\n" +
			"  signpost import /var/lib/storetheindex --data /var/lib/signpost-indexer\n\n" +
			"Stop storetheindex first. To shorten its downtime, copy its directory and import the copy. The\n" +
			"import does not modify the source. It prefers stores inside DIR to absolute paths in the\n" +
			"configuration. If the import is interrupted, run it again to resume. At the end it prints the\n" +
			"command that starts the indexer. doc/manual/migrate.md has the other steps.",
		Flags: []cli.Flag{
			stringFlag(flagData, "", "`DIR` for all data of the new indexer; created if missing (required)"),
			&cli.StringFlag{Name: flagIndexSecret, DefaultText: "index-secret in --data", EnvVars: settings.Env(flagIndexSecret),
				Usage: "`FILE` with the pool's index secret; created if missing"},
			stringFlag(flagPart, "1/1", "`PART` of the publishers to import, such as 2/3, if one disk is too small for all"),
			stringFlag(flagRelayx, "", "`DIR` of the stopped relayx server, if storetheindex stores its index in one"),
			stringFlag(flagStoreMemory, defaultStoreMemory,
				"`BYTES` of memory for the store, at least 64MiB; each context needs about 40 more bytes"),
			stringFlag(flagLogLevel, "warn", "lowest level to log to stderr: debug, info, warn or error"),
		},
		Action: runImport,
	}
}

// imported is the result that import prints.
type imported struct {
	Providers, Publishers int
	Records               uint64   // (provider, context ID) pairs
	Multihashes           uint64   // counted once per record
	Sampled, Equal        int      // multihashes looked up in both indexes; how many had equal results
	Seconds               float64  // duration of the last run
	AnyPublisher          bool     // the indexer needs --any-publisher
	Flags                 []string // further arguments that make the indexer behave like storetheindex
	Notes                 []string // what was not carried over, or cannot be determined from the data
}

func runImport(c *cli.Context) error {
	cfg, part, err := importValues(c)
	if err != nil {
		return err
	}
	from, err := storetheindex.Open(c.Args().First(), c.String(flagRelayx))
	if err != nil {
		return err
	}
	for _, note := range from.Notes { // print them now, because the import may take hours
		fmt.Fprintln(c.App.ErrWriter, note)
	}
	data, err := dataDir(c)
	if err != nil {
		return err
	}
	im := &indexImport{from: from, part: part, began: time.Now(), data: data}
	whole, err := im.begin()
	if err != nil {
		return err
	}
	if whole {
		return printImported(c, data, im.Done)
	}
	if cfg.Secret, err = loadSecret(cmp.Or(c.String(flagIndexSecret), filepath.Join(data, snapshot.SecretFile))); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- im.run(cfg) }()
	defer screen.Progress(c.App.ErrWriter, "")
	for seconds := 1; ; seconds++ {
		select {
		case err := <-ended:
			screen.Progress(c.App.ErrWriter, "")
			if err != nil {
				return err
			}
			return printImported(c, data, im.Done)
		case <-c.Context.Done(): // exit without cleanup; the import can resume, as after a crash
			return errors.New("the import was interrupted: run the same command again to resume it")
		case <-time.After(time.Second):
			if text := im.progress(); !screen.Progress(c.App.ErrWriter, text) && seconds%60 == 0 {
				fmt.Fprintln(c.App.ErrWriter, text)
			}
		}
	}
}

// importValues parses and validates the flags without side effects.
func importValues(c *cli.Context) (cfg store.Config, part importPart, err error) {
	if _, err := fmt.Sscanf(c.String(flagPart)+"\n", "%d/%d\n", &part.n, &part.total); err != nil || part.n < 1 || part.n > part.total {
		return cfg, part, misused("--%s %q: give the part's number and the number of parts, such as 2/3", flagPart, c.String(flagPart))
	}
	if cfg.MemoryBytes, err = byteSize(c, flagStoreMemory); err == nil && cfg.MemoryBytes < minStoreMemory {
		err = misused("--%s needs at least 64MiB", flagStoreMemory)
	}
	if err == nil {
		cfg.Logger, _, err = newLogger(c)
	}
	return cfg, part, err
}

// begunImport is the persistent state of an import. Stamp is a fingerprint of storetheindex's files, and Part is the
// value of --part. An import resumes only if both are unchanged. Done is set once all data has been loaded into the new
// store.
type begunImport struct {
	Stamp, Part string
	Done        *imported
	Skipped     []skippedMultihashes // by key range
}

// The following methods return the paths that an import uses below --data. The store is built in the directory
// "importing" and renamed to "store" at the end, so that an indexer never starts with an incomplete index.
func (im *indexImport) file() string  { return filepath.Join(im.data, "import.json") }
func (im *indexImport) work() string  { return filepath.Join(im.data, "importing") }
func (im *indexImport) place() string { return filepath.Join(im.data, "store") }

// begin loads the state of an earlier run, or records the start of a new import. It returns true if the import is
// already complete.
func (im *indexImport) begin() (whole bool, err error) {
	stamp, err := im.from.Stamp()
	if err != nil {
		return false, err
	}
	if err := durable.CheckOwnJSON(im.file(), "Stamp"); err != nil {
		return false, err
	}
	if err := durable.ReadJSON(im.file(), &im.begunImport); err != nil {
		return false, err
	}
	same := im.Stamp == stamp && im.Part == im.part.String()
	begun := exists(im.work())
	placed := exists(im.place())
	switch {
	case begun && placed:
		return false, im.startedEarly()
	case placed && same && im.Done != nil:
		return true, nil
	case placed:
		return false, fmt.Errorf("%s already contains an index; give --%s a new directory", im.data, flagData)
	case begun && !same:
		return false, fmt.Errorf(
			"%s contains a different, unfinished import: either storetheindex has run since that import started, or --%s was %s. "+
				"To start over, remove %[1]s",
			im.work(), flagPart, im.Part)
	case begun:
		return false, nil
	}
	im.begunImport = begunImport{Stamp: stamp, Part: im.part.String()}
	return false, durable.ReplaceJSON(im.file(), im.begunImport)
}

func (im *indexImport) startedEarly() error {
	return fmt.Errorf("an indexer was started with %s before the import was complete: stop it, remove %s, and run this command again",
		im.data, im.place())
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func printImported(c *cli.Context, data string, r *imported) error {
	err := show(c, r, func(screen.Layout) string {
		return fmt.Sprintf("imported %s multihashes in %s of %s, in %s\n", humanize.Comma(int64(r.Multihashes)),
			text.Count(int(r.Records), "context"),
			text.Count(r.Providers, "provider"), time.Duration(r.Seconds*float64(time.Second)).Round(time.Second/10)) +
			fmt.Sprintf("looked up %s in both indexes: %s equal answers\n- %s\n", text.Count(r.Sampled, "multihash"),
				humanize.Comma(int64(r.Equal)), strings.Join(r.Notes, "\n- "))
	})
	if err != nil {
		return err
	}
	if r.Equal < r.Sampled {
		return fmt.Errorf("%d of %d answers differ", r.Sampled-r.Equal, r.Sampled)
	}
	start := "signpost indexer --data " + data
	if file := c.String(flagIndexSecret); file != "" {
		start += " --" + flagIndexSecret + " " + file
	}
	if r.AnyPublisher {
		start += " --" + flagAnyPublisher
	}
	for _, arg := range r.Flags {
		start += " " + arg
	}
	fmt.Fprintf(c.App.ErrWriter, "now start the indexer: %s\n", start)
	return nil
}
