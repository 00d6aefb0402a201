package main

import (
	"errors"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/internal/serve/membership"
	"github.com/signpost-index/signpost/internal/serve/node"
)

func serveCommand() *cli.Command {
	// These flags are the same as those of signpost indexer.
	shared := slices.DeleteFunc(indexerCommand().Flags, func(f cli.Flag) bool {
		return slices.Contains(slices.Concat(replacedInIndexer, []string{flagNoFilter, flagListenP2P}), f.Names()[0])
	})
	return &cli.Command{
		Name:  "serve",
		Usage: "run a complete index on this machine, or add this machine to one",
		Description: "For operators. Example:\n" +
			"  signpost serve --data ~/.signpost/index --fallback https://cid.contact --fallback-merge\n" +
			"  signpost serve --data ~/.signpost/index --join FIRST:3002 --token-file join-token\n\n" +
			"The first command starts an index, and the second adds a further machine to it. Each machine\n" +
			"serves lookups and accepts announces at --listen. With two or more, all content has two replicas.\n" +
			"For a pool, it is best to give all machines the same --join list; see signpost pool new-token.\n\n" +
			"These flags apply to the whole pool, whichever machine has them (doc/manual/install.md):" + listPoolFlags(),
		Flags: slices.Concat([]cli.Flag{
			stringFlag(flagListen, ":3000", "`ADDR` to listen on for lookups, announces and the public pages"),
		}, shared, placementFlags(), []cli.Flag{cacheFlag(), gossipFlags(none)[0]}),
		Action: restartIfAsked(asService(runServe)),
	}
}

// listPoolFlags returns the flags that apply to the whole pool, as indented lines.
func listPoolFlags() (lines string) {
	const perLine = 5
	for flags := range slices.Chunk(node.SettingFlags(), perLine) {
		lines += "\n  --" + strings.Join(flags, " --")
	}
	return lines
}

// serveConfig holds the configuration of the three daemons of signpost serve.
type serveConfig struct {
	indexer  indexer.Config
	frontend frontend.Config
}

// serveValues parses and validates the flags without side effects. Its error lists every invalid flag.
func serveValues(c *cli.Context) (cfg serveConfig, err error) {
	var errs [3]error
	cfg.indexer, errs[0] = indexerValues(c)
	cfg.frontend.CacheFor, errs[1] = cacheFor(c)
	_, _, _, errs[2] = placementValues(c)
	return cfg, errors.Join(errs[:]...)
}

func runServe(s *service) error {
	c := s.c
	cfg, err := serveValues(c)
	if err != nil {
		return err
	}
	public := s.listen(flagListen)
	member, err := s.join(membership.Config{Indexer: true, Assigner: true, PublicURL: baseURL(public)})
	if err != nil {
		return err
	}
	if err := s.prepareIndexer(&cfg.indexer, true); err != nil {
		return err
	}
	cfg.frontend.Listener, cfg.frontend.Draining = public, c.Context.Done()
	daemons := node.ServeConfig(member, cfg.indexer, cfg.frontend)
	// Without a key, gossipConfig does not require the port to be free. The assigner waits for it instead.
	if daemons.Gossip, err = gossipConfig(c, nil, s.log); err != nil {
		return err
	}
	if daemons.Gossip != nil {
		daemons.Gossip.Key = member.Key()
	}
	return s.runNode(daemons, readyLine{HTTP: baseURL(public)}, func(n *node.Node) settings.Live {
		printBanner(c, member, public, cfg.indexer.DiskQuotaBytes, n)
		live := frontendLive(n.Frontend, *daemons.Frontend)
		live[flagFreezeAt] = func(c *cli.Context) { n.SetFreezePercent(c.Float64(flagFreezeAt)) }
		return live
	})
}
