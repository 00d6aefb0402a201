package settings

import (
	"slices"
	"testing"
)

func TestListIsSplitOnlyBetweenAddresses(t *testing.T) {
	for text, want := range map[string][]string{
		"http://a,http://b":                      {"http://a", "http://b"},
		"http://a/x, https://b/y":                {"http://a/x", "https://b/y"},
		"a,b":                                    {"a", "b"},
		"frontend-0:3000,frontend-1:3000":        {"frontend-0:3000", "frontend-1:3000"},
		"http://a/x,b.example/y,c:80":            {"http://a/x", "b.example/y", "c:80"},
		"http://a/ingest,v2":                     {"http://a/ingest,v2"},
		"http://a/ingest,v2/x, http://b?q=1,2":   {"http://a/ingest,v2/x", "http://b?q=1,2"},
		"http://a/,none":                         {"http://a/", "none"},
		"/dns/a/http/http-path/x,y,/ip4/1.2.3.4": {"/dns/a/http/http-path/x,y", "/ip4/1.2.3.4"},
		"10.0.0.0/8,::1,fe80::/10, 192.168.0.1":  {"10.0.0.0/8", "::1", "fe80::/10", "192.168.0.1"},
		"10.0.0.0/8,proxy":                       {"10.0.0.0/8", "proxy"},
		"":                                       {""},
	} {
		if got := cutAddresses(text); !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}
