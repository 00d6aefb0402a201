package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/network/objects"
	"github.com/signpost-index/signpost/internal/network/tracing"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file has the checks of signpost config check that a daemon makes only while it opens its files and ports. They create nothing
// and use no network. A reload does not repeat them.

// checkStart returns the errors that would prevent a daemon with valid flags from starting.
func checkStart(c *cli.Context) error {
	if err := checkPaths(c); err != nil {
		return err
	}
	var isMember bool
	if hasFlag(c, flagJoin) {
		isMember, _ = joins(c, nil) // the role's own check has returned any error
	}
	errs := []error{checkDistinctPorts(c, isMember), checkMirrors(c), checkTracing(c)}
	if isMember {
		errs = append(errs, checkMembership(c))
	}
	return errors.Join(errs...)
}

func hasFlag(c *cli.Context, name string) bool {
	return slices.ContainsFunc(c.Command.Flags, func(f cli.Flag) bool { return f.Names()[0] == name })
}

// checkPaths rejects a file where a directory is needed, and the reverse.
func checkPaths(c *cli.Context) error {
	var errs []error
	for _, flag := range []string{flagData, flagJournal, flagAuditLog, flagIdentity} {
		path, wantDir := c.String(flag), flag == flagData || flag == flagJournal
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, syscall.ENOTDIR), err == nil && wantDir && !info.IsDir():
			errs = append(errs, misused("--%s %s: a file is in the place of a directory; give another path", flag, text.Name(path)))
		case err == nil && !wantDir && info.IsDir():
			errs = append(errs, misused("--%s %s: this is a directory; give a file", flag, text.Name(path)))
		case err == nil && flag == flagData && hasFlag(c, flagDiskQuota):
			errs = append(errs, checkDataDir(c))
		}
	}
	return errors.Join(errs...)
}

// checkDistinctPorts rejects two listeners on the same address.
func checkDistinctPorts(c *cli.Context, isMember bool) error {
	unused := []string{flagListenPool}
	if isMember {
		unused = replacedInIndexer
	}
	isWildcard := func(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }
	byPort := make(map[string][]string)
	for _, f := range c.Command.Flags {
		flag := f.Names()[0]
		if !strings.HasPrefix(flag, flagListen) || flag == flagListenP2P || slices.Contains(unused, flag) {
			continue
		}
		host, port, err := net.SplitHostPort(c.String(flag))
		if err != nil || port == "0" || port == "" {
			continue
		}
		for _, other := range byPort[port] {
			otherHost, _, _ := net.SplitHostPort(c.String(other))
			if host == otherHost || isWildcard(host) || isWildcard(otherHost) {
				return misused("--%s and --%s both use port %s; give each its own", other, flag, port)
			}
		}
		byPort[port] = append(byPort[port], flag)
	}
	return nil
}

func checkMirrors(c *cli.Context) (err error) {
	for _, flag := range []string{flagMirror, flagMirrorFrom} {
		if url := c.String(flag); strings.HasPrefix(url, "http://") || strings.HasPrefix(url, "https://") {
			_, err = api.ParseBaseURL(url)
		} else if url != "" {
			_, err = objects.Parse(url)
		}
		if err != nil {
			return misused("--%s: %w", flag, err)
		}
	}
	return nil
}

func checkTracing(c *cli.Context) error {
	if c.String(flagTraceEndpoint) == "" {
		return nil
	}
	p, err := tracing.Open(c.Context, tracing.Config{Endpoint: c.String(flagTraceEndpoint)})
	if err != nil {
		return misused("--%s: %w", flagTraceEndpoint, err)
	}
	return p.Close()
}

func checkMembership(c *cli.Context) error {
	cfg := membership.Config{Dir: c.String(flagData), TokenFile: c.String(flagTokenFile), Log: discardLogger}
	cfg.Join, _ = joinAddresses(c) // the role's own check has returned any error
	if hasFlag(c, flagListenPool) {
		if err := dataGiven(c); err != nil {
			return err
		}
		cfg.SecretFile = cmp.Or(c.String(flagIndexSecret), filepath.Join(cfg.Dir, secretfile.IndexSecretName))
	}
	if err := cfg.Check(); err != nil {
		return misused("%w", err)
	}
	return nil
}

// doubtfulLimits describes the limits that are valid, but probably not what the operator means.
func doubtfulLimits(c *cli.Context) (notes []string) {
	for _, limit := range []struct {
		flag, unit string
		least      int64
	}{
		{flagDiskQuota, "GiB", 1e6},
		{flagDiskReserve, "GiB", 1e6},
		{flagPublisherByte, "MiB", 1e4},
		{flagPublisherRate, "MiB", 1e3},
	} {
		bytes, err := byteSize(c, limit.flag)
		if err != nil || bytes == 0 {
			continue
		}
		if value := c.String(limit.flag); bytes < limit.least {
			note := fmt.Sprintf("--%s %s is only %d bytes", limit.flag, value, bytes)
			if strings.Trim(value, "0123456789.") == "" {
				note += "; did you mean " + value + limit.unit + "?"
			}
			notes = append(notes, note)
		}
		if limit.flag == flagDiskQuota && c.Float64(flagFreezeAt) < 0 {
			notes = append(notes, fmt.Sprintf("--%s has no effect while --%s is negative", flagDiskQuota, flagFreezeAt))
		}
	}
	if percent := c.Float64(flagFreezeAt); percent > 0 && percent < 1 {
		notes = append(notes, fmt.Sprintf("--%s %g is a percentage; did you mean %.4g?", flagFreezeAt, percent, 100*percent))
	}
	return notes
}
