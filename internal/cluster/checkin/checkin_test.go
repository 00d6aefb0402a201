package checkin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/network/mount"
)

func send(rs *Reports, host, report string, at time.Time) {
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.RemoteAddr = host + ":9"
	r.Header.Set(Header, report)
	rs.Add(r, at)
}

// TestReportsOfFrontendsAreBounded checks that reports expire, that invalid fields in a report are ignored, and that unauthenticated
// clients can neither displace known frontends nor raise a critical condition.
func TestReportsOfFrontendsAreBounded(t *testing.T) {
	var rs Reports
	now := time.Now()
	for port := range maxKnown + 50 {
		send(&rs, "10.0.0.1", fmt.Sprintf("%d id=%[1]d no-quorum", 3000+port), now)
	}
	send(&rs, "10.0.0.2", "not-a-port id=a no-quorum", now)
	send(&rs, "10.0.0.2", "99999999 id=b no-quorum", now)
	send(&rs, "10.0.0.1", "3000 id=3000 lookups=12.5/0.5 no-quorum", now)
	hash := hashOf("http://a")
	send(&rs, "10.0.0.1", "3001 id=3001 lookups=NaN/1 lookups=1e300/1 lookups=-1/2 lookups=7 failed=2/0 failed= frozen <b> no-quorum no-quorum"+
		" ix= ix="+hash+"/1/1/7/ok ix="+hash+"/1/1/1/<b> ix=00000000/1/1/1/ok", now)
	all := rs.List(now, []string{"http://a"})
	if len(all) != maxKnown {
		t.Fatalf("%d frontends are known, want %d", len(all), maxKnown)
	}
	if f := all[0]; f.PerSecond != 12.5 || f.Seconds99 != 0.5 {
		t.Errorf("got %+v, want 12.5 lookups per second within 0.5 s", f)
	}
	if f := all[1]; f.PerSecond+f.Seconds99+f.FailedShare != 0 || len(f.Indexers) > 0 || len(f.Conditions) != 1 {
		t.Errorf("invalid words were accepted: %+v", f)
	}
	if c := all[0].Conditions[0]; c.Severity != health.Warning {
		t.Errorf("a reported condition has severity %s, want a warning", c.Severity)
	}
	if got := rs.List(now.Add(downRetention+time.Second), nil); len(got) != 0 {
		t.Errorf("after %v without a report: got %v, want none", downRetention, got)
	}
}

func TestStatesOfFrontends(t *testing.T) {
	type report struct {
		second     int
		host, text string
	}
	a, b := report{0, "a", "1 id=A"}, report{0, "b", "1 id=B"}
	for name, c := range map[string]struct {
		reports []report
		second  int
		want    string
	}{
		"silence means down":                 {[]report{a, b, {20, "b", "1 id=B"}}, 20, "a:1 down, b:1 up"},
		"a dead one is forgotten":            {[]report{a}, 3601, ""},
		"a restart at the same address":      {[]report{a, {20, "a", "1 id=C"}}, 20, "a:1 up"},
		"a clean stop":                       {[]report{a, {1, "a", "1 id=A stopped"}}, 20, "a:1 stopped"},
		"a stopped one is forgotten":         {[]report{a, {1, "a", "1 id=A stopped"}}, 70, ""},
		"a report that the goodbye overtook": {[]report{{1, "a", "1 id=A stopped"}, {1, "a", "1 id=A"}}, 20, "a:1 stopped"},
		"one process at two addresses":       {[]report{a, {0, "b", "1 id=A"}}, 1, "b:1 up"},
		"a new pod replaces a dead one":      {[]report{a, {3, "c", "1 id=C"}, {20, "c", "1 id=C"}}, 20, "c:1 up"},
		"an old frontend replaces none":      {[]report{a, {1, "c", "1 id=C age=60"}, {20, "c", "1 id=C age=79"}}, 20, "a:1 down, c:1 up"},
		"a new pod is heard late":            {[]report{a, {20, "c", "1 id=C age=15"}}, 20, "c:1 up"},
		"a pod that dies too replaces none":  {[]report{a, {1, "c", "1 id=C"}}, 9, "a:1 down, c:1 up"},
		"a new pod replaces only one":        {[]report{a, {0, "a", "2 id=B"}, {20, "c", "1 id=C"}}, 20, "a:1 down, c:1 up"},
	} {
		var rs Reports
		start := time.Now()
		for _, r := range c.reports {
			send(&rs, r.host, r.text, start.Add(time.Duration(r.second)*time.Second))
		}
		var got []string
		for _, f := range rs.List(start.Add(time.Duration(c.second)*time.Second), nil) {
			// Either of the dead frontends a:1 and a:2 may remain in the list, so treat them as the same.
			got = append(got, strings.Replace(f.Address, "a:2", "a:1", 1)+" "+f.State)
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestReportOfLargePoolIsSmallAndKeepsWorst(t *testing.T) {
	r := Report{Port: "3000", ID: "A", FailedShare: 0.25, Codes: []health.Code{health.BackendFailing}}
	var finds []string
	for n := range 1000 {
		finds = append(finds, fmt.Sprintf("https://indexer-%d.a-long-name.example.com:3000", n))
		r.Indexers = append(r.Indexers, Indexer{finds[n], IndexerOK, 12345.678, 0.000123456, 0.0000123456})
	}
	bad := Indexer{finds[999], IndexerFailing, 10, 0.5, 0.25}
	r.Indexers[999] = bad
	if size := len(r.String()); size > 8000 {
		t.Errorf("the report has %d bytes, want at most 8000", size)
	}
	var rs Reports
	send(&rs, "a", r.String(), time.Now())
	if f := rs.List(time.Now(), finds)[0]; !slices.Contains(f.Indexers, bad) || f.FailedShare != 0.25 || len(f.Conditions) != 1 {
		t.Errorf("got %+v, want it to include %+v", f, bad)
	}
}

func TestMachinesBehindOneAddressAreDistinct(t *testing.T) {
	var rs Reports
	for _, host := range []string{"a", "b"} {
		r := httptest.NewRequestWithContext(mount.WithMachine(t.Context(), host+":3002"), http.MethodGet, "/", nil)
		r.Header.Set(Header, "3000 id="+host)
		rs.Add(r, time.Now())
	}
	if all := rs.List(time.Now(), nil); len(all) != 2 || all[0].Address != "a:3000" || all[1].Machine != "b:3002" {
		t.Errorf("got %+v, want a frontend for each machine, under that machine's host", all)
	}
}
