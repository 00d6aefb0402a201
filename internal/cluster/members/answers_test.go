package members

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/signpost-index/signpost/api/admin"
)

const nameLine = "dns=p find-port=1 ingest-port=2 admin-port=3\n"

func poolLines(t *testing.T, text string) []admin.PoolLine {
	t.Helper()
	lines, err := admin.ParsePoolLines(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return lines
}

// at parses endpoints such as 10.0.0.1 or 10.0.0.1:3002.
func at(texts ...string) (es []endpoint) {
	for _, text := range texts {
		if ap, err := netip.ParseAddrPort(text); err == nil {
			es = append(es, ap)
			continue
		}
		es = append(es, netip.AddrPortFrom(netip.MustParseAddr(text), 0))
	}
	return es
}

// TestLinesWithOnlyTheFindAPIResolve checks that members without admin URLs are neither merged nor duplicated.
func TestLinesWithOnlyTheFindAPIResolve(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pool.txt")
	text := "find=10.0.0.1:3000\nfind=h:3000\ndns=p find-port=3000\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	lines, err := admin.ReadFrontendPoolLines(path)
	if err != nil {
		t.Fatal(err)
	}
	got := resolve(lines, answers{
		names: map[string][]endpoint{"p": at("10.0.0.1", "10.0.0.2", "10.0.0.3")},
		hosts: map[string][]endpoint{"h": at("10.0.0.2")},
	})
	want := []admin.PoolMember{{Find: "http://10.0.0.1:3000"}, {Find: "http://h:3000"}, {Find: "http://10.0.0.3:3000"}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("members (-want +got):\n%s", diff)
	}
}

func TestNamesResolveToMembers(t *testing.T) {
	const dns, srv = "dns=p find-port=3000 ingest-port=3001 admin-port=3002", "srv=s find-port=3000 ingest-port=3001"
	tests := []struct {
		name, lines string
		a           answers
		want        string // find and admin URL of each member
	}{
		{"no answer yet", dns + "\nfind=h:1 ingest=h:2 admin=h:3", answers{}, "http://h:1 http://h:3"},
		{"an address each", dns, answers{names: map[string][]endpoint{"p": at("10.0.0.2", "10.0.0.1", "fd00::1")}},
			"http://10.0.0.2:3000 http://10.0.0.2:3002\nhttp://10.0.0.1:3000 http://10.0.0.1:3002\nhttp://[fd00::1]:3000 http://[fd00::1]:3002"},
		{"the admin port of SRV", srv, answers{names: map[string][]endpoint{"s": at("10.0.0.1:4002", "10.0.0.1:5002")}},
			"http://10.0.0.1:3000 http://10.0.0.1:4002\nhttp://10.0.0.1:3000 http://10.0.0.1:5002"},
		{"an admin port besides SRV", srv + " admin-port=3002", answers{names: map[string][]endpoint{"s": at("10.0.0.1:53")}},
			"http://10.0.0.1:3000 http://10.0.0.1:3002"},
		{"in the order of lines", dns + "\nfind=h:1 ingest=h:2 admin=h:3", answers{names: map[string][]endpoint{"p": at("10.0.0.1")}},
			"http://10.0.0.1:3000 http://10.0.0.1:3002\nhttp://h:1 http://h:3"},

		{"a line by address comes first", dns + "\nfind=10.0.0.1:1 ingest=10.0.0.1:2 admin=10.0.0.1:3002",
			answers{names: map[string][]endpoint{"p": at("10.0.0.1", "10.0.0.2")}},
			"http://10.0.0.2:3000 http://10.0.0.2:3002\nhttp://10.0.0.1:1 http://10.0.0.1:3002"},
		{"a line by host comes first", dns + "\nfind=h:1 ingest=h:2 admin=h:3002",
			answers{names: map[string][]endpoint{"p": at("10.0.0.1", "10.0.0.2")}, hosts: map[string][]endpoint{"h": at("10.0.0.2")}},
			"http://10.0.0.1:3000 http://10.0.0.1:3002\nhttp://h:1 http://h:3002"},
		{"another port is another indexer", dns + "\nfind=h:1 ingest=h:2 admin=h:3003",
			answers{names: map[string][]endpoint{"p": at("10.0.0.2")}, hosts: map[string][]endpoint{"h": at("10.0.0.2")}},
			"http://10.0.0.2:3000 http://10.0.0.2:3002\nhttp://h:1 http://h:3003"},
		{"of two names the first", dns + "\n" + srv, answers{names: map[string][]endpoint{"p": at("10.0.0.1"), "s": at("10.0.0.1:3002", "10.0.0.2:3002")}},
			"http://10.0.0.1:3000 http://10.0.0.1:3002\nhttp://10.0.0.2:3000 http://10.0.0.2:3002"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			var got []string
			for _, m := range resolve(poolLines(t, test.lines), test.a) {
				got = append(got, m.Find+" "+m.Admin)
			}
			if diff := cmp.Diff(test.want, strings.Join(got, "\n")); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestLineAddedTwiceIsOneMember checks that two identical pool lines yield one member. This happens if the operator adds a line that is
// already in the pool file.
func TestLineAddedTwiceIsOneMember(t *testing.T) {
	l := poolLines(t, "find=h:1 ingest=h:2 admin=h:3")
	if got := resolve(append(l, l...), answers{}); len(got) != 1 {
		t.Errorf("got %v", got)
	}
}

func TestMembersOfANameHaveTheSettingsOfItsLine(t *testing.T) {
	l := poolLines(t, "dns=p find-port=1 ingest-port=2 admin-port=3 standby token-file=x preset="+"12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN")
	got := resolve(l, answers{names: map[string][]endpoint{"p": at("10.0.0.1")}})
	want := l[0].PoolMember
	want.Find, want.Ingest, want.Admin = "http://10.0.0.1:1", "http://10.0.0.1:2", "http://10.0.0.1:3"
	if diff := cmp.Diff([]admin.PoolMember{want}, got); diff != "" {
		t.Error(diff)
	}
}

func TestSRVTargetIsOneIndexer(t *testing.T) {
	addrs := usableAddrs([]netip.Addr{netip.MustParseAddr("fd00::1"), netip.MustParseAddr("::ffff:10.0.0.2"), netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("0.0.0.0"), netip.MustParseAddr("ff02::1")})
	if got := fmt.Sprint(addrs); got != "[10.0.0.1 10.0.0.2 fd00::1]" {
		t.Errorf("usable: %s", got)
	}
}
