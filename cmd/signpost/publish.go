package main

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/publisher"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/ingest/ipnisync/streams"
	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/text"
)

const (
	flagAnnounce       = "announce"
	flagPublisherAddr  = cliflag.PublisherAddr
	flagProviderAddr   = cliflag.ProviderAddr
	flagMetadata       = "metadata"
	flagUpdateMetadata = cliflag.UpdateMetadata
	flagRemove         = cliflag.Remove
	flagWait           = cliflag.Wait
	flagWaitLimit      = cliflag.WaitLimit
	flagHidden         = "hidden"
	flagCodec          = "codec"
	flagCIDProfile     = "cid-profile"
	flagCIDs           = cliflag.CIDs
	flagAllowEmpty     = cliflag.AllowEmpty

	defaultAnnounceURL = "http://127.0.0.1:3001"
	defaultFindURL     = "http://127.0.0.1:3000"
)

func publishCommand() *cli.Command {
	return &cli.Command{
		Name:      "publish",
		Usage:     "publish files, directories or CARs: advertise, announce and serve them",
		ArgsUsage: "[PATH...]",
		Description: "For storage providers. Example:\n" +
			"  signpost publish ./photos\n" +
			"  signpost publish --remove ./photos --wait\n" +
			"  signpost publish --update-metadata bitswap,ipfs-gateway-http --wait\n\n" +
			"The command adds the content to your chain of advertisements and announces it. Then it serves\n" +
			"the chain, and the content as a trustless gateway, until you stop it. With --wait, it exits\n" +
			"once the pool has indexed everything. While one process serves a --data directory, other runs\n" +
			"pass their changes to it and exit.\n\n" +
			"Each --remove takes one value: repeat it, separate names with commas, or name a directory to\n" +
			"withdraw everything that was published from it. To publish in the same run, put PATH first.\n\n" +
			"With --cids, the command only advertises CIDs, and the node at --provider-addr serves them. The\n" +
			"list has one CID per line, as \"ipfs pin ls\", \"ipfs pin remote ls\" and \"ipfs-cluster-ctl pin ls\"\n" +
			"print them, and at most 10 million lines. It replaces the previous list from the same file, and\n" +
			"indexes fetch little more than the difference. A list from a pipe may be incomplete, so it\n" +
			"withdraws nothing: its CIDs are added to the list named stdin.\n\n" +
			"Signpost's secrets, data directories and backups, and private keys are never published.\n\n" +
			"Back up the --data directory: it contains your identity and the chain, which the next run\n" +
			"continues. doc/manual/providers.md has more details, including for Boost and Curio.",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: flagData, Value: homeDir("publish"), DefaultText: "~/.signpost/publish", EnvVars: settings.Env(flagData),
				Usage: "`DIR` with the identity, the chain and the CARs"},
			&cli.StringFlag{Name: flagListen, Value: ":" + defaultPublishPort, EnvVars: settings.Env(flagListen),
				DefaultText: "port " + defaultPublishPort + ", on loopback unless it announces or advertises to other machines",
				Usage:       "`ADDR` that serves the chain and the content"},
			settings.ListFlag(flagAnnounce,
				"`URL` of an assigner or indexer to announce to, or none; repeatable (default: "+defaultAnnounceURL+
					", or else a local \"serve\" at --find)"),
			stringFlag(flagFind, defaultFindURL,
				"`URL` of a frontend or indexer at which to check that everything is indexed, or none; separate several with commas"),
			settings.ListFlag(flagPublisherAddr,
				"`ADDR` (multiaddr or URL) from which indexers fetch the chain; repeatable (default: as in the previous run, "+
					"or else auto, a guess from --listen)"),
			settings.ListFlag(flagProviderAddr,
				"`ADDR` (multiaddr or URL) from which clients fetch the content; repeatable (default: as in the previous run, "+
					"or else auto, the same as --publisher-addr)"),
			stringFlag(flagCIDs, "", "`FILE` that lists CIDs to advertise for the node at --provider-addr, or - for standard input"),
			boolFlag(flagAllowEmpty, "accept an empty list, file or directory in place of published content, which withdraws that content"),
			stringFlag(flagMetadata, "", "`NAMES` of the protocols to advertise, such as bitswap,ipfs-gateway-http, "+
				"or metadata as base64:... (default: ipfs-gateway-http, or for --cids what --provider-addr implies)"),
			stringFlag(flagUpdateMetadata, "", "change the advertised protocols of all published content to `NAMES` (same format "+
				"as --metadata)"),
			settings.NameListFlag(flagRemove, "`PATH`, context ID (base64) or root CID of content to remove from the index; repeatable"),
			boolFlag(flagList, "list the published content, and whether each index in --find has indexed it"),
			boolFlag(flagWait, "exit once the pool has indexed everything"),
			durationFlag(flagWaitLimit, 0, "fail if not everything is indexed after this `DURATION`; 0 for no limit. "+
				"Without this flag, --wait fails if the index makes no progress"),
			boolFlag(flagHidden, "include files whose names begin with a dot"),
			stringFlag(flagCIDProfile, publish.ProfileKubo,
				"`PROFILE` that determines the CIDs of files and directories: "+publish.ProfileKubo+
					", like Kubo's add --cid-version=1, or "+publish.Profile2025),
			stringFlag(flagCodec, "dag-json", "`CODEC` of new advertisements: dag-json or dag-cbor"),
			boolFlag(flagJSON, "print each step on stdout, as a line of JSON"),
			logLevelFlag(),
		}, append(tlsFlags(forDaemon), gossipFlags(none)...)...),
		Action: asService(runPublish),
	}
}

// homeDir returns a command's default data directory, or "" if the home directory is unknown.
func homeDir(name string) string {
	home, err := os.UserHomeDir()
	if err != nil {
		return ""
	}
	return filepath.Join(home, ".signpost", name)
}

// publishing connects a publisher.Server to the flags, listeners and tasks of a signpost publish process.
type publishing struct {
	*service
	server publisher.Server
}

func runPublish(s *service) error {
	c := s.c
	p := &publishing{service: s}
	p.server.HTTP = outsideClient(c)
	p.server.Reporter = publisher.NewReporter(c.App.Writer, c.App.ErrWriter, c.Bool(flagJSON))
	cfg, err := p.configure()
	if err != nil {
		return err
	}
	handed := p.server.Own // the request to forward; for unset flags, the serving process uses its own values
	if !c.IsSet(flagAnnounce) {
		handed.Announce = nil
		candidates := slices.Concat([]string{defaultAnnounceURL}, strings.Split(c.String(flagFind), ","), []string{defaultFindURL})
		p.server.LocalReceivers = slices.Compact(publisher.LocalURLs(candidates))
	}
	if !c.IsSet(flagFind) {
		handed.Find = ""
	}
	handed.Settings = p.processSettings()
	maps.DeleteFunc(handed.Settings, func(flag, _ string) bool { return !p.settings.IsChosen(flag) || handed.List })
	pub, code, err := publisher.OpenOrForward(c.Context, cfg, handed, p.server.Reporter)
	if err != nil {
		return err
	}
	if pub == nil {
		return cli.Exit("", code)
	}
	p.server.Publisher = pub
	s.closers = append(s.closers, pub.Close)
	if p.server.Own.List {
		return p.server.List(c.Context)
	}
	if err := p.server.Recall(c.Context, cfg.Dir); err != nil {
		return err
	}
	if err := p.listen(cfg); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(c.Context)
	defer cancel()
	s.tasks, s.end = append(s.tasks, p.server.KeepAnnouncing, p.server.KeepRemovingSuperseded, s.logCertificateExpiry), cancel
	s.addFiniteTask(p.server.Own.Wait, p.server.Work)
	return s.run(ctx, settings.Live{})
}

// configure reads and checks the flags and arguments.
func (p *publishing) configure() (cfg publish.Config, err error) {
	c := p.c
	if slices.Contains(c.Args().Slice(), "") { // for example, an unset shell variable
		return cfg, misused("a PATH is empty; give . to publish the current directory")
	}
	onCommandLine := func(flag string) bool { return p.settings.Source(flag) == "flag" }
	if c.Bool(flagList) && (c.Args().Present() || onCommandLine(flagRemove) || onCommandLine(flagUpdateMetadata)) {
		return cfg, misused("--%s is read-only: run it without PATH, --%s and --%s", flagList, flagRemove, flagUpdateMetadata)
	}
	if c.Bool(flagList) && onCommandLine(flagCIDs) {
		return cfg, misused("--%s is read-only: run it without --%s", flagList, flagCIDs)
	}
	if onCommandLine(flagCIDs) && c.String(flagCIDs) == "" { // for example, an unset shell variable
		return cfg, misused("--%s is empty; give a file, or - for standard input", flagCIDs)
	}
	exists := func(path string) bool { _, err = os.Stat(path); return err == nil }
	if paths := c.Args().Slice(); len(paths) > 0 && !slices.ContainsFunc(paths, exists) {
		return cfg, misused("PATH: %w", text.QuotePath(err))
	}
	if p.server.Own, err = publishValues(c); err != nil {
		return cfg, err
	}
	if !p.settings.IsChosen(flagCIDProfile) {
		p.server.Own.Profile = "" // a published path keeps its profile
	}
	p.server.Own.NoHidden = p.settings.IsChosen(flagHidden) && !c.Bool(flagHidden)
	p.server.Own.NoLimit = p.settings.IsChosen(flagWaitLimit) && c.Duration(flagWaitLimit) == 0
	if err := checkPublisherDir(c); err != nil {
		return cfg, err
	}
	cfg = publish.Config{Topic: c.String(flagTopic), Codec: codecs[c.String(flagCodec)], Prune: true, Logger: p.log}
	if cfg.Dir, err = dataDir(c); err == nil {
		cfg.Key, err = loadIdentity(filepath.Join(cfg.Dir, "identity.key"))
	}
	if err == nil {
		err = p.readAddrFlags(cfg.Key)
	}
	if err == nil && c.String(flagCIDs) != "" && !p.server.Own.List {
		err = p.readCIDsFlag(cfg.Dir)
	}
	return cfg, err
}

// readCIDsFlag reads the list that --cids names, and adds it to the process's own order.
func (p *publishing) readCIDsFlag(dir string) error {
	list, err := publisher.ReadCIDList(p.c.Context, dir, p.c.String(flagCIDs), p.c.App.Reader, p.c.Bool(flagAllowEmpty))
	if err != nil {
		return err
	}
	p.server.Own.CIDs = list
	p.closers = append(p.closers, list.Close)
	return nil
}

// listen opens the HTTP listener, the gossip node, and the Unix socket at which other runs of the command submit
// changes. It adds the tasks that serve them.
func (p *publishing) listen(cfg publish.Config) (err error) {
	ln, addr, err := p.listenHTTP()
	if err != nil {
		return err
	}
	p.serveAt(ln, p.server.Publisher.Handler())
	if orders, done, err := publisher.ListenOrders(cfg.Dir); err != nil {
		p.log.Warn("other runs of this command cannot pass changes to this one", "err", err)
	} else {
		p.closers = append(p.closers, func() error { done(); return nil })
		p.tasks = append(p.tasks, func(ctx context.Context) error { return p.server.ServeOrders(ctx, orders) })
	}
	if p.server.Gossip, err = p.gossip(cfg.Key, nil); err != nil {
		return err
	}
	p.server.Settings = p.processSettings()
	p.server.Settings[flagListen] = addr
	p.server.Prepare()
	if p.server.Gossip == nil {
		return nil
	}
	return p.useGossip(p.server.Gossip)
}

// useGossip adds a task that runs the gossip node, so that the node stays in the gossip mesh. Announces from other
// peers are ignored. If the libp2p host has a listener, useGossip also serves the chain over libp2p.
func (p *publishing) useGossip(g *gossip.Node) error {
	p.tasks = append(p.tasks, func(ctx context.Context) error {
		return g.Run(ctx, func(context.Context, message.Announce) error { return nil })
	})
	if len(g.Addrs()) == 0 {
		return nil
	}
	ln, err := streams.Listen(g.Host())
	if err != nil {
		return err
	}
	p.tasks = append(p.tasks, func(ctx context.Context) error {
		return streams.Serve(ctx, ln, p.server.Publisher.Handler())
	})
	return nil
}

var codecs = map[string]schema.Codec{"dag-json": schema.DagJSON, "dag-cbor": schema.DagCBOR}

// publishValues parses and validates the flags without side effects. Its error lists every invalid flag.
func publishValues(c *cli.Context) (o publisher.Order, err error) {
	o = publisher.Order{
		Add: c.Args().Slice(), Remove: settings.ListOf(c, flagRemove),
		Options: publish.Options{Hidden: c.Bool(flagHidden), Profile: c.String(flagCIDProfile)},
		Find:    c.String(flagFind), List: c.Bool(flagList), Wait: c.Bool(flagWait), Limit: c.Duration(flagWaitLimit),
		JSON: c.Bool(flagJSON),
		// A list is checked before it is forwarded.
		AllowEmpty: c.Bool(flagAllowEmpty) && c.Args().Present(),
	}
	errs := [9]error{dataGiven(c)}
	if name := c.String(flagCodec); codecs[name] == 0 {
		errs[1] = misused("--%s %q: use dag-json or dag-cbor", flagCodec, name)
	}
	if o.Profile != publish.ProfileKubo && o.Profile != publish.Profile2025 {
		errs[2] = misused("--%s %q: use %s or %s", flagCIDProfile, o.Profile, publish.ProfileKubo, publish.Profile2025)
	}
	o.Announce, errs[3] = announceURLs(c)
	o.Metadata, errs[4] = metadataFlag(c, flagMetadata)
	o.Update, errs[5] = metadataFlag(c, flagUpdateMetadata)
	_, errs[6] = addrFlag(c, flagProviderAddr)
	_, errs[7] = addrFlag(c, flagPublisherAddr)
	watches, err := publisher.NewIndexWatches(o.Find, nil, nil)
	if err == nil && o.Wait && watches == nil {
		err = misused("--%s requires --%s URL: a frontend or indexer at which to check that everything is indexed", flagWait, flagFind)
	}
	errs[8] = err
	if o.Dir, err = os.Getwd(); err != nil {
		return o, err
	}
	return o, errors.Join(errs[:]...)
}

func announceURLs(c *cli.Context) ([]string, error) {
	urls := settings.ListOf(c, flagAnnounce)
	switch {
	case len(urls) == 0:
		return []string{defaultAnnounceURL}, nil
	case len(urls) == 1 && urls[0] == none:
		return []string{}, nil
	case slices.Contains(urls, none):
		return nil, misused("--%s none cannot be combined with another --%s", flagAnnounce, flagAnnounce)
	}
	return urls, nil
}

func metadataFlag(c *cli.Context, flag string) ([]byte, error) {
	names := c.String(flag)
	if names == "" {
		return nil, nil
	}
	md, err := metadata.ParseNames(names)
	if err != nil {
		return nil, misused("--%s %q: %w", flag, names, err)
	}
	return md, nil
}
