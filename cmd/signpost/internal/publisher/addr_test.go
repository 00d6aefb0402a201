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
