package main

import (
	"net"
	"net/netip"
	"testing"

	"github.com/signpost-index/signpost/internal/network/mount"
)

func TestBannerNamesTheListenAddress(t *testing.T) {
	for bound, want := range map[string]string{
		"127.0.0.1:3000": "http://127.0.0.1:3000",
		"[::]:3000":      "http://index.example:3000, on all interfaces ([::]:3000)",
	} {
		ln := mount.NewPoint(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(bound)), "")
		if got := describeListener(ln, "index.example:3002"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
