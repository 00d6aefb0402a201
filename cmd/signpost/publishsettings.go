package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/text"
)

// processSettings returns the values of the flags that take effect only when a publisher starts, by flag name.
func (p *publishing) processSettings() map[string]string {
	list := func(values []string) string { return strings.Join(slices.Sorted(slices.Values(values)), ",") }
	values := map[string]string{
		flagPublisherAddr: list(text.All(p.addrs)),
		flagGossipPeer:    list(settings.ListOf(p.c, flagGossipPeer)),
	}
	for _, flag := range []string{flagListen, flagListenP2P, flagTopic, flagCodec} {
		values[flag] = p.c.String(flag)
	}
	for _, flag := range []string{flagTLSCert, flagTLSKey, flagTLSRoots} {
		if path := p.c.String(flag); path == "" || filepath.IsAbs(path) {
			values[flag] = path
		} else {
			values[flag] = filepath.Join(p.own.Dir, path)
		}
	}
	return values
}

// checkSettings returns an error if another run of the command asks for settings that this process does not have.
func (p *publishing) checkSettings(wanted map[string]string) error {
	own := p.processSettings()
	for _, flag := range slices.Sorted(maps.Keys(wanted)) {
		if flag == flagListen && strings.HasSuffix(wanted[flag], ":0") {
			continue // any port will do
		}
		if wanted[flag] != own[flag] {
			return misused("--%s %s: the running publisher (process %d) uses %q, so nothing was changed; "+
				"restart it with the new value, or omit the flag", flag, wanted[flag], os.Getpid(), own[flag])
		}
	}
	return nil
}
