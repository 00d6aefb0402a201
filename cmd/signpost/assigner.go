package main

import (
	"cmp"
	"crypto/rand"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/hooks"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/internal/serve/membership"
	"github.com/signpost-index/signpost/internal/serve/node"
)

const (
	flagReplication  = cliflag.Replication
	flagGrace        = "grace"
	flagMoves        = "rebalance-moves"
	flagIdentity     = "identity"
	flagIntents      = cliflag.Intents
	flagEvents       = "events"
	flagResolver     = "resolver"
	flagAdvertiseURL = "advertise-url"

	defaultPoll = cliflag.DefaultAssignerPoll
)

func assignerCommand() *cli.Command {
	return &cli.Command{
		Name:  "assigner",
		Usage: "run the assigner, which receives announces and assigns publishers to indexers",
		Description: "For operators of a pool. Example:\n" +
			"  echo 'find=http://INDEXER:3000 ingest=http://INDEXER:3001 admin=http://INDEXER:3002 " +
			"token-file=/etc/signpost/admin-token' > pool.txt\n" +
			"  signpost assigner --pool pool.txt --intents intents.txt --journal journal\n\n" +
			"token-file contains the token for the indexer's admin API. doc/reference/poolfile.md shows how to\n" +
			"create it, and how to start the whole pool. The assigner reloads the pool file when it changes.\n\n" +
			"Open the address of --listen-admin in a browser to view and manage the pool. The address of\n" +
			"--listen shows the same page, read-only and without addresses.",
		Flags: append([]cli.Flag{
			stringFlag(flagListen, ":3001", "`ADDR` to listen on for announces"),
			stringFlag(flagAdvertiseURL, "",
				"base `URL` at which frontends reach --listen; needed behind NAT or with TLS (default: the address that indexers see)"),
			stringFlag(flagPool, "", "pool `FILE` with one line per indexer (this or --join is required)"),
			stringFlag(flagData, "", "with --join: `DIR` for the assigner's files; created if missing"),
			resolverFlag(),
			stringFlag(flagIntents, "", "`FILE` that stores the changes requested with signpost pool, created if missing; "+
				"without this file, the changes are stored only on the indexers"),
			stringFlag(flagEvents, "", "`FILE` to which each event is appended as a JSON line; rotated to FILE.old at 16 MiB"),
			stringFlag(flagListenAdmin, "127.0.0.1:3004", "`ADDR` to listen on for signpost pool and the pool page, or none"),
			durationFlag(flagPollInterval, defaultPoll, "`DURATION` between polls of each indexer's state"),
			boolFlag(flagSecondApproval,
				"require a second operator to confirm drains, removals, upgrades and policy changes (doc/reference/admin.md)"),
			stringFlag(flagIdentity, "",
				"`FILE` with the libp2p identity key, created if missing; without it, each start uses a new identity"),
			drainFlag(defaultDrain, "announces are still accepted"),
			metricsFlag(),
			logLevelFlag(),
			stringFlag(flagJournal, "", "`DIR` that stores announces until an indexer accepts them; without it, "+
				"the assigner refuses an announce that no indexer accepts within 4s"),
			boolFlag(flagForwardGossip, "republish announces received over HTTP on the gossip topic"),
			settings.ListFlag(flagForwardAnnounce,
				"base `URL` of a receiver outside the pool to which every announce is forwarded; repeatable"),
			stringFlag(flagStandbyFor, "", "base `URL` of the pool's primary assigner; makes this assigner a standby, "+
				"which acts only while the primary is unresponsive"),
			boolFlag(flagAllowPrivate, "with --follow: accept publishers at private and loopback addresses; "+
				"set this flag on the indexers too"),
		}, slices.Concat(placementFlags(), followFlags(), poolPortFlags(), adminServerFlags(), gossipFlags(":3003"))...),
		Action: asService(runAssigner),
	}
}

// placementFlags returns the flags that determine where a pool keeps its content.
func placementFlags() []cli.Flag {
	return []cli.Flag{
		&cli.IntFlag{Name: flagReplication, Value: node.DefaultReplication, EnvVars: settings.Env(flagReplication),
			Usage: "number of replicas: each publisher is assigned to `N` indexers; " +
				"without this flag, a pool with a pool file that already has one replica keeps that number"},
		durationFlag(flagGrace, assigner.DefaultGrace,
			"`DURATION` for which an unresponsive indexer keeps its publishers before they are reassigned (doc/manual/pool.md)"),
		&cli.IntFlag{Name: flagMoves, Value: assigner.DefaultMoves, EnvVars: settings.Env(flagMoves), Usage: "move at most `N` " +
			"publishers per hour to balance load; 0 to disable rebalancing"},
	}
}

// placementValues parses and validates the flags of placementFlags. The results have the form of assigner.Config.
func placementValues(c *cli.Context) (replicas int, grace time.Duration, moves int, err error) {
	replicas, grace, moves = c.Int(flagReplication), c.Duration(flagGrace), c.Int(flagMoves)
	switch {
	case replicas < 1:
		err = misused("--%s %d: give 1 or more", flagReplication, replicas)
	case moves < 0:
		err = misused("--%s %d: give a number, or 0 for none", flagMoves, moves)
	case grace <= 0:
		err = misused("--%s %v: give a duration above 0, such as 5m", flagGrace, grace)
	}
	return replicas, grace, cmp.Or(moves, -1), err
}

// assignerValues parses and validates the assigner's flags without side effects. An invalid pool file is a usage error.
func assignerValues(c *cli.Context) (cfg assigner.Config, err error) {
	cfg = assigner.Config{
		PollInterval: c.Duration(flagPollInterval), ReadToken: admin.ReadTokenFile,
		Operating: assigner.Operating{
			PoolFile: c.String(flagPool), Resolver: c.String(flagResolver),
			IntentsFile: c.String(flagIntents), EventsFile: c.String(flagEvents), SecondApproval: c.Bool(flagSecondApproval),
		},
	}
	cfg.AdvertiseURL = c.String(flagAdvertiseURL)
	if _, err := api.ParseBaseURL(cfg.AdvertiseURL); err != nil && cfg.AdvertiseURL != "" {
		return cfg, misused("--%s: %w", flagAdvertiseURL, err)
	}
	if cfg.Replication, cfg.Grace, cfg.Moves, err = placementValues(c); err != nil {
		return cfg, err
	}
	if cfg.PollInterval <= 0 {
		return cfg, misused("--%s %v: give a duration above 0, such as 2s", flagPollInterval, cfg.PollInterval)
	}
	isMember, membersErr := joins(c, replacedInAssigner)
	if membersErr == nil && isMember {
		membersErr = dataGiven(c)
	} else if membersErr == nil {
		membersErr = checkPool(c)
	}
	gossip, gossipErr := gossipConfig(c, nil, discardLogger)
	cfg.Announces, err = announceConfig(c, gossip != nil || gossipErr != nil)
	draining, drainErr := drainConfig(c)
	cfg.Draining = draining
	followed, followErr := followConfig(c)
	cfg.Follow, cfg.FollowOnly, cfg.FollowInterval = followed.urls, followed.only, followed.interval
	cfg.AllowPrivate = c.Bool(flagAllowPrivate)
	return cfg, errors.Join(followErr, drainErr, membersErr, checkResolver(cfg.Operating.Resolver), gossipErr, err)
}

func runAssigner(s *service) error {
	c := s.c
	cfg, err := assignerValues(c)
	if err != nil {
		return err
	}
	if isMember, _ := joins(c, nil); isMember { // assignerValues has returned any error
		return runJoinedAssigner(s, cfg)
	}
	if !s.settings.IsChosen(flagReplication) {
		cfg.Replication = 0 // the default depends on the pool
	}
	if cfg.Operating.Access, err = s.access(); err != nil {
		return err
	}
	if file := c.String(flagIdentity); file != "" {
		cfg.Key, err = loadIdentity(file)
	} else {
		cfg.Key, _, err = crypto.GenerateEd25519Key(rand.Reader)
	}
	if err != nil {
		return err
	}
	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	cfg.Listener, cfg.Operating.Admin = s.listen(flagListen), s.listen(flagListenAdmin)
	metrics := s.listen(flagMetrics)
	cfg.Logger, cfg.Registerer = s.log, reg
	a, ready, err := s.openAssigner(cfg)
	switch {
	case errors.Is(err, admin.ErrNotFound): // no indexer is in the pool file, and no operator has added one
		return misused("--%s: %w", flagPool, err)
	case err != nil:
		return err
	}
	s.onHangup("pool", a.Reload)
	s.serveAt(metrics, a.Health().Beside(promhttp.HandlerFor(reg, promhttp.HandlerOpts{})))
	ready.Metrics = baseURL(metrics)
	return s.serve(ready, settings.Live{})
}

// runJoinedAssigner runs a machine that takes the role of an assigner from those of signpost serve. If two others like it have the
// roles, it only forwards announces until one of them is lost.
func runJoinedAssigner(s *service, cfg assigner.Config) error {
	public := s.listen(flagListen)
	member, err := s.join(membership.Config{Assigner: true})
	if err != nil {
		return err
	}
	gossip, err := gossipConfig(s.c, member.Key(), s.log)
	if err != nil {
		return err
	}
	cfg.Logger = s.log
	node.KeepAssignerFiles(&cfg, s.c.String(flagData))
	daemons := node.Config{Member: member, Assigner: &cfg, Gossip: gossip, Announces: public}
	return s.runNode(daemons, readyLine{HTTP: baseURL(public)}, func(*node.Node) settings.Live { return settings.Live{} })
}

// openAssigner opens an assigner and its gossip node. The service runs and closes both.
func (s *service) openAssigner(cfg assigner.Config) (a *assigner.Assigner, r readyLine, err error) {
	id, err := peer.IDFromPrivateKey(cfg.Key)
	err = cmp.Or(s.err, err)
	if err != nil {
		return nil, r, err
	}
	if cfg.Gossip, err = s.gossip(cfg.Key, cfg.Registerer); err != nil {
		return nil, r, err
	}
	if a, err = assigner.OpenOn(host.Host{Advice: daemonSetup(s.c, nil, cfg.Operating.Admin)}, hooks.Assigner{}, cfg); err != nil {
		return nil, r, err
	}
	s.tasks, s.closers = append(s.tasks, a.Run), append(s.closers, func() error { a.Close(); return nil })
	r = readyLine{Ready: true, ID: id.String(), HTTP: baseURL(cfg.Listener), Admin: baseURL(cfg.Operating.Admin)}
	r.Page = cmp.Or(r.Admin, r.HTTP) + "/"
	if cfg.Gossip != nil {
		r.P2P = text.All(cfg.Gossip.Addrs())
	}
	return a, r, nil
}

func resolverFlag() cli.Flag {
	return stringFlag(flagResolver, "", "`ADDR` (host:port) of the DNS server for names in the pool file (default: the system's)")
}

func checkResolver(addr string) error {
	if addr == "" {
		return nil
	}
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return misused("--%s %q: give host:port of a DNS server, such as 127.0.0.1:53", flagResolver, addr)
	}
	return nil
}

// checkPool validates the pool file.
func checkPool(c *cli.Context) error {
	file := c.String(flagPool)
	if file == "" {
		return misused("--%s is required: a file with one line per indexer: find=URL ingest=URL admin=URL", flagPool)
	}
	_, err := admin.ReadPoolLines(file)
	if err == nil || errors.Is(err, admin.ErrNotFound) { // an empty file is valid; signpost pool add can add indexers
		return nil
	}
	return misused("--%s: %w", flagPool, err)
}

const (
	flagJournal         = "journal"
	flagForwardGossip   = cliflag.ForwardGossip
	flagForwardAnnounce = cliflag.ForwardAnnounce
	flagStandbyFor      = "standby-for"
)

func announceConfig(c *cli.Context, gossip bool) (assigner.AnnounceConfig, error) {
	cfg := assigner.AnnounceConfig{
		Journal:       c.String(flagJournal),
		ForwardGossip: c.Bool(flagForwardGossip),
		ForwardURLs:   settings.ListOf(c, flagForwardAnnounce),
		StandbyFor:    c.String(flagStandbyFor),
	}
	if cfg.ForwardGossip && !gossip {
		return cfg, misused("--%s requires gossip; set --%s or --%s", flagForwardGossip, flagListenP2P, flagGossipPeer)
	}
	for i, u := range cfg.ForwardURLs {
		if _, err := api.ParseBaseURL(u); err != nil {
			return cfg, misused("--%s: %w", flagForwardAnnounce, err)
		}
		if slices.Contains(cfg.ForwardURLs[:i], u) {
			return cfg, misused("--%s %s: given twice", flagForwardAnnounce, u)
		}
	}
	if _, err := api.ParseBaseURL(cfg.StandbyFor); err != nil && cfg.StandbyFor != "" {
		return cfg, misused("--%s: %w", flagStandbyFor, err)
	}
	return cfg, nil
}
