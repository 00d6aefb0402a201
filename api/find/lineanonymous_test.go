package find

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// upgrade requests a multiplexed connection, which stays open until the test ends, and returns the status.
func upgrade(t *testing.T, srv *httptest.Server, header http.Header) int {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, srv.URL+linePath, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {lineProtocol}}
	for name, values := range header {
		req.Header[name] = values
	}
	resp, err := srv.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	return resp.StatusCode
}

func TestMultiplexedConnectionAccess(t *testing.T) {
	allow := func() bool { return true }
	forbid := func() bool { return false }
	open := Config{LineToken: "secret", AllowAnonymousLines: allow}
	closed := Config{LineToken: "secret", AllowAnonymousLines: forbid}
	const accepted, refused = http.StatusSwitchingProtocols, http.StatusUnauthorized
	for name, c := range map[string]struct {
		cfg    Config
		header http.Header
		want   int
	}{
		"anonymous":                   {open, nil, accepted},
		"wrong token":                 {open, http.Header{"Authorization": {"Bearer wrong"}}, accepted},
		"server without a token":      {Config{AllowAnonymousLines: allow}, nil, accepted},
		"anonymous through a proxy":   {open, http.Header{"X-Forwarded-For": {"192.0.2.1"}}, refused},
		"token through a proxy":       {open, http.Header{"X-Forwarded-For": {"192.0.2.1"}, "Authorization": {"Bearer secret"}}, accepted},
		"anonymous by default":        {Config{LineToken: "secret"}, nil, refused},
		"anonymous while forbidden":   {closed, nil, refused},
		"wrong token while forbidden": {closed, http.Header{"Authorization": {"Bearer wrong"}}, refused},
		"token while forbidden":       {closed, http.Header{"Authorization": {"Bearer secret"}}, accepted},
	} {
		t.Run(name, func(t *testing.T) {
			srv := httptest.NewServer(NewHandler(&static{}, c.cfg))
			t.Cleanup(srv.Close)
			if got := upgrade(t, srv, c.header); got != c.want {
				t.Errorf("got status %d, want %d", got, c.want)
			}
		})
	}
}

func TestMultiplexedAnonymousConnectionsHaveOwnLimit(t *testing.T) {
	srv := httptest.NewServer(NewHandler(&static{}, Config{LineToken: "secret", AllowAnonymousLines: func() bool { return true }}))
	t.Cleanup(srv.Close)
	for n := range maxAnonymousLines {
		if got := upgrade(t, srv, nil); got != http.StatusSwitchingProtocols {
			t.Fatalf("connection %d: got status %d, want 101", n+1, got)
		}
	}
	if got := upgrade(t, srv, nil); got != http.StatusServiceUnavailable {
		t.Errorf("one connection too many: got status %d, want 503", got)
	}
	if got := upgrade(t, srv, http.Header{"Authorization": {"Bearer secret"}}); got != http.StatusSwitchingProtocols {
		t.Errorf("connection with the token: got status %d, want 101", got)
	}
}
