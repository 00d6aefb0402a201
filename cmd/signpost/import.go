package main

import (
	"cmp"
	"fmt"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/importer"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/features/snapshot"
	"github.com/signpost-index/signpost/store"
)

const (
	flagPart   = cliflag.Part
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
	im, complete, err := importer.Begin(importer.Options{From: from, Data: data, Part: part})
	if err != nil {
		return err
	}
	if complete != nil {
		return printImported(c, data, complete)
	}
	if cfg.Secret, err = loadSecret(cmp.Or(c.String(flagIndexSecret), filepath.Join(data, snapshot.SecretFile))); err != nil {
		return err
	}
	result, err := im.Run(c.Context, cfg, c.App.ErrWriter)
	if err != nil {
		return err
	}
	return printImported(c, data, result)
}

// importValues parses and validates the flags without side effects.
func importValues(c *cli.Context) (cfg store.Config, part importer.Part, err error) {
	if _, err := fmt.Sscanf(c.String(flagPart)+"\n", "%d/%d\n", &part.N, &part.Total); err != nil || part.N < 1 || part.N > part.Total {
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

func printImported(c *cli.Context, data string, r *importer.Result) error {
	err := show(c, r, func(screen.Layout) string { return r.Text() })
	if err != nil {
		return err
	}
	if r.Equal < r.Sampled {
		return fmt.Errorf("%d of %d answers differ", r.Sampled-r.Equal, r.Sampled)
	}
	start := "signpost indexer --data " + text.Shell(data)
	if file := c.String(flagIndexSecret); file != "" {
		start += " --" + flagIndexSecret + " " + text.Shell(file)
	}
	if r.AnyPublisher {
		start += " --" + flagAnyPublisher
	}
	for _, arg := range r.Flags {
		start += " " + text.Shell(arg)
	}
	fmt.Fprintf(c.App.ErrWriter, "now start the indexer: %s\n", start)
	return nil
}
