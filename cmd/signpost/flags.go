package main

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/loglimit"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// Flags shared by several commands. Each flag has an environment variable, whose name is SIGNPOST_ followed by the
// flag's name in upper case, with hyphens replaced by underscores.
const (
	flagData           = cliflag.Data
	flagLogLevel       = cliflag.LogLevel
	flagGossipPeer     = cliflag.GossipPeer
	flagTopic          = cliflag.Topic
	flagListenP2P      = cliflag.ListenP2P
	flagMetrics        = "listen-metrics"
	flagIndexSecret    = cliflag.IndexSecret
	flagPool           = cliflag.Pool
	flagWide           = "wide"
	flagJSON           = "json"
	flagListen         = cliflag.Listen
	flagListenAnnounce = "listen-announce"
	flagFind           = cliflag.Find
	flagAdmin          = "admin"
	flagLimit          = "limit"
	flagSince          = "since"
	flagList           = "list"
	flagSecondApproval = "second-approval"
	flagAdminToken     = cliflag.AdminToken
	flagListenAdmin    = cliflag.ListenAdmin
	flagInsecureAdmin  = cliflag.InsecureAdmin
	flagTo             = "to"
	flagSample         = "sample"

	flagTraceEndpoint = "trace-endpoint"
	none              = cliflag.None
)

// Keys in an app's Metadata.
const (
	metaNames    = "names"    // a function that returns the result of poolNames
	metaSettings = "settings" // the app's *settings.Settings
	metaHangups  = "hangups"  // the channel that receives SIGHUP
)

func misused(format string, args ...any) error { return settings.Misused(format, args...) }

func stringFlag(name, value, usage string) *cli.StringFlag {
	return &cli.StringFlag{Name: name, Value: value, Usage: usage, EnvVars: settings.Env(name)}
}

func boolFlag(name, usage string) *cli.BoolFlag {
	return &cli.BoolFlag{Name: name, Usage: usage, EnvVars: settings.Env(name)}
}

func durationFlag(name string, value time.Duration, usage string) cli.Flag {
	return &cli.DurationFlag{Name: name, Value: value, Usage: usage, EnvVars: settings.Env(name)}
}

func logLevelFlag() cli.Flag {
	return stringFlag(flagLogLevel, "info", "lowest level to log to stderr: debug, info, warn or error")
}

func wideFlag() cli.Flag {
	return boolFlag(flagWide, "show full peer IDs and all columns, even on a terminal")
}

// layoutFor returns the layout for a command's output to w.
func layoutFor(c *cli.Context, w io.Writer) screen.Layout {
	s := screen.For(w, c.Bool(flagWide))
	s.Setup = setupOf(c.App)
	if names, known := c.App.Metadata[metaNames].(func() map[string]string); known && s.Width > 0 {
		s.Names = names()
	}
	return s
}

func metricsFlag() cli.Flag {
	return stringFlag(flagMetrics, none, "`ADDR` to listen on for Prometheus metrics and signpost health, or none")
}

func gossipFlags(listen string) []cli.Flag {
	return []cli.Flag{
		stringFlag(flagListenP2P, listen, "`ADDR` (host:port) to listen on for libp2p gossip, or none"),
		settings.ListFlag(flagGossipPeer, "`MULTIADDR` of a gossip peer, ending in /p2p/PEERID; repeatable"),
		stringFlag(flagTopic, gossip.DefaultTopic, "gossip topic for announces"),
	}
}

// newLogger returns a text logger that writes to stderr, and its adjustable level, which starts at --log-level.
func newLogger(c *cli.Context) (*slog.Logger, *slog.LevelVar, error) {
	return newLoggerTo(c, c.App.ErrWriter)
}

func newLoggerTo(c *cli.Context, w io.Writer) (*slog.Logger, *slog.LevelVar, error) {
	level := new(slog.LevelVar)
	if err := level.UnmarshalText([]byte(c.String(flagLogLevel))); err != nil {
		return nil, nil, misused("--%s %q: use debug, info, warn or error", flagLogLevel, c.String(flagLogLevel))
	}
	return slog.New(loglimit.Handler(slog.NewTextHandler(w, &slog.HandlerOptions{Level: level}))), level, nil
}

// isRequiredListener reports whether a listener flag is mandatory, and so cannot be "none".
func isRequiredListener(flag string) bool {
	return flag == flagListen || flag == flagListenAnnounce || flag == flagListenPool
}

// checkListen returns an error unless the flag's value has the form host:port.
func checkListen(c *cli.Context, flag string) error {
	addr := c.String(flag)
	_, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	if err == nil {
		return nil
	}
	remedy := "give host:port, for instance 127.0.0.1:3000 or :3000"
	switch {
	case !isRequiredListener(flag):
		remedy += ", or none"
	case addr == none:
		remedy = "signpost " + c.Command.Name + " needs this listener; " + remedy
	}
	return misused("--%s %q: %s", flag, addr, remedy)
}

// baseURL returns the URL at which this machine reaches a listener.
func baseURL(ln net.Listener) string { return urlAt(ln, net.IPv4(127, 0, 0, 1)) }

// urlAt returns the URL of a listener. If the listener is bound to all addresses, the URL uses the given IP address.
func urlAt(ln net.Listener, ip net.IP) string {
	if ln == nil { // the listener is disabled
		return ""
	}
	a, scheme := ln.Addr().(*net.TCPAddr), "http://"
	if !a.IP.IsUnspecified() {
		ip = a.IP
	}
	if api.IsTLS(ln) {
		scheme = "https://"
	}
	return scheme + net.JoinHostPort(ip.String(), strconv.Itoa(a.Port))
}

func dataGiven(c *cli.Context) error {
	if c.String(flagData) == "" {
		return misused("--%s is required: give a directory for the data; it is created if missing", flagData)
	}
	return nil
}

// gossipConfig parses the gossip flags. It returns nil if there is neither a listener nor a peer to dial.
func gossipConfig(c *cli.Context, key crypto.PrivKey, log *slog.Logger) (*gossip.Config, error) {
	cfg := &gossip.Config{Key: key, Topic: c.String(flagTopic), Logger: log}
	for _, p := range settings.ListOf(c, flagGossipPeer) {
		ai, err := peer.AddrInfoFromString(p)
		if err != nil {
			return nil, misused("--%s %q: %w; give a multiaddr that ends in /p2p/PEERID", flagGossipPeer, p, err)
		}
		cfg.Peers = append(cfg.Peers, *ai)
	}
	addr := c.String(flagListenP2P)
	if addr != none {
		// Check that the port is free, because libp2p would not fail if it is in use. It would share the port with the
		// other daemon, and each would receive only some of the connections.
		if key != nil && !isFree(addr) {
			if c.IsSet(flagListenP2P) {
				return nil, fmt.Errorf(
					"--%s %s: the port is in use by another program; choose another one, or port 0 for any free one", flagListenP2P, addr)
			}
			host, _, _ := net.SplitHostPort(addr)
			addr = net.JoinHostPort(host, "0")
		}
		at, err := net.ResolveTCPAddr("tcp", addr)
		if err != nil {
			return nil, misused("--%s %q: %w; give host:port or none", flagListenP2P, addr, err)
		}
		if at.IP == nil {
			at.IP = net.IPv4zero
		}
		ma, err := manet.FromNetAddr(at)
		if err != nil {
			return nil, err
		}
		cfg.Listen = []string{ma.String()}
	}
	if len(cfg.Listen) == 0 && len(cfg.Peers) == 0 {
		return nil, nil
	}
	return cfg, nil
}

// isFree reports whether a TCP address is not in use on this machine.
func isFree(hostport string) bool {
	ln, err := net.Listen("tcp", hostport)
	if err == nil {
		_ = ln.Close()
	}
	return !errors.Is(err, syscall.EADDRINUSE)
}

// manyThousands matches a number with at least two commas, which can only be thousands separators.
var manyThousands = regexp.MustCompile(`^\d{1,3}(,\d{3}){2,}[^,]*$`)

// byteSize parses a size such as 536870912, 512MiB or 4GiB. It rejects a number with a single comma, which could be
// either a decimal comma or a thousands separator.
func byteSize(c *cli.Context, flag string) (int64, error) {
	text := strings.TrimSpace(c.String(flag))
	if strings.Contains(text, ",") && !manyThousands.MatchString(text) {
		return 0, misused("--%s %q: the comma is ambiguous; write a decimal point, as in 1.5GiB, and 1500 without a separator", flag, text)
	}
	n, err := humanize.ParseBytes(text)
	if err != nil || n > math.MaxInt64/2 {
		return 0, misused("--%s %q: give a number of bytes, or one with KiB, MiB, GiB or TiB", flag, c.String(flag))
	}
	return int64(n), nil
}

// checkDataDir returns an error if --data is missing, or names a directory that Signpost must not use.
func checkDataDir(c *cli.Context) error {
	if err := dataGiven(c); err != nil {
		return err
	}
	dir := c.String(flagData)
	if _, err := os.Stat(filepath.Join(dir, "datastore")); err == nil {
		return misused("--%s %s: this directory belongs to storetheindex; give Signpost its own directory", flagData, text.Name(dir))
	}
	return nil
}

// dataDir creates the directory that --data names, accessible only to its owner, and returns its path.
func dataDir(c *cli.Context) (string, error) {
	if err := checkDataDir(c); err != nil {
		return "", err
	}
	dir := c.String(flagData)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("--%s: %w", flagData, err)
	}
	return dir, nil
}

const (
	flagClientRate     = "client-rate"
	flagTrustedProxies = "trusted-proxies"
	flagDrainFor       = "drain-for"

	// defaultDrain is longer than load balancers usually need to notice a failing health check.
	defaultDrain  = 5 * time.Second
	maxClientRate = 1e6
	maxDrain      = time.Hour
)

// clientFlags returns the flags for the rate limit of lookup clients and for the drain period.
func clientFlags(drain time.Duration) []cli.Flag {
	return []cli.Flag{
		&cli.Float64Flag{Name: flagClientRate, EnvVars: settings.Env(flagClientRate),
			Usage: "allow each client address (IPv6: each /64) an average of `COUNT` lookups per second; 0 for no limit"},
		settings.ListFlag(flagTrustedProxies,
			"`CIDR` of proxies whose X-Forwarded-For header identifies the client for limits and queues; repeatable or comma-separated"),
		drainFlag(drain, "lookups are still answered"),
	}
}

func drainFlag(drain time.Duration, what string) cli.Flag {
	return durationFlag(flagDrainFor, drain, "`TIME` for which "+what+" after SIGTERM, while /health returns 503; "+
		"a second SIGTERM stops the daemon immediately")
}

// clientConfig parses the flags that clientFlags defines. The returned channel is closed on SIGTERM, when the daemon
// starts to drain (see --drain-for). It is nil if --drain-for is 0.
func clientConfig(c *cli.Context) (limit api.LimitConfig, draining <-chan struct{}, err error) {
	limit.Rate = c.Float64(flagClientRate)
	if limit.Rate < 0 || limit.Rate > maxClientRate || math.IsNaN(limit.Rate) {
		return limit, nil, misused(
			"--%s %v: give a number of lookups per second, up to %v, or 0 for no limit", flagClientRate, limit.Rate, maxClientRate)
	}
	for _, text := range settings.ListOf(c, flagTrustedProxies) {
		text = strings.TrimSpace(text)
		p, err := netip.ParsePrefix(text)
		if addr, addrErr := netip.ParseAddr(text); addrErr == nil {
			p, err = addr.Prefix(addr.BitLen())
		}
		if err != nil {
			return limit, nil, misused("--%s %q: give comma-separated addresses such as 10.0.0.0/8 or 10.0.0.7", flagTrustedProxies, text)
		}
		limit.TrustedProxies = append(limit.TrustedProxies, p)
	}
	draining, err = drainConfig(c)
	return limit, draining, err
}

func drainConfig(c *cli.Context) (draining <-chan struct{}, err error) {
	switch d := c.Duration(flagDrainFor); {
	case d < 0 || d > maxDrain:
		return nil, misused("--%s %v: give a duration from 0s to %v", flagDrainFor, d, maxDrain)
	case d > 0:
		return c.Context.Done(), nil
	}
	return nil, nil
}

const flagDenylist = "denylist"

const flagZone = "zone"

// zone returns the canonical form of --zone.
func zone(c *cli.Context) (string, error) {
	name, err := userinput.Zone(c.String(flagZone))
	if err != nil {
		return "", misused("--%s: %w", flagZone, err)
	}
	return name, nil
}

func denylistFlag() cli.Flag {
	return stringFlag(flagDenylist, "",
		"denylist `FILE`: lookups of the listed content and providers return 410 (doc/manual/policy.md); reloaded when it changes")
}

// openDenylist opens the list that --denylist names, or returns nil if the flag is not set. If onReload is not nil, it
// is called after each successful reload.
func openDenylist(c *cli.Context, log *slog.Logger, onReload func()) (*deny.List, error) {
	file := c.String(flagDenylist)
	if file == "" {
		return nil, nil
	}
	list, err := deny.Open(deny.Config{File: file, Taken: onReload, Logger: log})
	if err != nil {
		return nil, misused("--%s: %w", flagDenylist, err)
	}
	return list, nil
}

func changeLimit(set func(api.LimitConfig)) func(*cli.Context) {
	return func(c *cli.Context) {
		if limit, _, err := clientConfig(c); err == nil {
			set(limit)
		}
	}
}

func traceFlag() cli.Flag {
	return stringFlag(flagTraceEndpoint, "",
		"`URL` of an OpenTelemetry collector that receives traces over OTLP/HTTP (default: $OTEL_EXPORTER_OTLP_ENDPOINT, or no traces)")
}
