package frontend

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/internal/features/adstatus"
)

const incompleteMark = "(incomplete)"

// describeList returns the find URLs of the members in l. If l is incomplete, it appends incompleteMark.
func describeList(l memberList) []string {
	if l.incomplete {
		return append(l.urls(), incompleteMark)
	}
	return l.urls()
}

func TestAssignedIndexers(t *testing.T) {
	now := time.Now()
	active := func(finds ...string) assignerState {
		s := assignerState{respondedAt: now}
		for _, u := range finds {
			s.pool.Members = append(s.pool.Members, poolMember{Find: u})
		}
		return s
	}
	passive := func(s assignerState) assignerState { s.pool.Passive = true; return s }
	incomplete := func(s assignerState) assignerState { s.pool.Incomplete = true; return s }
	serving := func(s assignerState) assignerState { s.pool.Members[0].Publishers = 1; return s }
	failed := func(s assignerState, ago time.Duration) assignerState {
		s.err, s.respondedAt = errors.New("refused"), now.Add(-ago)
		return s
	}
	for name, c := range map[string]struct {
		primary, standby assignerState
		want             string
	}{
		"the active one decides":         {active("a"), passive(active("a", "removed")), "a"},
		"both are active":                {active("a", "b"), active("a", "c"), "a b c"},
		"only the standby knows content": {active("a"), passive(serving(active("b"))), "a b"},
		"the primary has just failed":    {failed(active("a", "b"), time.Second), active("a"), "a b"},
		"the primary failed long ago":    {failed(active("a", "b"), time.Minute), active("a"), "a"},
		"only the standby is reachable":  {failed(active("a"), time.Minute), passive(active("a", "b")), "a b"},
		"neither responds":               {failed(active("a"), time.Minute), assignerState{}, "before"},
		"a passive one is incomplete":    {active("a"), passive(incomplete(active("a"))), "a"},
		"the standby fills the gap":      {incomplete(active("a")), passive(active("a", "b")), "a b"},
		"neither is complete":            {incomplete(active("a")), passive(incomplete(active("b"))), "a b before " + incompleteMark},
	} {
		previous := memberList{indexers: []adstatus.Indexer{{Find: "before"}}}
		got := describeList(assignedIndexers([]assignerState{c.primary, c.standby}, previous, now))
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// hosts is an HTTP transport that maps each host to the body of all its responses. Requests to any other host hang.
type hosts map[string]string

func (h hosts) RoundTrip(r *http.Request) (*http.Response, error) {
	body, ok := h[r.URL.Host]
	if !ok {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	fmt.Fprint(w, body)
	return w.Result(), nil
}

const (
	primaryEntry = `{"ID":"12D3KooWF2uBBKjGJA7LqUWjAcXcnwkAjXjBQDKFTafDkfgCUJDw","URL":"http://primary","Role":"primary","State":"active"}`
	standbyEntry = `{"ID":"12D3KooWAT6v4tnGjEs9azNk6Xv5k9GKWxW19rzB3REo7j1gVSd6","URL":"http://standby","Role":"standby","State":"active"}`
)

func poolJSON(member string, assigners ...string) string {
	return fmt.Sprintf(`{"Members":[{"Find":%q}],"Assigners":[%s]}`, member, strings.Join(assigners, ","))
}

// askedAtStart returns the find URLs of the indexers that a newly started frontend queries.
func askedAtStart(t *testing.T, cfg Config, network hosts) (finds []string) {
	synctest.Test(t, func(t *testing.T) {
		f, err := open(t.Context(), cfg, &http.Client{Transport: network})
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		f.holdings(t.Context())
		if took := time.Since(began); took > 0 {
			t.Errorf("holdings waited %v for an assigner", took)
		}
		finds = describeList(*f.asked.Load())
	})
	return finds
}

func TestMembershipIgnoresDiscoveredAddressOfOtherAssigner(t *testing.T) {
	for entry, want := range map[string][]string{
		standbyEntry: {"http://a", "http://b"},
		strings.Replace(primaryEntry, "primary", "standby", 2): {"http://a"},
	} {
		network := hosts{"primary": poolJSON("http://a", primaryEntry, standbyEntry), "standby": poolJSON("http://b", entry)}
		if got := askedAtStart(t, Config{Assigner: "http://primary"}, network); !slices.Equal(got, want) {
			t.Errorf("with %s at the standby's address the frontend asks %v, want %v", entry, got, want)
		}
	}
}

func TestSavedAssignersAreUsedOnlyForTheSamePool(t *testing.T) {
	dir := t.TempDir()
	network := hosts{"primary": poolJSON("http://a", primaryEntry, standbyEntry), "standby": poolJSON("http://a", standbyEntry)}
	askedAtStart(t, Config{Assigner: "http://primary", FilterDir: dir}, network)
	delete(network, "primary")
	for _, c := range [][2]string{{"http://primary", "http://a"}, {"http://another-pool", incompleteMark}} {
		if got := askedAtStart(t, Config{Assigner: c[0], FilterDir: dir}, network); !slices.Equal(got, c[1:]) {
			t.Errorf("with --assigner %s the frontend asks %v, want %v", c[0], got, c[1:])
		}
	}
}
