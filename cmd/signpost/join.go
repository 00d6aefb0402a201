package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/serve/membership"
	"github.com/signpost-index/signpost/internal/serve/node"
)

// This file has what the daemons share when they join a pool with a token, instead of being listed in a pool file.

const (
	flagJoin       = "join"
	flagTokenFile  = "token-file"
	flagListenPool = "listen-pool"
	flagAdvertise  = "advertise"
)

// The flags of each daemon that the pool port and the join token replace.
var (
	replacedInAdmin   = []string{flagListenAdmin, flagAdminToken, flagClientCA, flagInsecureAdmin}
	replacedInIndexer = slices.Concat(replacedInAdmin,
		[]string{flagListenFind, flagListenIngest, flagAssignedOnly, flagListenRelay, flagRelayToken})
	replacedInAssigner = slices.Concat(replacedInAdmin,
		[]string{flagPool, flagResolver, flagAdvertiseURL, flagStandbyFor, flagIdentity, flagSecondApproval})
	replacedInFrontend = []string{flagPool, flagAssigner, flagIndexSecret, flagFrontends, flagAdminToken}
)

func joinFlags() []cli.Flag {
	return []cli.Flag{
		settings.ListFlag(flagJoin, "`ADDR` (host:port) of the pool port of a machine of the pool, which may be this one; repeatable"),
		stringFlag(flagTokenFile, "",
			"`FILE` with the token for --join: from signpost pool new-token, or a copy of join-token in the data directory of a member"),
	}
}

// poolPortFlags returns the flags of a daemon that other members of its pool connect to.
func poolPortFlags() []cli.Flag {
	return append(joinFlags(),
		stringFlag(flagListenPool, ":"+membership.DefaultPort,
			"`ADDR` of the pool port, for TLS traffic between members that use a join token"),
		stringFlag(flagAdvertise, "", "`ADDR` (host or host:port) at which other members reach the pool port (default: detected)"),
	)
}

// joins reports whether a daemon belongs to a pool with a join token, or is about to. If so, it rejects the replaced flags.
func joins(c *cli.Context, replaced []string) (bool, error) {
	if c.Command.Name == "serve" {
		return true, checkJoinFlags(c)
	}
	dir := c.String(flagData)
	if c.String(flagPool) != "" {
		dir = "" // an assigner with a pool file may share SIGNPOST_DATA with another daemon
	}
	hasPeers, err := membership.HasPeers(dir)
	if err != nil {
		return false, err
	}
	addresses, err := joinAddresses(c)
	if err != nil {
		return true, err
	}
	if !hasPeers && len(addresses) == 0 {
		for _, name := range []string{flagTokenFile, flagListenPool, flagAdvertise} {
			if isChanged(c, name) {
				return false, misused("--%s requires --%s", name, flagJoin)
			}
		}
		return false, nil
	}
	for _, name := range replaced {
		if isChanged(c, name) && name != flagAssignedOnly { // which is implied
			return true, misused("--%s does not apply to a daemon that joins its pool with --%s; remove it", name, flagJoin)
		}
	}
	return true, checkJoinFlags(c)
}

// isChanged reports whether a flag differs from its default. The output of signpost config show sets every flag.
func isChanged(c *cli.Context, name string) bool {
	i := slices.IndexFunc(c.Command.Flags, func(f cli.Flag) bool { return f.Names()[0] == name })
	if i < 0 {
		return false
	}
	switch f := c.Command.Flags[i].(type) {
	case *cli.StringFlag:
		return c.String(name) != "" && strconv.Quote(c.String(name)) != f.GetDefaultText()
	case *settings.List:
		return len(settings.ListOf(c, name)) > 0
	}
	return c.Bool(name)
}

func checkJoinFlags(c *cli.Context) error {
	if advertised := c.String(flagAdvertise); advertised != "" {
		if _, err := membership.ParseAddress(advertised); err != nil {
			return misused("--%s %q: %w", flagAdvertise, advertised, err)
		}
	}
	_, err := joinAddresses(c)
	return err
}

func joinAddresses(c *cli.Context) (addresses []string, err error) {
	for _, text := range settings.ListOf(c, flagJoin) {
		if text == "" { // from an empty variable in a template, or a trailing comma
			continue
		}
		address, err := membership.ParseAddress(text)
		if err != nil {
			return nil, misused("--%s %q: %w", flagJoin, text, err)
		}
		addresses = append(addresses, address)
	}
	return addresses, nil
}

// join creates or joins a pool, or resumes the membership. cfg says which daemons the machine runs, and join fills in the rest.
func (s *service) join(cfg membership.Config) (_ *membership.Member, err error) {
	c := s.c
	if s.err != nil {
		return nil, s.err
	}
	if cfg.Join, err = joinAddresses(c); err != nil {
		return nil, err
	}
	cfg.TokenFile, cfg.LostAfter, cfg.Log = c.String(flagTokenFile), membership.DefaultLostAfter, s.log
	if cfg.Indexer || cfg.Assigner {
		if err := cmp.Or(checkDataDir(c), checkListen(c, flagListenPool)); err != nil {
			return nil, err
		}
		cfg.Dir, cfg.Advertise, cfg.Settings = c.String(flagData), c.String(flagAdvertise), poolSettings(c).Given(s.settings.IsChosen)
		cfg.SecretFile = cmp.Or(c.String(flagIndexSecret), filepath.Join(cfg.Dir, secretfile.IndexSecretName))
		if cfg.Listener, err = net.Listen("tcp", c.String(flagListenPool)); err != nil {
			return nil, fmt.Errorf("--%s: %w; choose another port", flagListenPool, err)
		}
		s.closeAfter(cfg.Listener)
		s.warnIfLoopback(flagListenPool, cfg.Listener.Addr())
	}
	cfg.Waiting = s.startup.noteWaiting
	defer s.startup.noteWaiting("")
	defer time.AfterFunc(joinPatience, s.notifySystemd).Stop()
	member, err := membership.Open(c.Context, cfg)
	if errors.Is(err, membership.ErrAwaitsUpgrade) {
		return nil, errStoppedWaiting
	}
	if err != nil {
		return nil, explainRemoval(err)
	}
	s.closers = append(s.closers, member.Close)
	return member, nil
}

// explainRemoval gives the error of a removed machine the exit code of a usage error, because a restart would not help.
func explainRemoval(err error) error {
	if errors.Is(err, membership.ErrRemoved) {
		return misused("%w", err)
	}
	return err
}

// runNode runs the daemons of a member. It calls started before it prints the ready line.
func (s *service) runNode(cfg node.Config, ready readyLine, started func(*node.Node) settings.Live) (err error) {
	cfg.Metrics, cfg.Log = s.listen(flagMetrics), s.log
	if s.err != nil {
		return s.err
	}
	if cfg.Audit, err = admin.OpenAudit(s.c.String(flagAuditLog), s.log); err != nil {
		return misused("--%s: %w", flagAuditLog, err)
	}
	s.closers = append(s.closers, cfg.Audit.Close)
	n, err := node.Open(cfg)
	if err != nil {
		return err
	}
	s.closers = append(s.closers, n.Close)
	ready.ID, ready.Pool, ready.Metrics = cfg.Member.Self().ID.String(), cfg.Member.Address(), baseURL(cfg.Metrics)
	if ix := n.Indexer(); ix != nil {
		ready.describeIndexer(ix, *cfg.Indexer)
	}
	return explainRemoval(n.Run(s.c.Context, func(front node.Task) error {
		s.tasks = append(s.tasks, front, func(ctx context.Context) error { return s.notifyWithoutIndexer(ctx, n) })
		s.tasks = append(s.tasks, func(ctx context.Context) error {
			select {
			case <-ctx.Done():
			case <-n.MustRestart():
				requestRestart(s.c)
			}
			return nil
		})
		s.caughtUp = n.CaughtUp()
		return s.serve(ready, started(n))
	}))
}

// poolSettings reads the flags that apply to the whole pool, for any daemon. The errors are ignored, because the daemon has validated the
// flags that it has, and publishes no others.
func poolSettings(c *cli.Context) node.Settings {
	s := node.Settings{
		AllowPrivate: c.Bool(flagAllowPrivate), AnyPublisher: c.Bool(flagAnyPublisher), FallbackMerge: c.Bool(flagFallbackMerge),
	}
	followed, _ := followConfig(c)
	s.Follow, s.FollowOnly, s.FollowInterval = followed.urls, followed.only, followed.interval
	s.Fallback, _, _ = fallbackConfig(c)
	s.Replication, s.Grace, s.Moves, _ = placementValues(c)
	return s
}
