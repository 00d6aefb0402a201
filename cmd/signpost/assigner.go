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
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/text"
)

const (
	flagReplication  = "replication"
	flagGrace        = "grace"
	flagMoves        = "rebalance-moves"
	flagIdentity     = "identity"
	flagIntents      = "intents"
	flagEvents       = "events"
	flagResolver     = "resolver"
	flagAdvertiseURL = "advertise-url"

	defaultPoll = 2 * time.Second
)

func assignerCommand() *cli.Command {
	return &cli.Command{
		Name:  "assigner",
		Usage: "run the assigner: it takes announces and gives each publisher to an indexer",
		Description: "For operators of a pool. Example:\n" +
			"  echo 'find=http://INDEXER:3000 ingest=http://INDEXER:3001 admin=http://INDEXER:3002 token-file=/etc/signpost/admin-token' > pool.txt\n" +
			"  signpost assigner --pool pool.txt --intents intents.txt --journal journal\n\n" +
			"token-file has the token of the indexer's admin port. doc/manual/install.md shows how to make it,\n" +
			"and how to start the whole pool. The assigner reads the pool file again when it changes.\n\n" +
			"Open the address of --listen-admin in a browser to see the pool and change it. The\n" +
			"address of --listen shows the same page, read-only.",
		Flags: append([]cli.Flag{
			stringFlag(flagListen, ":3001", "`ADDR` for announces"),
			stringFlag(flagAdvertiseURL, "",
				"base `URL` at which frontends reach --listen; needed behind NAT or with TLS (default: the address that indexers see)"),
			stringFlag(flagPool, "", "pool `FILE` with a line for each indexer (required)"),
			resolverFlag(),
			stringFlag(flagIntents, "", "`FILE` for the requests of signpost pool, created if missing; without it, only the indexers store them"),
			stringFlag(flagEvents, "", "`FILE` that gets a JSON line for each event; at 16 MiB it becomes FILE.old"),
			stringFlag(flagListenAdmin, "127.0.0.1:3004", "`ADDR` for signpost pool and the pool page, or none"),
			&cli.IntFlag{Name: flagReplication, Value: 1, EnvVars: settings.Env(flagReplication), Usage: "`N` indexers that own each publisher"},
			durationFlag(flagPollInterval, defaultPoll, "`DURATION` between two reads of each indexer's state"),
			durationFlag(flagGrace, assigner.DefaultGrace, "`DURATION` for which an indexer that does not answer keeps its publishers; then they go to others (doc/manual/pool.md)"),
			&cli.IntFlag{Name: flagMoves, Value: assigner.DefaultMoves, EnvVars: settings.Env(flagMoves), Usage: "at most `N` publishers an hour to move for even load; 0 for none"},
			boolFlag(flagSecondApproval, "have drains, removals, upgrades and changes of policy wait until a second operator confirms them (doc/manual/security.md)"),
			stringFlag(flagIdentity, "", "`FILE` with the libp2p identity key, made if missing; without it each start has a new identity"),
			drainFlag(defaultDrain, "announces are still taken"),
			metricsFlag(),
			logLevelFlag(),
			stringFlag(flagJournal, "", "`DIR` that keeps announces until an indexer takes them; without it the assigner refuses an announce that no indexer takes within 4s"),
			boolFlag(flagForwardGossip, "publish announces that came by HTTP to the gossip topic too"),
			settings.ListFlag(flagForwardAnnounce, "base `URL` of another receiver, outside the pool, for every announce; repeatable"),
			stringFlag(flagStandbyFor, "", "base `URL` of another assigner of the pool: this one stands by, and acts only while that one does not answer"),
			boolFlag(flagAllowPrivate, "with --follow: accept publishers at private and loopback addresses; indexers need it too"),
		}, slices.Concat(followFlags(), adminServerFlags(), gossipFlags(":3003"))...),
		Action: asService(runAssigner),
	}
}

// assignerValues parses and validates the assigner's flags without side effects. An invalid pool file is a usage error.
func assignerValues(c *cli.Context) (cfg assigner.Config, err error) {
	cfg = assigner.Config{
		Replication: c.Int(flagReplication), PollInterval: c.Duration(flagPollInterval), Grace: c.Duration(flagGrace), Moves: c.Int(flagMoves), ReadToken: admin.ReadTokenFile,
		Operating: assigner.Operating{
			PoolFile: c.String(flagPool), Resolver: c.String(flagResolver),
			IntentsFile: c.String(flagIntents), EventsFile: c.String(flagEvents), SecondApproval: c.Bool(flagSecondApproval),
		},
	}
	cfg.AdvertiseURL = c.String(flagAdvertiseURL)
	if _, err := api.ParseBaseURL(cfg.AdvertiseURL); err != nil && cfg.AdvertiseURL != "" {
		return cfg, misused("--%s: %v", flagAdvertiseURL, err)
	}
	switch {
	case cfg.Replication < 1:
		return cfg, misused("--%s %d: give 1 or more", flagReplication, cfg.Replication)
	case cfg.PollInterval <= 0:
		return cfg, misused("--%s %v: give a duration above 0, such as 2s", flagPollInterval, cfg.PollInterval)
	case cfg.Moves < 0:
		return cfg, misused("--%s %d: give a number, or 0 for none", flagMoves, cfg.Moves)
	case cfg.Grace <= 0:
		return cfg, misused("--%s %v: give a duration above 0, such as 5m", flagGrace, cfg.Grace)
	case cfg.Moves == 0:
		cfg.Moves = -1 // assigner.Config uses -1 for no moves
	}
	gossip, gossipErr := gossipConfig(c, nil, quiet)
	cfg.Announces, err = announceConfig(c, gossip != nil || gossipErr != nil)
	draining, drainErr := drainConfig(c)
	cfg.Draining = draining
	var followErr error
	cfg.Follow, cfg.FollowInterval, followErr = followConfig(c)
	cfg.AllowPrivate = c.Bool(flagAllowPrivate)
	return cfg, errors.Join(followErr, drainErr, checkPool(c), checkResolver(cfg.Operating.Resolver), gossipErr, err)
}

func runAssigner(s *service) error {
	c := s.c
	cfg, err := assignerValues(c)
	if err != nil {
		return err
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
	case errors.Is(err, admin.ErrNotFound): // neither the pool file nor the intents have a member
		return misused("--%s: %v", flagPool, err)
	case err != nil:
		return err
	}
	s.reload("pool", a.Reload)
	s.serveAt(metrics, a.Health().Beside(promhttp.HandlerFor(reg, promhttp.HandlerOpts{})))
	ready.Metrics = baseURL(metrics)
	return s.serve(ready, settings.Live{})
}

// openAssigner opens an assigner and its gossip node. The service runs and closes both.
func (s *service) openAssigner(cfg assigner.Config) (a *assigner.Assigner, r readyLine, err error) {
	id, err := peer.IDFromPrivateKey(cfg.Key)
	if err = cmp.Or(s.err, err); err != nil {
		return nil, r, err
	}
	if cfg.Gossip, err = s.gossip(cfg.Key, cfg.Registerer); err != nil {
		return nil, r, err
	}
	if a, err = assigner.Open(cfg); err != nil {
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
	if err == nil || errors.Is(err, admin.ErrNotFound) { // an empty file is valid if the intents add members
		return nil
	}
	return misused("--%s: %v", flagPool, err)
}

const (
	flagJournal         = "journal"
	flagForwardGossip   = "forward-gossip"
	flagForwardAnnounce = "forward-announce"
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
		return cfg, misused("--%s: there is no gossip; give --%s or --%s", flagForwardGossip, flagListenP2P, flagGossipPeer)
	}
	for i, u := range cfg.ForwardURLs {
		if _, err := api.ParseBaseURL(u); err != nil {
			return cfg, misused("--%s: %v", flagForwardAnnounce, err)
		}
		if slices.Contains(cfg.ForwardURLs[:i], u) {
			return cfg, misused("--%s %s: given twice", flagForwardAnnounce, u)
		}
	}
	if _, err := api.ParseBaseURL(cfg.StandbyFor); err != nil && cfg.StandbyFor != "" {
		return cfg, misused("--%s: %v", flagStandbyFor, err)
	}
	return cfg, nil
}
