package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/ingest/ipnisync"
)

// siteLatency is the round-trip time between two sites.
const siteLatency = 50 * time.Millisecond

// newSitesBucket returns an S3 server with an empty bucket named sites.
func newSitesBucket(t *testing.T) http.Handler {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket("sites"); err != nil {
		t.Fatal(err)
	}
	return gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server()
}

// distant delays each request by siteLatency. Unlike addLongLink, it does not model the effect on TCP throughput.
func distant(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(siteLatency)
		h.ServeHTTP(w, r)
	})
}

// netSite is a pool of one indexer.
type netSite struct{ indexer, assigner, frontend *netDaemon }

// startSite starts a pool. The indexer's data directory is named after the site.
func (p *netPool) startSite(name string, assignerFlags ...string) netSite {
	p.t.Helper()
	s := netSite{indexer: p.startIndexer(name, "--assigned-only")}
	file := writePoolLines(p.t, p.t.TempDir(), "find="+s.indexer.url(netFindPort)+" ingest="+s.indexer.url(netIngestPort)+
		" admin="+s.indexer.url(netAdminPort)+" token-file="+p.token)
	s.assigner = p.startAssigner(name+"-assigner", file, assignerFlags...)
	s.frontend = p.startFrontend(name+"-frontend", "--assigner", s.assigner.url(netIngestPort))
	return s
}

// TestSecondSite runs the procedure "Start a second site" from doc/reference/following.md. The second site must catch up with the first
// after a network partition, and keep working after the first is lost. With SIGNPOST_SOAK=1, the partition lasts ten minutes.
func TestSecondSite(t *testing.T) {
	t.Parallel()
	needNamespaces(t)
	p := newNetPool(t)
	first := p.startSite("first")
	newPublisher := func(name string) (*chain, *atomic.Bool) {
		c := newChain(t, name)
		gone := new(atomic.Bool)
		serve := ipnisync.NewHandler(c.mem)
		c.addr = addrOf(t, p.outside.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if gone.Load() {
				panic(http.ErrAbortHandler)
			}
			serve.ServeHTTP(w, r)
		})))
		return c, gone
	}
	await := func(s netSite, key multihash.Multihash, status int) {
		t.Helper()
		within(t, 3*patience, "the lookup at "+s.frontend.name, func() error { return p.lookUp(s.frontend, key, status) })
	}
	announceTo := func(s netSite, c *chain) {
		t.Helper()
		eventually(t, "the announce is accepted", func() error {
			return announce.NewSender(p.outside.client).Send(t.Context(), s.assigner.url(netIngestPort), c.announced())
		})
	}
	publish := func(s netSite, c *chain, name string) multihash.Multihash {
		t.Helper()
		mhs := multihashes(name, 1000)
		c.add(name, mhs)
		announceTo(s, c)
		await(s, mhs[0], http.StatusOK)
		return mhs[0]
	}
	live, _ := newPublisher("live")
	leaving, gone := newPublisher("leaving")
	withdrawn := publish(first, live, "withdrawn")
	orphaned := publish(first, leaving, "orphaned")
	gone.Store(true)

	// All traffic between the sites passes through the machine named "link".
	link := p.addMachine("link")
	bucket := "s3://sites/first?endpoint=" + link.serve(distant(newSitesBucket(t)))
	target, err := url.Parse(first.frontend.url(netFindPort))
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = link.client.Transport
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	followed := link.serve(distant(proxy))
	operate := func(d *netDaemon, args ...string) string {
		t.Helper()
		return d.run(append(append([]string{signpost}, args...), "--admin", d.url(netAdminPort), "--admin-token-file", p.token)...)
	}

	operate(first.indexer, "snapshot", bucket)
	newcomer, _ := newPublisher("newcomer")
	afterSnapshot := publish(first, newcomer, "after the snapshot")
	p.outside.run(signpost, "restore", bucket, "--data", filepath.Join(p.dir, "second"), "--index-secret", p.secret)
	second := p.startSite("second", "--follow", followed, "--allow-private")
	await(second, orphaned, http.StatusOK)
	await(second, afterSnapshot, http.StatusOK)
	await(second, multihashes("never published", 1)[0], http.StatusServiceUnavailable)
	for _, d := range []*netDaemon{second.indexer, second.assigner} {
		eventually(t, d.name+" reports the restore as a warning", func() error {
			r, err := health.Ask(t.Context(), d.client, d.url(netAdminPort), netToken)
			restored := slices.ContainsFunc(r.Conditions, func(c health.Condition) bool { return c.Code == health.StoreRestored })
			if err == nil && (!restored || r.Severity != health.Warning) {
				err = fmt.Errorf("got the conditions %v", r.Conditions)
			}
			return err
		})
	}
	operate(second.indexer, "store", "mark-whole")
	await(second, multihashes("never published", 1)[0], http.StatusNotFound)
	if list := operate(second.assigner, "pool", "list"); first.indexer.namedIn(list) {
		t.Errorf("the second pool knows the first one's indexer:\n%s", list)
	}

	for _, name := range []string{"one", "two", "three"} {
		key := publish(first, newcomer, name)
		found := time.Now()
		await(second, key, http.StatusOK)
		t.Logf("the second site found new content %v after the first", time.Since(found).Round(time.Millisecond))
	}

	second.assigner.partition(link)
	cut := time.Now()
	unseen, _ := newPublisher("unseen")
	duringPartition := publish(first, unseen, "during the partition")
	live.remove("withdrawn")
	announceTo(first, live)
	await(first, withdrawn, http.StatusNotFound)
	local, _ := newPublisher("local")
	publish(second, local, "only at the second site")
	length := 3 * time.Second
	if soak() {
		length = 10 * time.Minute
	}
	time.Sleep(time.Until(cut.Add(length)))
	await(second, duringPartition, http.StatusNotFound)
	second.assigner.heal()
	link.heal()
	healed := time.Now()
	await(second, duringPartition, http.StatusOK)
	await(second, withdrawn, http.StatusNotFound)
	t.Logf("the second site caught up %v after the partition ended", time.Since(healed).Round(time.Millisecond))

	for _, d := range []*netDaemon{first.frontend, first.assigner, first.indexer} {
		d.proc.kill()
	}
	within(t, 3*patience, "the loss of the first site is reported", func() error {
		if list := operate(second.assigner, "pool", "list"); !strings.Contains(list, "failing: ") {
			return errors.New(list)
		}
		return nil
	})
	await(second, orphaned, http.StatusOK)
	publish(second, live, "after the loss")
}
