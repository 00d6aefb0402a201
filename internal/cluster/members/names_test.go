package members

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

func newNames(ask Resolver) *Names {
	return &Names{Ask: ask, Note: func(string, error) {}}
}

// after resolves the DNS names in lines and returns the members. Members that have disappeared from DNS are still included for the duration
// keep.
func (n *Names) after(t *testing.T, lines []admin.PoolLine, keep time.Duration) ([]admin.PoolMember, map[string]error) {
	n.Keep = func(_ admin.PoolMember, gone time.Duration) bool { return gone < keep }
	errs := n.LookUp(t.Context(), lines)
	return n.Members(lines), errs
}

// TestNamesAreFollowedWithoutAnAssigner checks that a new address becomes a member immediately, that a removed one stays for the
// retention period, and that a failed lookup changes nothing.
func TestNamesAreFollowedWithoutAnAssigner(t *testing.T) {
	const keep = time.Minute
	synctest.Test(t, func(t *testing.T) {
		dns := new(fakeServer)
		n := newNames(dns)
		lines := poolLines(t, nameLine+"find=h:1 ingest=h:2 admin=h:9")
		want := func(when string, failed bool, keep time.Duration, want string) {
			t.Helper()
			members, errs := n.after(t, lines, keep)
			if got := findURLs(members); got != want || (len(errs) > 0) != failed {
				t.Errorf("%s: %s, %v; want %s", when, got, errs, want)
			}
		}
		want("no answer yet", true, keep, "http://h:1")
		dns.set("p", "10.0.0.2")
		want("the first", false, keep, "http://10.0.0.2:1 http://h:1")
		dns.set("p", "10.0.0.1", "10.0.0.2")
		want("one joins", false, keep, "http://10.0.0.1:1 http://10.0.0.2:1 http://h:1")
		time.Sleep(time.Second)
		dns.set("p", "10.0.0.3", "10.0.0.1")
		want("one vanishes and one is new", false, keep, "http://10.0.0.1:1 http://10.0.0.2:1 http://10.0.0.3:1 http://h:1")
		dns.set("p")
		time.Sleep(2 * keep)
		want("no answer for long", true, keep, "http://10.0.0.1:1 http://10.0.0.2:1 http://10.0.0.3:1 http://h:1")
		dns.set("p", "10.0.0.3")
		time.Sleep(keep - time.Second)
		want("answers again, and one had vanished a second earlier", false, keep, "http://10.0.0.1:1 http://10.0.0.3:1 http://h:1")
		time.Sleep(keep)
		want("away for long enough", false, keep, "http://10.0.0.3:1 http://h:1")
		time.Sleep(time.Second)
		dns.set("p", "10.0.0.4")
		want("somebody else remembers", false, 0, "http://10.0.0.4:1 http://h:1")
	})
}

// TestVanishedAddressExpiresAcrossFailures checks that a removed address is reported once and expires on time, even if lookups fail in
// between.
func TestVanishedAddressExpiresAcrossFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dns, told := new(fakeServer), 0
		n := newNames(dns)
		n.Note = func(text string, _ error) {
			if strings.Contains(text, "no longer an address") {
				told++
			}
		}
		lines := poolLines(t, nameLine)
		dns.set("p", "10.0.0.1", "10.0.0.2")
		n.after(t, lines, time.Minute)
		for range 4 {
			time.Sleep(20 * time.Second)
			dns.set("p", "10.0.0.1")
			n.after(t, lines, time.Minute)
			dns.set("p")
			n.after(t, lines, time.Minute)
		}
		dns.set("p", "10.0.0.1")
		if members, _ := n.after(t, lines, time.Minute); findURLs(members) != "http://10.0.0.1:1" || told != 1 {
			t.Errorf("after a minute: %s, told %d times", findURLs(members), told)
		}
	})
}

func findURLs(members []admin.PoolMember) string {
	var urls []string
	for _, m := range members {
		urls = append(urls, m.Find)
	}
	return strings.Join(urls, " ")
}

// TestAddressesAreBounded checks that addresses that have left DNS are dropped first when the limit is reached.
func TestAddressesAreBounded(t *testing.T) {
	dns := new(fakeServer)
	n := newNames(dns)
	lines := poolLines(t, nameLine)
	dns.set("p", "10.9.9.9")
	n.after(t, lines, time.Hour)
	var many []string
	for i := range maxAddresses {
		many = append(many, fmt.Sprintf("10.0.%d.%d", i/250, 1+i%250))
	}
	dns.set("p", many...)
	members, _ := n.after(t, lines, time.Hour)
	if len(members) != maxAddresses || strings.Contains(findURLs(members), "10.9.9.9") {
		t.Errorf("%d members, %s", len(members), findURLs(members[:2]))
	}
}
