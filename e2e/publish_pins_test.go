package e2e

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestRepublishedPinsStayFindable adds and drops pins while clients look up their neighbors at every machine of a pool. One run
// of the publisher is killed before the pool has fetched its change.
func TestRepublishedPinsStayFindable(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	machines := harness.StartServePool(t, dir, "--cache-for", "0")
	base, listen := machines[0].HTTP, harness.FreeAddr(t)

	// The pool fetches through a slow link, so that lookups would notice a removal that overtakes its replacement.
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: listen})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	var disconnected atomic.Bool
	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(100 * time.Millisecond)
		if disconnected.Load() {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	defer link.Close()

	args := harness.PublishArgs(filepath.Join(dir, "publisher"), listen, base, base,
		"--publisher-addr", link.URL, "--provider-addr", "/ip4/127.0.0.1/tcp/4001")
	withList := func(list []multihash.Multihash, flags ...string) []string {
		var text strings.Builder
		for _, mh := range list {
			fmt.Fprintln(&text, harness.Raw(mh), "recursive")
		}
		file := filepath.Join(dir, "pins.txt")
		if err := os.WriteFile(file, []byte(text.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		return slices.Concat(args, []string{"--cids", file}, flags)
	}
	check := func(mh multihash.Multihash, want bool) error {
		for _, m := range machines {
			if found, err := harness.FindJSON(m.HTTP, harness.Raw(mh)); err != nil || (len(found) > 0) != want {
				return fmt.Errorf("%s at %s: got %d records and error %v, want found = %t", harness.Raw(mh), m.Name, len(found), err, want)
			}
		}
		return nil
	}

	pins := harness.Multihashes("pins", 200)
	harness.CommandOK(t, withList(pins[:199], "--wait")...)
	for _, mh := range []multihash.Multihash{pins[2], pins[198]} {
		harness.Eventually(t, "the first list is found", func() error { return check(mh, true) })
	}
	ctx, stopLookups := context.WithCancel(t.Context())
	var lookups sync.WaitGroup
	defer lookups.Wait()
	defer stopLookups()
	for _, mh := range []multihash.Multihash{pins[2], pins[198]} {
		lookups.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				if err := check(mh, true); err != nil {
					t.Errorf("unchanged pin %v", err)
					return
				}
			}
		})
	}

	harness.CommandOK(t, withList(pins, "--wait")...)
	harness.Eventually(t, "the added pin is found", func() error { return check(pins[199], true) })
	harness.CommandOK(t, withList(pins[1:], "--wait")...)
	harness.Eventually(t, "the dropped pin is withdrawn", func() error { return check(pins[0], false) })

	disconnected.Store(true)
	killed := harness.Spawn(t, dir, "killed", withList(pins[2:], "--wait")...)
	killed.Event("added")
	killed.Kill()
	disconnected.Store(false)
	harness.Spawn(t, dir, "restarted", args...).Event("withdrawn")
	harness.Eventually(t, "the restarted publisher completes the change", func() error { return check(pins[1], false) })

	stopLookups()
	lookups.Wait()
	harness.CommandOK(t, withList(nil, "--allow-empty", "--wait")...)
	harness.Eventually(t, "the empty list withdraws the rest", func() error { return check(pins[198], false) })
}
