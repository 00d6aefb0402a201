package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/publisher"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/serve/node"
)

const (
	flagIndexers = "indexers"
	flagDemo     = "demo"
	flagExit     = "exit"

	maxDevIndexers    = 64
	devStoreMemory    = 256 << 20
	devIngestMemory   = 128 << 20
	poolWait          = 30 * time.Second // time for the assigner to poll all indexers
	preferredFindPort = "3000"
	preferredAnnounce = "3001"
	preferredAdmin    = "3004" // the port that signpost pool commands connect to by default
	preferredDemo     = "3105" // next to 3104, the default of signpost publish
)

func devCommand() *cli.Command {
	return &cli.Command{
		Name:  "dev",
		Usage: "run a complete pool in one process: an assigner, indexers and a frontend",
		Description: "For new users and developers. Example:\n" +
			"  signpost dev\n" +
			"  signpost dev --demo .\n\n" +
			"The second command also publishes the current directory, finds it through the frontend, fetches\n" +
			"a block, verifies it, and prints how long each step took. The next start without --demo\n" +
			"discards what the demo published.\n\n" +
			"The pool listens on loopback: port 3000 for lookups, 3001 for announces and 3004 for signpost\n" +
			"pool, or any free port if one is in use. doc/manual/quickstart.md has the next steps.",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: flagData, Value: homeDir("dev"), DefaultText: "~/.signpost/dev", EnvVars: settings.Env(flagData),
				Usage: "`DIR` for all data; created if missing"},
			&cli.IntFlag{Name: flagIndexers, Value: 2, EnvVars: settings.Env(flagIndexers), Usage: "`N` indexers, 1 to 64"},
			stringFlag(flagListen, "", "`ADDR` to listen on for lookups (default: 127.0.0.1:3000 or any free port)"),
			stringFlag(flagListenAnnounce, "", "`ADDR` to listen on for announces (default: 127.0.0.1:3001 or any free port)"),
			stringFlag(flagDemo, "", "`PATH` to publish into the pool, find and fetch"),
			boolFlag(flagExit, "with --demo: exit after the demo"),
			boolFlag(flagAllowPrivate, "with --follow: accept the other index's publishers at private and loopback addresses"),
			cacheFlag(),
			hitMaxAgeFlag(),
			missMaxAgeFlag(),
			denylistFlag(),
			freezeFlag(),
			logLevelFlag(),
		}, append(followFlags(), gossipFlags("127.0.0.1:0")...)...),
		Action: asService(runDev),
	}
}

// devPool runs a whole pool in one process. Its components communicate over loopback, as they would over a network.
type devPool struct {
	*service
	dir      string
	indexers indexer.Config // configuration shared by all indexers
	cacheFor time.Duration
	caching  *api.CachePolicy
	members  []admin.PoolMember
	ready    readyLine
	frontend *frontend.Frontend
	freezers []func(float64) // each indexer's SetFreezePercent
	follow   following
}

// devValues parses and validates the flags without side effects. Its error lists every invalid flag.
func devValues(c *cli.Context) (p devPool, err error) {
	errs := [6]error{dataGiven(c)}
	if c.Bool(flagExit) && c.String(flagDemo) == "" {
		errs[1] = misused("--%s requires --%s PATH", flagExit, flagDemo)
	}
	if n := c.Int(flagIndexers); n < 1 || n > maxDevIndexers {
		errs[2] = misused("--%s %d: give a number from 1 to %d", flagIndexers, n, maxDevIndexers)
	}
	p.indexers = indexer.Config{AssignedOnly: true, AllowPrivate: true, StoreMemory: devStoreMemory,
		IngestMemory: devIngestMemory, Version: version}
	p.indexers.FreezePercent, errs[3] = freezePercent(c)
	p.caching, errs[4] = cachePolicy(c)
	p.follow, errs[5] = followConfig(c)
	// Local publishers must keep working, but those of a followed index are untrusted. The assigner refuses the private
	// addresses that such an index lists, and the indexers refuse to reach private addresses indirectly.
	p.indexers.ExplicitPrivateOnly = len(p.follow.urls) > 0 && !c.Bool(flagAllowPrivate)
	p.cacheFor, err = cacheFor(c)
	return p, errors.Join(append(errs[:], err)...)
}

func runDev(s *service) error {
	c := s.c
	p, err := devValues(c)
	if err != nil {
		return err
	}
	p.service, p.indexers.Logger, p.indexers.Processors = s, s.log, doubleMaxProcs()
	if c.String(flagDemo) != "" && !c.IsSet(flagLogLevel) {
		s.level.Set(slog.LevelWarn) // the demo prints its own progress
	}
	if p.dir, err = dataDir(c); err != nil {
		return err
	}
	if p.indexers.Denylist, err = s.denylist(nil); err != nil {
		return err
	}
	if err := p.openPool(); err != nil {
		return err
	}
	poolTasks := p.tasks
	p.tasks = nil
	return node.RunBehind(c.Context, p.runFrontend, poolTasks...)
}

// runFrontend runs the frontend and the demo until ctx is done. With --exit, it also returns when the demo has finished.
func (p *devPool) runFrontend(ctx context.Context) error {
	c := p.c
	if err := p.openFrontend(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	if err := p.openDemo(c.String(flagDemo)); err != nil {
		return err
	}
	p.startup.end()
	// On a terminal, the URLs from printURLs are enough, so print the ready line only for other programs or with
	// --json.
	if c.Bool(flagJSON) || !screen.IsTerminal(c.App.Writer) || !screen.IsTerminal(c.App.ErrWriter) {
		p.ready.print(c)
	}
	p.printURLs()
	return p.run(ctx, settings.Live{
		flagCacheFor:   changeCache(p.frontend.SetCacheFor),
		flagHitMaxAge:  changeCachePolicy(p.caching),
		flagMissMaxAge: changeCachePolicy(p.caching),
		flagFreezeAt: func(c *cli.Context) {
			for _, set := range p.freezers {
				set(c.Float64(flagFreezeAt))
			}
		},
	})
}

// openPool opens the indexers and the assigner.
func (p *devPool) openPool() (err error) {
	if p.indexers.IndexSecret, err = loadSecret(filepath.Join(p.dir, "index-secret")); err != nil {
		return err
	}
	for n := 1; n <= p.c.Int(flagIndexers); n++ {
		if err := p.openIndexer(n); err != nil {
			return err
		}
	}
	return p.openAssigner()
}

func (p *devPool) openIndexer(n int) (err error) {
	cfg := p.indexers
	cfg.DataDir = filepath.Join(p.dir, "indexer-"+strconv.Itoa(n))
	if cfg.Key, err = loadIdentity(filepath.Join(cfg.DataDir, "identity.key")); err != nil {
		return err
	}
	cfg.Find, cfg.Ingest, cfg.Admin = p.listenAt("0"), p.listenAt("0"), p.listenAt("0")
	ix, r, err := p.service.openIndexer(cfg)
	if err != nil {
		return err
	}
	p.freezers = append(p.freezers, ix.SetFreezePercent)
	p.ready.Indexers = append(p.ready.Indexers, r)
	p.members = append(p.members, admin.PoolMember{Find: r.Find, Ingest: r.Ingest, Admin: r.Admin})
	return p.forgetDemo(ix)
}

func (p *devPool) openAssigner() error {
	key, err := loadIdentity(filepath.Join(p.dir, "assigner", "identity.key"))
	if err != nil {
		return err
	}
	_, r, err := p.service.openAssigner(assigner.Config{
		Key: key, Listener: p.listenPreferred(flagListenAnnounce, preferredAnnounce), Members: p.members,
		Replication: 1, PollInterval: defaultPoll, Logger: p.log,
		Follow: p.follow.urls, FollowOnly: p.follow.only, FollowInterval: p.follow.interval, AllowPrivate: p.c.Bool(flagAllowPrivate),
		Announces: assigner.AnnounceConfig{Journal: filepath.Join(p.dir, "assigner", "journal")},
		Operating: assigner.Operating{Admin: p.listenAt(preferredAdmin), IntentsFile: filepath.Join(p.dir, "assigner", "intents")},
	})
	p.ready.Assigner, p.ready.ID = &r, r.ID
	return err
}

// openFrontend waits until the assigner has polled every indexer, and then opens the frontend. With an incomplete list
// of indexers, the frontend could not answer any lookup with "not found".
func (p *devPool) openFrontend(ctx context.Context) error {
	ln := p.listenPreferred(flagListen, preferredFindPort)
	client, err := assigner.NewClient(p.ready.Assigner.Admin, nil, "")
	err = cmp.Or(p.err, err)
	if err != nil {
		return err
	}
	node.AwaitMembers(ctx, client, p.members[0].Find, poolWait) // on timeout, the frontend reports the problem
	p.frontend, err = frontend.Open(ctx, frontend.Config{
		Listener: ln, Members: p.members, Assigner: p.ready.Assigner.HTTP, IndexSecret: p.indexers.IndexSecret, CacheFor: p.cacheFor,
		CachePolicy: p.caching, AllowPrivate: !p.indexers.ExplicitPrivateOnly,
		Denylist: p.indexers.Denylist, Version: version, Logger: p.log,
	})
	if err != nil {
		return err
	}
	p.tasks = append(p.tasks, p.frontend.Run)
	p.ready.Frontend = &readyLine{Ready: true, ID: p.frontend.ID().String(), HTTP: baseURL(ln)}
	return nil
}

// listenPreferred listens at the flag's address. If the flag is not set, it calls listenAt with port.
func (p *devPool) listenPreferred(flag, port string) net.Listener {
	if p.c.String(flag) == "" {
		return p.listenAt(port)
	}
	return p.listen(flag)
}

// listenAt listens on a loopback port, or on any free port if that one is in use. Like listen, it records an error in
// p.err.
func (p *devPool) listenAt(port string) net.Listener {
	ln, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", port))
	if err != nil {
		ln, err = net.Listen("tcp", "127.0.0.1:0")
	}
	p.err = cmp.Or(p.err, err)
	if err == nil {
		p.closeAfter(ln)
	}
	return ln
}

// printURLs prints the pool's URLs to stderr.
func (p *devPool) printURLs() {
	out := p.c.App.ErrWriter
	find := unlessDefault(flagFind, p.ready.Frontend.HTTP, defaultFindURL)
	fmt.Fprintf(out, "\nsignpost dev: a pool of %s, data in %s\n", text.Count(len(p.ready.Indexers), "indexer"), text.Name(p.dir))
	fmt.Fprintf(out, "  lookups    %s   (signpost find CID%s)\n", p.ready.Frontend.HTTP, find)
	fmt.Fprintf(out, "  announces  %s   (signpost publish PATH%s%s)\n", p.ready.Assigner.HTTP,
		unlessDefault(flagAnnounce, p.ready.Assigner.HTTP, defaultAnnounceURL), find)
	fmt.Fprintf(out, "  pool       %s   (signpost pool list%s)\n", p.ready.Assigner.Admin,
		unlessDefault(flagAdmin, p.ready.Assigner.Admin, "http://127.0.0.1:"+preferredAdmin))
	fmt.Fprintf(out, "  pool page  %s   (in a browser)\n", p.ready.Assigner.Page)
	for n, ix := range p.ready.Indexers {
		fmt.Fprintf(out, "  indexer-%d  find %s  ingest %s  admin %s\n", n+1, ix.Find, ix.Ingest, ix.Admin)
	}
	for _, a := range p.ready.Assigner.P2P {
		fmt.Fprintf(out, "  gossip     %s   (topic %s)\n", a, p.c.String(flagTopic))
	}
	fmt.Fprintln(out)
}

// unlessDefault returns " --flag url" for use in an example command, or "" if url is the default.
func unlessDefault(flag, url, byDefault string) string {
	if url == byDefault {
		return ""
	}
	return " --" + flag + " " + url
}

// demoWait is how long the demo waits for its content to be indexed.
const demoWait = 2 * time.Minute

// openDemo adds the demo's tasks, unless path is empty. The demo takes one advertisement through every stage: publish,
// announce, index, find through the frontend, fetch and verify. Its publisher serves the content for as long as the
// pool runs.
func (p *devPool) openDemo(path string) error {
	if path == "" {
		return nil
	}
	dir := filepath.Join(p.dir, "publisher")
	ln := p.listenAt(preferredDemo) // a stable port, because indexers remember it from the last demo
	key, keyErr := loadIdentity(filepath.Join(dir, "identity.key"))
	addr, err := publisher.ParseAddr(baseURL(ln))
	err = cmp.Or(p.err, keyErr, err)
	if err != nil {
		return err
	}
	pub, err := publish.Open(publish.Config{Dir: dir, Key: key, Addrs: []multiaddr.Multiaddr{addr}, Skip: []string{p.dir}, Logger: p.log})
	if err != nil {
		return err
	}
	p.closers = append(p.closers, pub.Close)
	p.serveAt(ln, pub.Handler())
	p.addFiniteTask(p.c.Bool(flagExit), func(ctx context.Context) error { return p.demoSteps(ctx, pub, addr, path) })
	return nil
}

// forgetDemo removes the content of an earlier demo from an indexer, because no publisher serves it any more. With
// --demo it does nothing, because the new demo serves and announces that content again.
func (p *devPool) forgetDemo(ix *indexer.Indexer) error {
	file := filepath.Join(p.dir, "publisher", "identity.key")
	if _, err := os.Stat(file); err != nil || p.c.String(flagDemo) != "" {
		return nil
	}
	key, err := loadIdentity(file)
	if err != nil {
		return err
	}
	id, err := peer.IDFromPrivateKey(key)
	if err != nil {
		return err
	}
	_, err = ix.Roles().Release(p.c.Context, []peer.ID{id})
	return err
}

func (p *devPool) demoSteps(ctx context.Context, pub *publish.Publisher, addr multiaddr.Multiaddr, path string) error {
	s := &stopwatch{w: p.c.App.ErrWriter, last: time.Now(), start: time.Now()}
	added, err := pub.Add(ctx, path, nil)
	if err != nil {
		return fmt.Errorf("--%s: %w", flagDemo, err)
	}
	root := added.Roots[0]
	s.lap("publish", "%s: %s, %s, root %s", path, text.Count(added.Multihashes, "multihash"), screen.Bytes(added.Bytes), root)
	if ad, err := pub.SetAddrs(ctx, []multiaddr.Multiaddr{addr}); err != nil {
		return err
	} else if ad.Defined() {
		s.lap("address", "moved to %s", addr)
	}

	head, err := pub.Head(ctx)
	if err != nil {
		return err
	}
	sender := message.NewSender(api.NewHTTPClient())
	a := message.Announce{Head: head.Head, Publisher: peer.AddrInfo{ID: pub.ID(), Addrs: []multiaddr.Multiaddr{addr}}}
	if err := sender.Send(ctx, p.ready.Assigner.HTTP, a); err != nil {
		return err
	}
	s.lap("announce", "head %s to the assigner", head.Head)

	say := publisher.NewReporter(p.c.App.Writer, p.c.App.ErrWriter, false)
	watches, err := publisher.NewIndexWatches(p.ready.Frontend.HTTP, api.NewHTTPClient(), say)
	if err != nil {
		return err
	}
	watch := watches[0]
	wait, cancel := context.WithTimeout(ctx, demoWait)
	defer cancel()
	if err := watch.AwaitHead(wait, pub.ID(), head.Head, func(context.Context) error { return nil }); err != nil {
		return fmt.Errorf("not indexed within %v: %s", demoWait, watch.Status)
	}
	s.lap("index", "assigned, fetched, verified, stored on disk")

	b, err := lookup(ctx, watch.Client, selection.Query{}, root.Hash())
	if err == nil {
		err = notFound(b, []multihash.Multihash{root.Hash()}, map[string]string{string(root.Hash()): root.String()})
	}
	if err != nil {
		return fmt.Errorf("find: %w", err)
	}
	results := b.Results[0].ProviderResults
	s.lap("find", "GET %s/cid/%s", p.ready.Frontend.HTTP, root)

	block, from, err := fetchBlock(ctx, root, results)
	if err != nil {
		return err
	}
	s.lap("fetch", "%s from %s, verified against the CID", screen.Bytes(int64(len(block))), from)
	next := fmt.Sprintf("Without --%s, the pool keeps running so that you can query it.", flagExit)
	if !p.c.Bool(flagExit) {
		next = fmt.Sprintf("Try it:\n  curl %s/cid/%s", p.ready.Frontend.HTTP, root)
	}
	fmt.Fprintf(s.w, "\n%s\nall in %v. %s\n", resultTable(layoutFor(p.c, s.w), results), time.Since(s.start).Round(time.Millisecond), next)
	return nil
}

// stopwatch prints each step with the time it took.
type stopwatch struct {
	w           io.Writer
	start, last time.Time
}

func (s *stopwatch) lap(step, format string, args ...any) {
	now := time.Now()
	fmt.Fprintf(s.w, "%-9s %8v  %s\n", step, now.Sub(s.last).Round(100*time.Microsecond), fmt.Sprintf(format, args...))
	s.last = now
}
