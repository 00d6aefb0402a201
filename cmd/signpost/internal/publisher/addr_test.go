package publisher

import "testing"

func TestPublishAddressFromURLHasPort(t *testing.T) {
	for text, want := range map[string]string{
		"https://pub.example.com":      "/dns/pub.example.com/tcp/443/https",
		"http://pub.example.com":       "/dns/pub.example.com/tcp/80/http",
		"pub.example.com":              "/dns/pub.example.com/tcp/80/http",
		"https://[fd00::1]/x":          "/ip6/fd00::1/tcp/443/https/http-path/%2Fx",
		"https://pub.example.com:8443": "/dns/pub.example.com/tcp/8443/https",
		"/dns/pub.example.com/https":   "/dns/pub.example.com/https",
	} {
		if got, err := ParseAddr(text); err != nil || got.String() != want {
			t.Errorf("%s: %v, %v, want %s", text, got, err, want)
		}
	}
	if got, err := ParseAddr("https://"); err == nil {
		t.Errorf("no host: %v", got)
	}
}

func TestUnusableProviderAddrs(t *testing.T) {
	for text, want := range map[string]string{
		"/ip4/0.0.0.0/tcp/4001":     "machine",
		"/ip6/::/udp/4001/quic-v1":  "machine",
		"http://0.0.0.0:8080":       "machine",
		"http://[::]:8080":          "machine",
		"/ip4/224.0.0.1/udp/4001":   "machine",
		"/tcp/4001":                 "machine",
		"/unix/run/ipfs":            "machine",
		"/ip4/203.0.113.7/tcp/0":    "port",
		"/ip4/203.0.113.7/tcp/4001": "",
		"/ip4/127.0.0.1/tcp/4001":   "",
		"/dnsaddr/example.com":      "",
		"https://example.com":       "",
	} {
		addr, err := ParseAddr(text)
		if err != nil {
			t.Fatal(err)
		}
		if got := missingFromAddr(addr); got != want {
			t.Errorf("%s: got %q as missing, want %q", text, got, want)
		}
	}
}
