package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/features/snapshot"
	"github.com/signpost-index/signpost/store"
)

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
			"not check it. For a running indexer, use signpost store check. doc/reference/repair.md says when\n" +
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
	Damage     []string  `json:",omitempty"` // descriptions of the first maxDamageLines problems
	Aside      []string  `json:",omitempty"`
	Anew       bool      `json:",omitempty"`
	LostShare  float64   `json:",omitempty"`
	Publishers []peer.ID `json:",omitempty"` // publishers whose content must be indexed again
	GivenUp    []peer.ID `json:",omitempty"`
}

// maxDamageLines is the maximum number of problems that check prints.
const maxDamageLines = 1000

func runCheck(c *cli.Context) error {
	c.App.Metadata[metaSetup] = directorySetup(c.Args().First())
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
		err = advice.Errorf("%w; to check a running indexer, use %s", err, advice.StoreCheck.With())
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
	// There is no secret file, but the store may have been created without a secret. Test that: the store must reject a
	// random secret and accept an empty one.
	//
	// The first test is needed because a badly damaged store accepts any secret. If it were checked with the wrong one,
	// every row would look damaged, and --quarantine would move all rows aside.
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
	return show(c, r, func(s screen.Layout) string { return checkedText(s, r, repaired) })
}

func checkedText(s screen.Layout, r checkResult, repaired bool) string {
	var t screen.Text
	for _, line := range r.Damage {
		t.Line("%s", line)
	}
	if more := r.Damages - len(r.Damage); more > 0 {
		t.Line("and %d more", more)
	}
	for _, path := range r.Aside {
		t.Line("quarantined: %s", text.Name(path))
	}
	isLog := func(line string) bool { return strings.HasPrefix(line, "log: ") }
	switch {
	case !repaired:
	case r.Anew:
		t.Line("the store could not be repaired: all of it is quarantined, and the indexer starts with a new one. " +
			"It fetches everything again")
		t.Line("from the publishers below. Until then, lookups that find nothing fail. When no publisher is lagging, "+
			"run %s", s.Suggest(advice.StoreMarkWhole.With()))
	case r.LostShare > 0:
		t.Line(
			"postings of %.4f %% of all multihashes may be lost, and lookups of those multihashes fail if they find nothing. "+
				"On its next start, the",
			100*r.LostShare)
		t.Line("indexer re-indexes the publishers below. When none of them is lagging, run %s", s.Suggest(advice.StoreMarkWhole.With()))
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
		t.Line("not fetched again, because this indexer stores only part of the chain: %s", p)
	}
	return t.String()
}
