package members

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fakeServer is an in-memory DNS resolver. Lookups fail for a name without addresses, and block for a name in hangs.
type fakeServer struct {
	mu    sync.Mutex
	addrs map[string][]netip.Addr
	srv   map[string][]*net.SRV
	hangs map[string]bool
	asked int
}

func (f *fakeServer) set(name string, addrs ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.addrs == nil {
		f.addrs, f.hangs = make(map[string][]netip.Addr), make(map[string]bool)
	}
	f.addrs[name] = nil
	for _, a := range addrs {
		f.addrs[name] = append(f.addrs[name], netip.MustParseAddr(a))
	}
}

func (f *fakeServer) LookupNetIP(ctx context.Context, _, host string) ([]netip.Addr, error) {
	f.mu.Lock()
	f.asked++
	addrs, hangs := f.addrs[host], f.hangs[host]
	f.mu.Unlock()
	if hangs {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if len(addrs) == 0 {
		return nil, errors.New("no such host")
	}
	return addrs, nil
}

func (f *fakeServer) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return name, f.srv[name], nil
}

// TestResolveNamesConcurrently checks that all names are resolved concurrently, within one timeout.
func TestResolveNamesConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dns := new(fakeServer)
		dns.set("p", "10.0.0.1")
		dns.set("q", "10.0.1.1")
		dns.hangs["q"] = true
		lines := poolLines(t, nameLine+strings.Replace(nameLine, "=p", "=q", 1))
		begin := time.Now()
		a, errs := lookUp(t.Context(), dns, lines)
		if took := time.Since(begin); took != LookUpTimeout || len(a.names["p"]) != 1 || errs["q"] == nil || errs["p"] != nil {
			t.Errorf("after %v: %v, %v", took, a, errs)
		}
	})
}

// TestResolveSendsNoQueryWithoutNames checks that a pool without dns= or srv= lines causes no DNS query.
func TestResolveSendsNoQueryWithoutNames(t *testing.T) {
	dns := new(fakeServer)
	lookUp(t.Context(), dns, poolLines(t, "find=h:1 ingest=h:2 admin=h:3\n"))
	if dns.asked > 0 {
		t.Errorf("asked %d times", dns.asked)
	}
}

// TestResolveKeepsTrailingDot checks that a trailing dot is passed to the resolver. It disables the system's search list, in
// which a wildcard record could match any name.
func TestResolveKeepsTrailingDot(t *testing.T) {
	dns := &fakeServer{srv: map[string][]*net.SRV{"s.example.": {{Target: "a.example.", Port: 7}}}}
	for name, addr := range map[string]string{"a.example": "10.9.9.9", "p.example": "10.9.9.9", "h.example": "10.9.9.9", "a.example.": "10.0.0.1", "p.example.": "10.0.0.2", "h.example.": "10.0.0.3"} {
		dns.set(name, addr)
	}
	a, errs := lookUp(t.Context(), dns, poolLines(t, "srv=S.example. find-port=1 ingest-port=2\n"+
		"dns=p.example. find-port=1 ingest-port=2 admin-port=3\nfind=http://h.example.:1 ingest=http://h.example.:2 admin=http://h.example.:3"))
	if got := fmt.Sprint(a.names, a.hosts, errs); got != "map[p.example.:[10.0.0.2:0] s.example.:[10.0.0.1:7]] map[h.example.:[10.0.0.3:0]] map[]" {
		t.Error(got)
	}
}

func TestSRVTargetFailureDoesNotAffectOthers(t *testing.T) {
	dns := &fakeServer{srv: map[string][]*net.SRV{"s": {{Target: "a.", Port: 7}, {Target: "gone.", Port: 8}, {Target: "b.", Port: 9}, {Target: "b.", Port: 0}}}}
	dns.set("a.", "10.0.0.2", "10.0.0.1")
	dns.set("b.", "10.0.0.1")
	a, errs := lookUp(t.Context(), dns, poolLines(t, "srv=s find-port=1 ingest-port=2"))
	if got := a.names["s"]; len(errs) > 0 || len(got) != 2 || got[0] != at("10.0.0.1:7")[0] || got[1] != at("10.0.0.1:9")[0] {
		t.Errorf("got %v, %v", got, errs)
	}
	dns.set("a.")
	dns.set("b.")
	if a, errs = lookUp(t.Context(), dns, poolLines(t, "srv=s find-port=1 ingest-port=2")); errs["s"] == nil || len(a.names) > 0 {
		t.Errorf("got %v, %v", a, errs)
	}
}
