package main

import (
	"errors"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/serve/membership"
	"github.com/signpost-index/signpost/internal/serve/node"
)

const (
	flagAssigner     = "assigner"
	flagFilterMemory = "filter-memory"
	flagFilterDir    = "filter-dir"
	flagFrontends    = "frontends"
	flagCacheFor     = "cache-for"
	// defaultFilterMemory must match filter.DefaultMemory.
	defaultFilterMemory = "1GiB"
)

func frontendCommand() *cli.Command {
	return &cli.Command{
		Name:  "frontend",
		Usage: "run a frontend, which queries the pool's indexers and merges their results",
		Description: "For operators of a pool. Example:\n" +
			"  signpost frontend --assigner http://ASSIGNER:3001 --admin-token-file /etc/signpost/admin-token\n" +
			"  curl http://localhost:3000/cid/bafy...\n\n" +
			"The frontend learns its indexers from the active assigner, from a pool file or from both. It\n" +
			"keeps only caches on disk, so you may start as many as you need. doc/manual/clients.md\n" +
			"describes how programs query it.",
		Flags: append([]cli.Flag{
			stringFlag(flagListen, ":3000", "`ADDR` to listen on for lookups"),
			stringFlag(flagPool, "",
				"pool `FILE` with a find=URL line for each indexer, reloaded when it changes (this, --assigner or --join is required)"),
			settings.ListFlag(flagAssigner,
				"`URL` of an assigner, whose indexers are added to those of --pool; "+
					"the pool's other assigner is discovered automatically; repeatable"),
			stringFlag(flagAdminToken, "", "`FILE` with a token that the assigners and indexers accept; a viewer's is enough; "+
				"--assigner requires it, unless they run on this machine as the same user"),
			resolverFlag(),
			stringFlag(flagZone, "", "`NAME` of the frontend's zone; lookups prefer the indexers with the same --zone"),
			stringFlag(flagIndexSecret, "", "`FILE` with the pool's index secret, created if missing; "+
				"the secret lets the frontend skip indexers that do not have a multihash"),
			stringFlag(flagFilterMemory, defaultFilterMemory, "`BYTES` of memory for the filters of the indexers' multihashes: "+
				"about 1.3 bytes per multihash, or 0.03 with --filter-dir; 0 to query every indexer in every lookup"),
			stringFlag(flagFilterDir, "",
				"`DIR` that stores the filters across restarts, at about 2 bytes per multihash; without it, they are kept in memory only"),
			settings.ListFlag(flagFrontends, "shard the filters across frontends: give the `URL` of each frontend, including this one; "+
				"a DNS name stands for all of its addresses"),
			cacheFlag(),
			hitMaxAgeFlag(),
			missMaxAgeFlag(),
			boolFlag(flagAllowPrivate, "let the search page check providers at private and loopback addresses too, "+
				"and keep such addresses in the results of --fallback"),
			denylistFlag(),
			metricsFlag(),
			traceFlag(),
			logLevelFlag(),
		}, slices.Concat(fallbackFlags(), joinFlags(), tlsFlags(forDaemon), clientFlags(defaultDrain))...),
		Action: asService(runFrontend),
	}
}

func cacheFlag() cli.Flag {
	return durationFlag(flagCacheFor, frontend.MaxCacheFor,
		"`DURATION`, at most 5s, for which the frontend caches a complete response with results; 0 to query the indexers every time")
}

func cacheFor(c *cli.Context) (time.Duration, error) {
	d := c.Duration(flagCacheFor)
	if d < 0 || d > frontend.MaxCacheFor {
		return 0, misused("--%s %s: give a duration from 0 to %s", flagCacheFor, d, frontend.MaxCacheFor)
	}
	return d, nil
}

// frontendValues parses and validates the flags without side effects. Its error lists every invalid flag.
func frontendValues(c *cli.Context) (frontend.Config, error) {
	cfg := frontend.Config{
		PoolFile: c.String(flagPool), Assigners: settings.ListOf(c, flagAssigner), Resolver: c.String(flagResolver),
		FilterDir: c.String(flagFilterDir), Frontends: settings.ListOf(c, flagFrontends),
		AllowPrivate: c.Bool(flagAllowPrivate), Version: version,
	}
	errs := [9]error{checkResolver(cfg.Resolver)}
	var isMember bool
	isMember, errs[7] = joins(c, replacedInFrontend)
	cfg.CacheFor, errs[1] = cacheFor(c)
	cfg.CachePolicy, errs[5] = cachePolicy(c)
	cfg.ClientLimit, cfg.Draining, errs[2] = clientConfig(c)
	cfg.Fallback, cfg.FallbackRate, errs[8] = fallbackConfig(c)
	cfg.FallbackMerge = c.Bool(flagFallbackMerge)
	cfg.Zone, errs[6] = zone(c)
	cfg.FilterMemory, errs[3] = byteSize(c, flagFilterMemory)
	if cfg.FilterMemory == 0 {
		cfg.FilterMemory = -1
	}
	if cfg.PoolFile != "" {
		if _, err := admin.ReadFrontendPoolLines(cfg.PoolFile); err != nil {
			errs[4] = misused("--%s: %w", flagPool, err)
		}
	}
	if err := errors.Join(errs[:]...); err != nil || isMember {
		return cfg, err
	}
	if c.String(flagIndexSecret) != "" {
		cfg.IndexSecret = make([]byte, secretBytes) // placeholder for Validate; runFrontend loads the real one
	}
	if err := cfg.Validate(); err != nil {
		return cfg, misused("%w", err)
	}
	return cfg, nil
}

func runFrontend(s *service) error {
	doubleMaxProcs()
	c := s.c
	cfg, err := frontendValues(c)
	if err != nil {
		return err
	}
	if file := c.String(flagIndexSecret); file != "" {
		if cfg.IndexSecret, err = loadSecret(file); err != nil {
			return err
		}
	}
	if file := c.String(flagAdminToken); file != "" {
		token, err := api.Reload("token for the assigners", s.log, func() (string, error) { return admin.ReadTokenFile(file) }, file)
		if err != nil {
			return misused("--%s: %w", flagAdminToken, err)
		}
		cfg.Token = token.Get
	}
	if cfg.Denylist, err = s.denylist(nil); err != nil {
		return err
	}
	traces, err := s.traces(c.String(flagListen))
	if err != nil {
		return err
	}
	cfg.Tracers, cfg.Logger = traces.Tracers(), s.log
	cfg.Listener = s.listen(flagListen)
	s.tasks = append(s.tasks, boundGarbage)
	if isMember, _ := joins(c, nil); isMember { // frontendValues has returned any error
		return runJoinedFrontend(s, cfg)
	}
	cfg.Metrics = s.listen(flagMetrics)
	if s.err != nil {
		return s.err
	}
	fe, err := frontend.Open(c.Context, cfg)
	if err != nil {
		return err
	}
	s.tasks = append(s.tasks, fe.Run)
	s.reloads = append(s.reloads, fe.Reload)
	return s.serve(readyLine{ID: fe.ID().String(), HTTP: baseURL(cfg.Listener), Metrics: baseURL(cfg.Metrics)}, frontendLive(fe, cfg))
}

// runJoinedFrontend runs a frontend that gets its assigners and the index secret from the pool that it joins.
func runJoinedFrontend(s *service, cfg frontend.Config) error {
	member, err := s.join(membership.Config{})
	if err != nil {
		return err
	}
	return s.runNode(node.Config{Member: member, Frontend: &cfg}, readyLine{HTTP: baseURL(cfg.Listener)}, func(n *node.Node) settings.Live {
		return frontendLive(n.Frontend, cfg)
	})
}

// frontendLive returns the settings of a frontend that can change while it runs.
func frontendLive(fe *frontend.Frontend, cfg frontend.Config) settings.Live {
	return settings.Live{
		flagCacheFor: changeCache(fe.SetCacheFor), flagClientRate: changeLimit(fe.SetClientLimit),
		flagTrustedProxies: changeLimit(fe.SetClientLimit),
		flagHitMaxAge:      changeCachePolicy(cfg.CachePolicy), flagMissMaxAge: changeCachePolicy(cfg.CachePolicy),
	}
}

func changeCache(set func(time.Duration)) func(*cli.Context) {
	return func(c *cli.Context) { set(c.Duration(flagCacheFor)) }
}
