package main

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/text"
)

// processSettings returns the values of the flags that take effect only when a publisher starts, by flag name.
func (p *publishing) processSettings() map[string]string {
	list := func(values []string) string { return strings.Join(slices.Sorted(slices.Values(values)), ",") }
	values := map[string]string{
		flagPublisherAddr: list(text.All(p.server.Addrs)),
		flagGossipPeer:    list(settings.ListOf(p.c, flagGossipPeer)),
	}
	for _, flag := range []string{flagListen, flagListenP2P, flagTopic, flagCodec} {
		values[flag] = p.c.String(flag)
	}
	for _, flag := range []string{flagTLSCert, flagTLSKey, flagTLSRoots} {
		if path := p.c.String(flag); path == "" || filepath.IsAbs(path) {
			values[flag] = path
		} else {
			values[flag] = filepath.Join(p.server.Own.Dir, path)
		}
	}
	return values
}
