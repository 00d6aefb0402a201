package discovery

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/test"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

func TestRegisterRequiresAdmin(t *testing.T) {
	const operator, viewer = "operator-0123456789abcdef", "viewer-0123456789abcdef"
	file := filepath.Join(t.TempDir(), "callers")
	if err := os.WriteFile(file, []byte("viewer vera token="+viewer+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	callers, err := admin.OpenCallers(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	var reg Registry
	findPort := httptest.NewServer(&reg)
	defer findPort.Close()
	adminPort := httptest.NewServer(admin.Protect(reg.AdminHandler(), admin.Access{Token: operator, Callers: callers}))
	defer adminPort.Close()
	self := Assigner{ID: test.RandPeerIDFatal(t), URL: "http://[::]:3001", Role: Standby, State: Active}
	withFileURL := self
	withFileURL.URL = "file:///etc/passwd"
	registered := self
	registered.URL = "http://127.0.0.1:3001"
	for _, c := range []struct {
		name, url, token string
		sent             Assigner
		status           int
		want             []Assigner
	}{
		{"find port", findPort.URL, operator, self, 0, nil},
		{"no token", adminPort.URL, "", self, http.StatusUnauthorized, nil},
		{"viewer", adminPort.URL, viewer, self, http.StatusForbidden, nil},
		{"invalid URL", adminPort.URL, operator, withFileURL, http.StatusBadRequest, nil},
		{"operator", adminPort.URL, operator, self, 0, []Assigner{registered}},
	} {
		server, err := fetch.At(c.url, adminPort.Client(), c.token)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Heartbeat(t.Context(), server, c.sent); fetch.StatusOf(err) != c.status {
			t.Errorf("%s: got %v, want status %d", c.name, err, c.status)
		}
		public, err := fetch.At(findPort.URL, findPort.Client(), "")
		if err != nil {
			t.Fatal(err)
		}
		got, err := List(t.Context(), public)
		for n := range got {
			got[n].SilentSeconds = 0
		}
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: the indexer lists %v, %v; want %v", c.name, got, err, c.want)
		}
	}
}

func TestMerge(t *testing.T) {
	a := func(state string, silent float64) Assigner {
		return Assigner{"a", "http://10.0.0.1:1", Standby, state, silent}
	}
	local := Assigner{"a", "http://127.0.0.1:1", Standby, Passive, 0}
	replacement := Assigner{"b", "http://10.0.0.2:1", Standby, Passive, 1}
	sameKey := Assigner{"a", "http://10.0.0.3:1", Primary, Active, 1}
	for name, c := range map[string]struct{ lists, want []Assigner }{
		"one indexer that hears it is enough":  {[]Assigner{a(Down, 60), a(Active, 1)}, []Assigner{a(Active, 1)}},
		"no heartbeat means down":              {[]Assigner{a(Passive, 9)}, []Assigner{a(Down, 9)}},
		"a clean stop is no failure":           {[]Assigner{a(Down, 62), a(Stopped, 60)}, []Assigner{a(Stopped, 60)}},
		"a stopped assigner is forgotten":      {[]Assigner{a(Down, 702), a(Stopped, 700)}, nil},
		"a dead assigner is forgotten":         {[]Assigner{a(Down, 90000)}, nil},
		"a replacement ends the failure":       {[]Assigner{a(Down, 60), replacement}, []Assigner{replacement}},
		"loopback is the last resort":          {[]Assigner{local, a(Passive, 1)}, []Assigner{a(Passive, 0)}},
		"a shared key does not merge the pair": {[]Assigner{a(Passive, 1), sameKey}, []Assigner{sameKey, a(Passive, 1)}},
	} {
		if got := Merge(c.lists); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
