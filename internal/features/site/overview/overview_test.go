package overview

import (
	"context"
	"errors"
	"fmt"
	"html"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/internal/base/webui"
	"github.com/signpost-index/signpost/internal/features/metering"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// index is a fake index in which provider n has n multihashes, and was updated n minutes ago.
type index struct {
	ids   []string
	infos []find.ProviderInfo
	err   error
	delay time.Duration // how long it takes to get the multihash counts
	lists int           // the number of requests for the providers
}

func newIndex(providers int) *index {
	ix := new(index)
	for n := range providers {
		mh, _ := multihash.Sum(fmt.Append(nil, n), multihash.SHA2_256, -1)
		ix.ids = append(ix.ids, peer.ID(mh).String())
		ix.infos = append(ix.infos, find.ProviderInfo{
			AddrInfo: peer.AddrInfo{ID: peer.ID(mh)}, LastAdvertisementTime: time.Now().Add(-time.Duration(n) * time.Minute),
		})
	}
	return ix
}

// page returns a function that renders the overview for a URL relative to the home page.
func (ix *index) page(denylist *deny.List) func(string) string {
	h := Handler(Config{
		Denylist: denylist,
		Providers: func(context.Context) ([]find.ProviderInfo, error) {
			ix.lists++
			return ix.infos, ix.err
		},
		Counts: func(context.Context, http.Header) (*metering.Report, error) {
			time.Sleep(ix.delay)
			report := &metering.Report{MeasuredAt: time.Now()}
			for n, id := range ix.ids {
				report.Providers = append(report.Providers, metering.Provider{ProviderID: id, Multihashes: uint64(n)})
			}
			return report, nil
		},
	}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, string(webui.IndexOf(r).Overview(r)))
	}))
	return func(link string) string {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/"+strings.TrimSuffix(strings.TrimPrefix(link, "./"), "#providers"), nil))
		return w.Body.String()
	}
}

func submatches(pattern, page string) (all []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1) {
		all = append(all, html.UnescapeString(m[1]))
	}
	return all
}

func listed(page string) []string { return submatches(`href="provider/(\w+)"`, page) }

func TestPagesListEveryProviderInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix := newIndex(2*rowsPerPage + 3)
		get := ix.page(nil)
		largestFirst := slices.Clone(ix.ids)
		slices.Reverse(largestFirst)
		for start, want := range map[string][]string{
			"":                          largestFirst,
			"?sort=x&order=y&page=-1":   largestFirst,
			"?sort=size&order=asc":      ix.ids,
			"?sort=updated":             ix.ids,
			"?sort=provider":            slices.Sorted(slices.Values(ix.ids)),
			"?sort=updated&page=999999": ix.ids[2*rowsPerPage:],
		} {
			var got []string
			for links := []string{start}; len(links) > 0; {
				page := get(links[0])
				got = append(got, listed(page)...)
				links = submatches(`href="([^"]*)" rel="next`, page)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%q: got %v, want %v", start, got, want)
			}
		}
	})
}

func TestLargeIndexIsListedOnceAndRenderedInPart(t *testing.T) {
	slowtest.Mark(t)
	synctest.Test(t, func(t *testing.T) {
		ix := newIndex(100_000)
		get := ix.page(nil)
		for n := range 100 {
			if page := get(fmt.Sprint("?page=", n)); len(listed(page)) != rowsPerPage || !strings.Contains(page, "of 100,000") {
				t.Fatalf("got %d rows, want %d of 100,000", len(listed(page)), rowsPerPage)
			}
		}
		if ix.lists != 1 {
			t.Errorf("the providers were listed %d times, want once", ix.lists)
		}
	})
}

func TestDenylistTakesEffectImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix := newIndex(3)
		file := filepath.Join(t.TempDir(), "denylist")
		err := os.WriteFile(file, []byte("provider "+ix.ids[0]+"\n"), 0o600)
		list, openErr := deny.Open(deny.Config{File: file})
		if err := errors.Join(err, openErr); err != nil {
			t.Fatal(err)
		}
		get := ix.page(list)
		for _, want := range [][]string{{ix.ids[2], ix.ids[1]}, {ix.ids[2], ix.ids[0]}} {
			if got := listed(get("")); !slices.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
			if err := errors.Join(os.WriteFile(file, []byte("provider "+ix.ids[1]+"\n"), 0o600), list.Reload()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestPageReportsMissingData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix := newIndex(3)
		get := ix.page(nil)
		check := func(want string, rows int) {
			t.Helper()
			start := time.Now()
			page := get("")
			if !strings.Contains(page, want) || len(listed(page)) != rows || strings.Contains(page, "internal.example") {
				t.Errorf("got the following page, want %q and %d rows:\n%s", want, rows, page)
			}
			if took := time.Since(start); took > maxWait {
				t.Errorf("the page took %v, want at most %v", took, maxWait)
			}
			time.Sleep(10 * time.Minute)
			synctest.Wait()
		}
		ix.delay = 5 * time.Second
		check("not available yet", 0)
		ix.delay = 0
		ix.err = errors.New("internal.example has failed")
		check("as of 10 minutes ago", 3)
		ix.err = &find.PartialError{Missing: []string{"internal.example"}}
		check("This list is partial", 3)
	})
}

func TestAnnounceURL(t *testing.T) {
	addr := func(s string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(s)) }
	for _, c := range []struct {
		cfg                 Config
		page, header, value string
		want                string
	}{
		{cfg: Config{}, page: "http://index.example:3000"},
		{cfg: Config{AnnouncesHere: true}, page: "http://index.example:3000", want: "http://index.example:3000"},
		{Config{AnnouncesHere: true}, "http://index.example", "X-Forwarded-Proto", "https", "https://index.example"},
		{cfg: Config{AnnounceAddr: addr("[::]:3001")}, page: "https://index.example:3000", want: "https://index.example:3001"},
		{cfg: Config{AnnounceAddr: addr("[::]:3001")}, page: "http://[2001:db8::1]:3000", want: "http://[2001:db8::1]:3001"},
		{cfg: Config{AnnounceAddr: addr("192.0.2.1:3001")}, page: "http://index.example:3000", want: "http://index.example:3001"},
		{cfg: Config{AnnounceAddr: addr("127.0.0.1:3001")}, page: "http://index.example:3000"},
		{cfg: Config{AnnounceAddr: addr("[::]:3001")}, page: "http://cdn.example"},
		{Config{AnnounceAddr: addr("[::]:3001")}, "http://10.0.0.1:3000", "X-Forwarded-For", "198.51.100.1", ""},
	} {
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, addr("192.0.2.1:3000"))
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, c.page, nil)
		r.Header.Set(c.header, c.value)
		if got := announceURL(c.cfg, r); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
