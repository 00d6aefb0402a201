package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store"
)

// TestAlertsWhenADiskDecays corrupts the index files of a stopped indexer. After the restart, lookups of the affected multihashes must
// fail, and the indexer must report that its store is damaged.
func TestAlertsWhenADiskDecays(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer")
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": ix.Admin}}
	c, mhs := harness.NewChain(t, "decays"), harness.Multihashes("decays", 2000)
	c.Add("all", mhs)
	c.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, c)
	harness.CommandOK(t, "store", "compact", "--admin", ix.Admin)
	o.untilHealthy()

	f := o.after(func() {
		ix.Stop()
		decay(t, filepath.Join(ix.Dir, "store", "postings", "buckets", "*.sst"), 16<<10)
		ix.Restart()
		harness.Eventually(t, "a lookup fails", func() error {
			for _, mh := range mhs {
				if a, err := harness.Get(ix.Find+"/cid/"+harness.Raw(mh).String(), ""); err != nil || a.Status == http.StatusInternalServerError {
					return err
				}
			}
			return fmt.Errorf("none of %d does", len(mhs))
		})
		harness.Command(t, "store", "compact", "--admin", ix.Admin) // reads the corrupt data, and may fail because of it
	}, map[string]string{"indexer": "store-damaged"})
	harness.Eventually(t, "the store is open anew, without the damage", func() error {
		f.after = scrape(t, o.daemons)
		if now, err := o.conditions("indexer"); err != nil || now["store-failed"] != "" || now["store-damaged"] == "" {
			return fmt.Errorf("it says %v, %w", now, err)
		}
		return nil
	})
	f.fires(t, dir, map[string][]string{"SignpostLookupsFail": {"indexer"}, "SignpostStoreDamaged": {"indexer"}, "SignpostStoreFailed": nil})
}

// TestAlertsWhenAStoreIsInaccessible replaces the log's directory with a link to itself. That is not damage, and also affects root.
func TestAlertsWhenAStoreIsInaccessible(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer")
	defer ix.Kill()
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": ix.Admin}}
	c := harness.NewChain(t, "is in the log")
	c.Add("all", harness.Multihashes("is in the log", 10))
	c.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, c)
	o.untilHealthy()

	f := o.after(func() {
		log := filepath.Join(ix.Dir, "store", "log")
		if err := errors.Join(os.Rename(log, log+".intact"), os.Symlink(log, log)); err != nil {
			t.Fatal(err)
		}
		harness.Command(t, "store", "check", "--admin", ix.Admin) // reads the log, and fails
	}, map[string]string{"indexer": "store-unreadable"})
	f.fires(t, dir, map[string][]string{"SignpostStoreUnreadable": {"indexer"}, "SignpostStoreDamaged": nil})
}

// TestAlertsWhenARestoreWaits simulates an indexer that was restored from a snapshot, and cannot catch up because its only publisher is
// offline. The alert for a restored store must fire, but not the alert for a damaged one.
func TestAlertsWhenARestoreWaits(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer")
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": ix.Admin}}
	c := harness.NewChain(t, "is gone")
	server := httptest.NewServer(ipnihttp.NewHandler(c.Mem))
	defer server.Close()
	c.Addr = harness.AddrOf(t, server.URL)
	c.Add("all", harness.Multihashes("is gone", 10))
	c.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, c)
	o.untilHealthy()

	f := o.after(func() {
		ix.Stop()
		server.Close()
		if err := os.WriteFile(filepath.Join(ix.Dir, "restored"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		ix.Restart()
	}, map[string]string{"indexer": "store-restored"})
	f.fires(t, dir, map[string][]string{"SignpostStoreRestored": {"indexer"}, "SignpostStoreDamaged": nil})
}

// decay corrupts one byte in the middle of each file that matches pattern and has at least atLeast bytes.
func decay(t *testing.T, pattern string, atLeast int) {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil {
		t.Fatal(err)
	}
	changed := 0
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if len(b) < atLeast {
			continue // skip small files, such as the index's metadata, which the indexer needs in order to start
		}
		b[len(b)/2] ^= 0x55
		if err := os.WriteFile(file, b, 0o600); err != nil {
			t.Fatal(err)
		}
		changed++
	}
	if changed == 0 {
		t.Fatalf("none of %d files %s has %d bytes", len(files), pattern, atLeast)
	}
}

// TestAlertsWhenClocksDiffer simulates clock skew with a proxy that moves the Date header of the assigner's responses an hour ahead.
func TestAlertsWhenClocksDiffer(t *testing.T) {
	t.Parallel()
	p := harness.StartPool(t, harness.WorkDir(t), 1)
	to, err := url.Parse(p.Announce)
	if err != nil {
		t.Fatal(err)
	}
	var wrong atomic.Bool
	// The proxy stands for the assigner's machine, so it adds no forwarding header.
	machine := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(to) }}
	machine.Transport = harness.Client.Transport
	machine.ModifyResponse = func(resp *http.Response) error {
		if wrong.Load() {
			resp.Header.Set("Date", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat))
		}
		return nil
	}
	srv := httptest.NewServer(machine)
	t.Cleanup(srv.Close)
	fe := harness.Spawn(t, p.Dir, "observed", "frontend", "--listen", harness.AnyPort, "--pool", p.File, "--assigner", srv.URL,
		"--listen-metrics", harness.AnyPort)
	o := &observed{t: t, dir: p.Dir, daemons: map[string]string{"frontend": fe.AwaitReady().Metrics}}
	o.untilHealthy()

	f := o.after(func() { wrong.Store(true) }, map[string]string{"frontend": "clock-skew"})
	f.fires(t, p.Dir, map[string][]string{"SignpostClockSkew": {"frontend"}, "SignpostAssignerSilent": nil})
}

// TestAlertsWhenAPublisherLags checks that an alert fires when an ad stays pending because its publisher does not serve the entries. The
// alert requires a lag of half an hour, so the test backdates the indexer's checkpoint instead of waiting.
func TestAlertsWhenAPublisherLags(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer")
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": ix.Admin}}
	c := harness.NewChain(t, "lags")
	c.Add("served", harness.Multihashes("served", 10))
	c.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, c)
	ix.Stop()
	readLongAgo(ix, c)
	ix.Restart()
	o.untilHealthy()

	f := o.after(func() {
		missing, err := cid.NewPrefixV1(cid.DagJSON, multihash.SHA2_256).Sum([]byte("entries that are not served"))
		if err != nil {
			t.Fatal(err)
		}
		c.Push(c.Ad("not served", missing))
		c.Announce(ix.Ingest)
		harness.Eventually(t, "the ad waits", func() error {
			p, err := ix.API().Publisher(t.Context(), c.ID)
			if err == nil && p.Pending == 0 {
				err = fmt.Errorf("%+v", p)
			}
			return err
		})
		ix.Stop()
		ix.Restart()
	}, map[string]string{"indexer": "publisher-lagging"})
	f.fires(t, dir, map[string][]string{"SignpostPublisherLagging": {"indexer"}, "SignpostPublishersUnreachable": nil})
}

// readLongAgo backdates a stopped indexer's checkpoint for a publisher. It publishes an advertisement that has no effect, and records that
// inside a synctest bubble, whose clock starts in the year 2000.
func readLongAgo(ix *harness.Indexer, c *harness.Chain) {
	t := c.T.(*testing.T)
	t.Helper()
	secret, err := os.ReadFile(filepath.Join(ix.Dir, "index-secret"))
	if err != nil {
		t.Fatal(err)
	}
	ad := store.Advertisement{Previous: c.Head, Kind: facts.Neutral, Body: facts.Body{Provider: c.ID}}
	ad.CID = c.Remove("never published")
	synctest.Test(t, func(t *testing.T) {
		s, err := store.Open(store.Config{Dir: filepath.Join(ix.Dir, "store"), Secret: secret})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Reader.Record(store.Walk{Publisher: c.ID, Ads: []store.Advertisement{ad}, FromHead: true}); err != nil {
			t.Error(err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestAlertsAboutTheKeysOfIndexers puts a proxy between a frontend and an indexer. The frontend fetches the indexer's fingerprints (short
// hashes of its multihashes) to decide which lookups to send there. First the proxy corrupts new fingerprints, and the frontend must detect
// on its own that it is missing new content. Then the proxy rejects requests for fingerprints. Each fault must fire an alert.
func TestAlertsAboutTheKeysOfIndexers(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer")
	to, err := url.Parse(ix.Find)
	if err != nil {
		t.Fatal(err)
	}
	var changes, refuses atomic.Bool
	between := httputil.NewSingleHostReverseProxy(to)
	between.Transport = harness.Client.Transport
	between.ModifyResponse = func(resp *http.Response) error {
		keys := strings.HasPrefix(resp.Request.URL.Path, "/signpost/v1/keys/")
		if keys && refuses.Load() {
			resp.StatusCode = http.StatusUnauthorized
		}
		if !keys || !changes.Load() || !strings.HasSuffix(resp.Request.URL.Path, "/tail") || resp.ContentLength <= 0 {
			return nil
		}
		_, err := io.Copy(io.Discard, resp.Body)
		resp.Body = io.NopCloser(bytes.NewReader(make([]byte, resp.ContentLength)))
		return err
	}
	srv := httptest.NewServer(between)
	t.Cleanup(srv.Close)
	file := harness.WritePoolLines(t, dir, fmt.Sprintf("find=%s ingest=%s admin=%s", srv.URL, ix.Ingest, ix.Admin))
	fe := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", file, "--listen-metrics", harness.AnyPort,
		"--index-secret", filepath.Join(ix.Dir, "index-secret"), "--cache-for", "0").AwaitReady()
	o := &observed{t: t, dir: dir, daemons: map[string]string{"frontend": fe.Metrics}}
	harness.Eventually(t, "the frontend follows the keys", func() error {
		return harness.MetricIs(fe.Metrics, "signpost_filter_backends", 1)
	})
	o.untilHealthy()

	c, mhs := harness.NewChain(t, "new keys"), harness.Multihashes("new keys", 10)
	f := o.after(func() {
		changes.Store(true)
		c.Add("all", mhs)
		c.Announce(ix.Ingest)
		harness.UntilDone(t, ix.Ingest, c)
		missed := 0
		for a := (harness.Answer{}); a.Status != http.StatusOK; missed++ {
			if a = harness.MustGet(t, fe.HTTP+"/multihash/"+mhs[0].B58String(), ""); missed == 100_000 {
				t.Fatalf("the frontend does not notice: %d %s", a.Status, a.Body)
			}
		}
		t.Logf("the fault was noticed after %d lookups", missed)
		changes.Store(false)
	}, map[string]string{"frontend": "filter-wrong"})
	f.fires(t, dir, map[string][]string{"SignpostFilterWrong": {"frontend"}, "SignpostFilterFailed": nil})
	harness.Eventually(t, "all keys are read anew", func() error { return harness.MetricIs(fe.Metrics, "signpost_filter_backends", 1) })
	for _, mh := range mhs {
		if a := harness.MustGet(t, fe.HTTP+"/multihash/"+mh.B58String(), ""); a.Status != http.StatusOK {
			t.Errorf("after that: %d %s", a.Status, a.Body)
		}
	}

	f = o.after(func() { refuses.Store(true) }, map[string]string{"frontend": "filter-failed"})
	f.fires(t, dir, map[string][]string{"SignpostFilterFailed": {"frontend"}, "SignpostBackendDown": nil})
}
