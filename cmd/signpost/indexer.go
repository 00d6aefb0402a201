package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/cluster/hooks"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/internal/serve/membership"
	"github.com/signpost-index/signpost/internal/serve/node"
)

const (
	flagListenFind    = cliflag.ListenFind
	flagListenIngest  = cliflag.ListenIngest
	flagAssignedOnly  = cliflag.AssignedOnly
	flagAllowPrivate  = cliflag.AllowPrivate
	flagFreezeAt      = cliflag.FreezeAt
	flagDiskQuota     = "disk-quota"
	flagDiskReserve   = "disk-reserve"
	flagNoFilter      = "no-filter"
	flagStoreMemory   = "store-memory"
	flagIngestMemory  = "ingest-memory"
	flagAnyPublisher  = cliflag.AnyPublisher
	flagPublisherRate = "publisher-rate"
	flagPublisherAds  = "publisher-ads"
	flagPublisherByte = "publisher-bytes"
	flagFetchTimeout  = cliflag.FetchTimeout
	flagMirror        = cliflag.Mirror
	flagMirrorFrom    = cliflag.MirrorFrom
	flagMirrorPrune   = "mirror-prune"
	flagListenMirror  = "listen-mirror"
	flagAwayFor       = "away-for"
	flagScrubInterval = "scrub-interval"

	// leaveTimeout is how long an indexer in a pool may take to prepare for its exit. Unless other replicas are behind, it needs less
	// than the 10 s after which docker stop kills the process.
	leaveTimeout = 30 * time.Second

	defaultStoreMemory  = "1GiB"
	defaultIngestMemory = "512MiB"
	// runtimeMemoryBytes is the memory that the process needs in addition to the store and ingest, for example for HTTP
	// and libp2p buffers. Of this amount, codeBytes is for the binary itself, which the Go runtime does not manage.
	runtimeMemoryBytes = 128 << 20
	codeBytes          = 64 << 20
)

func indexerCommand() *cli.Command {
	return &cli.Command{
		Name:  "indexer",
		Usage: "run an indexer, which fetches publishers' chains, stores their multihashes and answers lookups",
		Description: "For operators. Example:\n" +
			"  signpost indexer --data ~/.signpost/indexer\n\n" +
			"This indexer is standalone: it accepts announces from any publisher, and serves everything that\n" +
			"a frontend does, including /routing/v1. In a pool, add --join and --token-file, or use\n" +
			"--assigned-only with a pool file. The assigner then chooses its publishers, and the frontends\n" +
			"serve clients. doc/reference/poolfile.md shows both.",
		Flags: append([]cli.Flag{
			stringFlag(flagData, "", "`DIR` for all data; created if missing (required)"),
			stringFlag(flagListenFind, ":3000", "`ADDR` to listen on for lookups"),
			stringFlag(flagListenIngest, ":3001", "`ADDR` to listen on for announces"),
			stringFlag(flagListenAdmin, "127.0.0.1:3002", "`ADDR` to listen on for the admin API"),
			metricsFlag(),
			boolFlag(flagAssignedOnly, "ingest only publishers that an assigner has assigned"),
			stringFlag(flagZone, "", "`NAME` of the indexer's data centre or rack; a pool keeps its replicas in different zones"),
			boolFlag(flagAllowPrivate,
				"fetch from publishers at private and loopback addresses, and return such provider addresses to clients"),
			boolFlag(flagAnyPublisher,
				"let every publisher publish for every provider, except where the policy forbids it (doc/manual/policy.md)"),
			stringFlag(flagPublisherRate, "0", "fetch at most `BYTES` per second from each publisher; 0 for no limit"),
			&cli.Int64Flag{Name: flagPublisherAds, EnvVars: settings.Env(flagPublisherAds),
				Usage: "ingest an average of at most `COUNT` new advertisements per hour from each publisher; 0 for no limit"},
			stringFlag(flagPublisherByte, "0", "fetch an average of at most `BYTES` per hour from each publisher; 0 for no limit"),
			durationFlag(flagFetchTimeout, ipnihttp.DefaultMaxTimeout,
				"longest `TIME` to wait for a slow publisher's response; "+
					"the timeout starts at 20s and triples with each retry up to this limit"),
			stringFlag(flagMirror, "",
				"`URL` of a directory or bucket (s3://BUCKET/PREFIX) to which the indexer copies each "+
					"applied advertisement with its entries"),
			durationFlag(flagMirrorPrune, 0,
				"drop the entries of contexts from --mirror once they have been removed for this `TIME`, such as 168h; 0 keeps them"),
			stringFlag(flagMirrorFrom, "", "`URL` of a mirror to try before fetching from the publisher; "+
				"may be another indexer's --listen-mirror"),
			stringFlag(flagListenMirror, none,
				"`ADDR` that serves --mirror over HTTP to other indexers, including storetheindex, or none"),
			hitMaxAgeFlag(),
			missMaxAgeFlag(),
			denylistFlag(),
			freezeFlag(),
			stringFlag(flagDiskQuota, "0", "`BYTES` of disk for the whole data directory, such as 500GiB: "+
				"the indexer freezes when usage reaches --freeze-at percent of this quota; 0 for the entire disk"),
			stringFlag(flagDiskReserve, reserveAuto, "`BYTES` to keep free on the store's disk: below this, "+
				"the indexer ingests no new content (doc/manual/pool.md); 0 for none, auto for 4 times --store-memory plus 256MiB"),
			stringFlag(flagStoreMemory, defaultStoreMemory, "`BYTES` of memory for the store, at least 64MiB"),
			stringFlag(flagIngestMemory, defaultIngestMemory, "`BYTES` of memory for fetching and decoding, at least 32MiB"),
			&cli.StringFlag{Name: flagIndexSecret, DefaultText: "index-secret in --data", EnvVars: settings.Env(flagIndexSecret),
				Usage: "`FILE` with the pool's index secret; created if missing"},
			traceFlag(),
			durationFlag(flagAwayFor, 30*time.Second, "`TIME` that a restart may take; the indexer keeps its publishers for "+
				"at least this long; with 0, it exits on SIGTERM without waiting for other replicas"),
			durationFlag(flagScrubInterval, indexer.DefaultScrubInterval,
				"`TIME` between two background reads of the whole store, which find damage; 0 disables them"),
			boolFlag(flagNoFilter, "do not send frontends a filter of this indexer's multihashes; "+
				"frontends then query this indexer in every lookup"),
			logLevelFlag(),
			durationFlag(flagPollInterval, indexer.DefaultPollInterval, "`TIME` without contact after which the indexer polls a "+
				"publisher; 0 disables polling, and therefore also --deactivate-after and --remove-after"),
			durationFlag(flagPollRetry, indexer.DefaultPollRetry,
				"`TIME` between polls of an unresponsive publisher; 0 to use --poll-interval"),
			durationFlag(flagDeactivateAfter, indexer.DefaultDeactivateAfter,
				"omit a publisher's providers from lookups after its polls have failed for this `TIME`; 0 for never"),
			durationFlag(flagRemoveAfter, indexer.DefaultRemoveAfter,
				"remove a publisher's content after its polls have failed for this `TIME`; 0 for never"),
			stringFlag(flagListenRelay, none,
				"`ADDR` on which to serve as the remote value store of a storetheindex daemon (doc/reference/storetheindex.md), or none"),
			stringFlag(flagRelayToken, "", "`FILE` with the password that the client of --listen-relay must put in its URL; "+
				"required unless --listen-relay is a loopback address"),
		}, slices.Concat(followFlags(), fallbackFlags(), poolPortFlags(), adminServerFlags(), clientFlags(0), gossipFlags(":3003"))...),
		Action: restartIfAsked(asService(runIndexer)),
	}
}

// indexerValues parses and validates the flags without side effects. Its error lists every invalid flag.
func indexerValues(c *cli.Context) (cfg indexer.Config, err error) {
	cfg = indexer.Config{
		Version: version, AssignedOnly: c.Bool(flagAssignedOnly), AllowPrivate: c.Bool(flagAllowPrivate),
		AnyPublisher: c.Bool(flagAnyPublisher), NoFilter: c.Bool(flagNoFilter),
	}
	errs := [10]error{dataGiven(c)}
	var isMember bool
	isMember, errs[8] = joins(c, replacedInIndexer)
	cfg.AssignedOnly = cfg.AssignedOnly || isMember && c.Command.Name != "serve"
	cfg.Polling, errs[1] = pollConfig(c)
	cfg.ClientLimit, cfg.Draining, errs[2] = clientConfig(c)
	cfg.MirrorTo, cfg.MirrorFrom, errs[3] = mirrorURLs(c)
	cfg.FreezePercent, errs[4] = freezePercent(c)
	var followed following
	followed, errs[5] = followConfig(c)
	cfg.Follow, cfg.FollowOnly, cfg.FollowInterval = followed.urls, followed.only, followed.interval
	cfg.Fallback, cfg.FallbackRate, errs[9] = fallbackConfig(c)
	cfg.FallbackMerge = c.Bool(flagFallbackMerge)
	cfg.Zone, errs[6] = zone(c)
	cfg.CachePolicy, errs[7] = cachePolicy(c)
	err = errors.Join(errs[:]...)
	sizes := map[string]*int64{flagDiskQuota: &cfg.DiskQuotaBytes, flagStoreMemory: &cfg.StoreMemory, flagIngestMemory: &cfg.IngestMemory,
		flagPublisherRate: &cfg.PublisherRate, flagPublisherByte: &cfg.PublisherAllowance.BytesAnHour}
	if c.String(flagDiskReserve) != reserveAuto {
		sizes[flagDiskReserve] = &cfg.DiskReserveBytes
	}
	for flag, to := range sizes {
		size, sizeErr := byteSize(c, flag)
		*to = size
		if flag == flagDiskReserve && size == 0 {
			*to = -1
		}
		err = errors.Join(err, sizeErr)
	}
	cfg.PublisherAllowance.AdsAnHour = c.Int64(flagPublisherAds)
	cfg.AwayFor = c.Duration(flagAwayFor)
	cfg.ScrubInterval = cmp.Or(c.Duration(flagScrubInterval), -1)
	cfg.MirrorPruneInterval = c.Duration(flagMirrorPrune)
	cfg.FetchTimeout = c.Duration(flagFetchTimeout)
	switch {
	case err != nil:
	case cfg.AssignedOnly && len(cfg.Follow) > 0:
		err = misused("--%s cannot be combined with --%s: in a pool, give it to the assigner", flagFollow, flagAssignedOnly)
	case cfg.AssignedOnly && cfg.Fallback != "":
		err = misused("--%s does not apply to an indexer of a pool: give it to the frontends", flagFallback)
	case cfg.AwayFor < 0 || cfg.AwayFor > admin.MaxHold:
		err = misused("--%s %v: give a duration from 0s to %v", flagAwayFor, cfg.AwayFor, admin.MaxHold)
	case c.Duration(flagScrubInterval) != 0 && c.Duration(flagScrubInterval) < time.Second:
		err = misused("--%s %v: give a duration of at least 1s, such as 168h, or 0", flagScrubInterval, c.Duration(flagScrubInterval))
	case cfg.MirrorPruneInterval != 0 && cfg.MirrorPruneInterval < time.Second:
		err = misused("--%s %v: give a duration of at least 1s, such as 168h, or 0", flagMirrorPrune, cfg.MirrorPruneInterval)
	case cfg.MirrorPruneInterval != 0 && c.String(flagMirror) == "":
		err = misused("--%s needs --%s", flagMirrorPrune, flagMirror)
	case cfg.FetchTimeout < time.Second:
		err = misused("--%s %v: give a duration of at least 1s, such as 5m", flagFetchTimeout, cfg.FetchTimeout)
	case cfg.PublisherAllowance.AdsAnHour < 0:
		err = misused(
			"--%s %d: give a number of advertisements per hour, or 0 for no limit", flagPublisherAds, cfg.PublisherAllowance.AdsAnHour)
	case cfg.StoreMemory < minStoreMemory || cfg.IngestMemory < minIngestMemory:
		err = misused("--%s needs at least 64MiB and --%s at least 32MiB", flagStoreMemory, flagIngestMemory)
	}
	return cfg, err
}

// mirrorURLs returns the values of --mirror and --mirror-from, and rejects unsupported combinations.
func mirrorURLs(c *cli.Context) (to, from string, err error) {
	to, from = c.String(flagMirror), c.String(flagMirrorFrom)
	overHTTP := func(url string) bool {
		return strings.HasPrefix(url, "http://") || strings.HasPrefix(url, "https://")
	}
	switch {
	case overHTTP(to):
		return "", "", misused("--%s: a mirror on an HTTP server is read-only; give a directory or s3://BUCKET/PREFIX", flagMirror)
	case c.String(flagListenMirror) == none:
	case to == "" && from == "":
		return "", "", misused("--%s: there is no mirror to serve; set --%s to a directory or s3://BUCKET/PREFIX, "+
			"to which the indexer then writes applied advertisements", flagListenMirror, flagMirror)
	case to == "" && overHTTP(from):
		return "", "", misused(
			"--%s: the mirror in --%s is already on an HTTP server; point other indexers at that server, or add --%s",
			flagListenMirror, flagMirrorFrom, flagMirror)
	}
	return to, from, nil
}

func freezeFlag() cli.Flag {
	return &cli.Float64Flag{Name: flagFreezeAt, Value: indexer.DefaultFreezePercent, EnvVars: settings.Env(flagFreezeAt),
		Usage: "disk usage in `PERCENT` at which an indexer freezes and stops ingesting new content; " +
			"negative to disable automatic freezing"}
}

func freezePercent(c *cli.Context) (float64, error) {
	p := c.Float64(flagFreezeAt)
	if p == 0 || p > 100 || math.IsNaN(p) {
		return 0, misused("--%s %v: give a percentage above 0 and up to 100, or a negative number for never", flagFreezeAt, p)
	}
	return p, nil
}

// reserveAuto is the value of --disk-reserve that lets the store choose the reserve.
const reserveAuto = "auto"

const (
	minStoreMemory  = 64 << 20
	minIngestMemory = 32 << 20
)

func runIndexer(s *service) error {
	c := s.c
	cfg, err := indexerValues(c)
	if err != nil {
		return err
	}
	if isMember, _ := joins(c, nil); isMember { // indexerValues has returned any error
		return runJoinedIndexer(s, cfg)
	}
	if cfg.RelayToken, err = relayToken(c, s.log); err != nil {
		return err
	}
	if cfg.Access, err = s.access(); err != nil {
		return err
	}
	if err := s.indexerFiles(&cfg); err != nil {
		return err
	}
	if err := s.prepareIndexer(&cfg, cfg.AssignedOnly); err != nil {
		return err
	}
	cfg.Find, cfg.Ingest, cfg.Admin = s.listen(flagListenFind), s.listen(flagListenIngest), s.listen(flagListenAdmin)
	cfg.Metrics, cfg.Relay = s.listen(flagMetrics), s.listen(flagListenRelay)
	if err := s.awaitUpgradeOfPool(cfg); err != nil {
		return err
	}
	ix, ready, err := s.openIndexer(cfg)
	if err != nil {
		return err
	}
	return s.serve(ready, indexerLive(ix, cfg))
}

// runJoinedIndexer runs an indexer that serves only its pool port.
func runJoinedIndexer(s *service, cfg indexer.Config) error {
	member, err := s.join(membership.Config{Indexer: true})
	if err != nil {
		return err
	}
	if cfg.Gossip, err = gossipConfig(s.c, member.Key(), s.log); err != nil {
		return err
	}
	if err := s.prepareIndexer(&cfg, true); err != nil {
		return err
	}
	return s.runNode(node.Config{Member: member, Indexer: &cfg}, readyLine{}, func(n *node.Node) settings.Live {
		return indexerLive(n.Indexer(), cfg)
	})
}

// indexerLive returns the settings of an indexer that can change while it runs.
func indexerLive(ix *indexer.Indexer, cfg indexer.Config) settings.Live {
	return settings.Live{
		flagFreezeAt:   func(c *cli.Context) { ix.SetFreezePercent(c.Float64(flagFreezeAt)) },
		flagClientRate: changeLimit(ix.SetClientLimit), flagTrustedProxies: changeLimit(ix.SetClientLimit),
		flagHitMaxAge: changeCachePolicy(cfg.CachePolicy), flagMissMaxAge: changeCachePolicy(cfg.CachePolicy),
	}
}

// prepareIndexer completes the configuration of an indexer that is the main user of its process: it connects the indexer to the
// log and the signals, and sets the limits of the Go runtime.
func (s *service) prepareIndexer(cfg *indexer.Config, inPool bool) (err error) {
	c := s.c
	cfg.DataDir, cfg.Logger, cfg.LogLevel = c.String(flagData), s.log, s.level
	for _, note := range doubtfulLimits(c) {
		s.log.Warn("check this setting", "problem", note)
	}
	setMemory := func() { limitMemory(goMemory(*cfg)) }
	if cfg.Denylist, err = s.denylist(setMemory); err != nil {
		return err
	}
	traces, err := s.traces(cfg.DataDir)
	if err != nil {
		return err
	}
	cfg.Tracers, cfg.Roots = traces.Tracers(), s.tls.Roots
	cfg.Reload = func() error { return syscall.Kill(os.Getpid(), syscall.SIGHUP) }
	cfg.Mirror = s.listen(flagListenMirror)
	switch {
	case !inPool:
		cfg.AwayFor = 0
	case cfg.AwayFor > 0:
		cfg.Draining, s.shutdownDelay = c.Context.Done(), leaveTimeout
		drained, stop := withDelayedCancel(c.Context, c.Duration(flagDrainFor))
		context.AfterFunc(s.ended, stop)
		cfg.Left = func() { context.AfterFunc(drained, s.end) }
	}
	cfg.Processors = doubleMaxProcs()
	s.fitMemory(cfg)
	setMemory()
	return nil
}

// indexerFiles creates the data directory, loads or creates the keys, and configures gossip.
func (s *service) indexerFiles(cfg *indexer.Config) (err error) {
	if cfg.DataDir, err = dataDir(s.c); err != nil {
		return err
	}
	if cfg.Key, err = loadIdentity(filepath.Join(cfg.DataDir, "identity.key")); err != nil {
		return err
	}
	if cfg.IndexSecret, err = loadSecret(cmp.Or(s.c.String(flagIndexSecret), filepath.Join(cfg.DataDir, "index-secret"))); err != nil {
		return err
	}
	cfg.Gossip, err = gossipConfig(s.c, cfg.Key, s.log)
	return err
}

// goMemory returns the memory limit for the Go runtime: the configured memory, minus the memory outside the Go heap.
// Near the limit, the garbage collector runs more often, which keeps the process within its budget.
func goMemory(cfg indexer.Config) int64 {
	return cfg.StoreMemory + cfg.IngestMemory - cfg.OffHeapBytes() + runtimeMemoryBytes - codeBytes + 2*cfg.Denylist.MemoryBytes()
}

// openIndexer opens an indexer. The service runs and closes it.
func (s *service) openIndexer(cfg indexer.Config) (ix *indexer.Indexer, r readyLine, err error) {
	if s.err != nil {
		return nil, r, s.err
	}
	machine := host.Host{Advice: daemonSetup(s.c, cfg.Admin, nil)}
	if ix, err = indexer.OpenOn(machine, nil, hooks.Indexer{CaughtUp: s.notifySystemd}, cfg); err != nil {
		return nil, r, err
	}
	s.tasks, s.closers = append(s.tasks, ix.Run), append(s.closers, ix.Close)
	r = readyLine{
		Ready: true, ID: ix.ID().String(),
		Find: baseURL(cfg.Find), Ingest: baseURL(cfg.Ingest), Admin: baseURL(cfg.Admin), Metrics: baseURL(cfg.Metrics),
	}
	r.describeIndexer(ix, cfg)
	return ix, r, nil
}

const (
	flagPollInterval    = cliflag.PollInterval
	flagPollRetry       = cliflag.PollRetry
	flagDeactivateAfter = cliflag.DeactivateAfter
	flagRemoveAfter     = cliflag.RemoveAfter
)

// pollConfig parses the polling flags. A flag value of 0 means never, which PollConfig represents as -1.
func pollConfig(c *cli.Context) (p indexer.PollConfig, err error) {
	for name, to := range map[string]*time.Duration{
		flagPollInterval: &p.Interval, flagPollRetry: &p.Retry, flagDeactivateAfter: &p.DeactivateAfter, flagRemoveAfter: &p.RemoveAfter,
	} {
		d := c.Duration(name)
		if d != 0 && d < time.Second {
			return p, misused("--%s %v: give a duration of at least 1s, such as 24h, or 0", name, d)
		}
		*to = d
		if d == 0 {
			*to = -1
		}
	}
	return p, nil
}

const (
	flagListenRelay = "listen-relay"
	flagRelayToken  = "relay-token-file"
)

// relayToken returns a function that yields the current token for --listen-relay, or nil if there is no token. It
// returns an error in two cases: other machines can reach the relay but no token is set, or the relay is enabled on a
// member of a pool.
func relayToken(c *cli.Context, log *slog.Logger) (func() string, error) {
	addr, file := c.String(flagListenRelay), c.String(flagRelayToken)
	if addr == none {
		return nil, nil
	}
	if err := checkListen(c, flagListenRelay); err != nil {
		return nil, err
	}
	if c.Bool(flagAssignedOnly) {
		return nil, misused("--%s: a pool cannot move or replicate content while storetheindex writes it; "+
			"run the relay on an indexer without --%s", flagListenRelay, flagAssignedOnly)
	}
	if file == "" {
		if admin.CheckListen(addr, false, false) != nil {
			return nil, misused("--%s %s: other machines can reach this address, and could change the index; "+
				"give --%s a file with a secret, or listen on 127.0.0.1", flagListenRelay, addr, flagRelayToken)
		}
		return nil, nil
	}
	token, err := api.Reload("relay token", log, func() (string, error) { return admin.ReadTokenFile(file) }, file)
	if err != nil {
		return nil, misused("--%s: %w", flagRelayToken, err)
	}
	return token.Get, nil
}
