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

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// distant delays each request by SiteLatency. Unlike AddLongLink, it does not model the effect on TCP throughput.
func distant(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(harness.SiteLatency)
		h.ServeHTTP(w, r)
	})
}

// netSite is a pool of one indexer.
type netSite struct{ indexer, assigner, frontend *harness.NetDaemon }

// startSite starts a pool. The indexer's data directory is named after the site.
func startSite(p *harness.NetPool, name string, assignerFlags ...string) netSite {
	p.T.Helper()
	s := netSite{indexer: p.StartIndexer(name, "--assigned-only")}
	file := harness.WritePoolLines(p.T, p.T.TempDir(),
		"find="+s.indexer.URL(harness.NetFindPort)+" ingest="+s.indexer.URL(harness.NetIngestPort)+
			" admin="+s.indexer.URL(harness.NetAdminPort)+" token-file="+p.Token)
	s.assigner = p.StartAssigner(name+"-assigner", file, assignerFlags...)
	s.frontend = p.StartFrontend(name+"-frontend", "--assigner", s.assigner.URL(harness.NetIngestPort))
	return s
}

// TestSecondSite runs the procedure "Start a second site" from doc/reference/following.md. The second site must catch up with the first
// after a network partition, and keep working after the first is lost. With SIGNPOST_SOAK=1, the partition lasts ten minutes.
func TestSecondSite(t *testing.T) {
	t.Parallel()
	harness.NeedNamespaces(t)
	p := harness.NewNetPool(t)
	first := startSite(p, "first")
	newPublisher := func(name string) (*harness.Chain, *atomic.Bool) {
		c := harness.NewChain(t, name)
		gone := new(atomic.Bool)
		serve := ipnihttp.NewHandler(c.Mem)
		c.Addr = harness.AddrOf(t, p.Outside.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if gone.Load() {
				panic(http.ErrAbortHandler)
			}
			serve.ServeHTTP(w, r)
		})))
		return c, gone
	}
	await := func(s netSite, key multihash.Multihash, status int) {
		t.Helper()
		harness.Within(t, 3*harness.Patience, "the lookup at "+s.frontend.Name, func() error {
			return lookUpOnNetwork(p, s.frontend, key, status)
		})
	}
	announceTo := func(s netSite, c *harness.Chain) {
		t.Helper()
		harness.Eventually(t, "the announce is accepted", func() error {
			return message.NewSender(p.Outside.Client).Send(t.Context(), s.assigner.URL(harness.NetIngestPort), c.Announced())
		})
	}
	publish := func(s netSite, c *harness.Chain, name string) multihash.Multihash {
		t.Helper()
		mhs := harness.Multihashes(name, 1000)
		c.Add(name, mhs)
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
	link := p.AddMachine("link")
	bucket := "s3://sites/first?endpoint=" + link.Serve(distant(harness.NewSitesBucket(t)))
	target, err := url.Parse(first.frontend.URL(harness.NetFindPort))
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = link.Client.Transport
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	followed := link.Serve(distant(proxy))
	operate := func(d *harness.NetDaemon, args ...string) string {
		t.Helper()
		return d.Run(append(append([]string{harness.Binary}, args...), "--admin", d.URL(harness.NetAdminPort),
			"--admin-token-file", p.Token)...)
	}

	operate(first.indexer, "snapshot", bucket, "--index-secret", p.Secret)
	newcomer, _ := newPublisher("newcomer")
	afterSnapshot := publish(first, newcomer, "after the snapshot")
	p.Outside.Run(harness.Binary, "restore", bucket, "--data", filepath.Join(p.Dir, "second"), "--index-secret", p.Secret)
	second := startSite(p, "second", "--follow", followed, "--allow-private")
	await(second, orphaned, http.StatusOK)
	await(second, afterSnapshot, http.StatusOK)
	await(second, harness.Multihashes("never published", 1)[0], http.StatusServiceUnavailable)
	for _, d := range []*harness.NetDaemon{second.indexer, second.assigner} {
		harness.Eventually(t, d.Name+" reports the restore as a warning", func() error {
			r, err := health.Ask(t.Context(), d.Client, d.URL(harness.NetAdminPort), harness.NetToken)
			restored := slices.ContainsFunc(r.Conditions, func(c health.Condition) bool { return c.Code == health.StoreRestored })
			if err == nil && (!restored || r.Severity != health.Warning) {
				err = fmt.Errorf("got the conditions %v", r.Conditions)
			}
			return err
		})
	}
	operate(second.indexer, "store", "mark-whole")
	await(second, harness.Multihashes("never published", 1)[0], http.StatusNotFound)
	if list := operate(second.assigner, "pool", "list"); first.indexer.NamedIn(list) {
		t.Errorf("the second pool knows the first one's indexer:\n%s", list)
	}

	for _, name := range []string{"one", "two", "three"} {
		key := publish(first, newcomer, name)
		found := time.Now()
		await(second, key, http.StatusOK)
		t.Logf("the second site found new content %v after the first", time.Since(found).Round(time.Millisecond))
	}

	second.assigner.Partition(link)
	cut := time.Now()
	unseen, _ := newPublisher("unseen")
	duringPartition := publish(first, unseen, "during the partition")
	live.Remove("withdrawn")
	announceTo(first, live)
	await(first, withdrawn, http.StatusNotFound)
	local, _ := newPublisher("local")
	publish(second, local, "only at the second site")
	length := 3 * time.Second
	if harness.Soak() {
		length = 10 * time.Minute
	}
	time.Sleep(time.Until(cut.Add(length)))
	await(second, duringPartition, http.StatusNotFound)
	second.assigner.Heal()
	link.Heal()
	healed := time.Now()
	await(second, duringPartition, http.StatusOK)
	await(second, withdrawn, http.StatusNotFound)
	t.Logf("the second site caught up %v after the partition ended", time.Since(healed).Round(time.Millisecond))

	for _, d := range []*harness.NetDaemon{first.frontend, first.assigner, first.indexer} {
		d.Proc.Kill()
	}
	harness.Within(t, 3*harness.Patience, "the loss of the first site is reported", func() error {
		if list := operate(second.assigner, "pool", "list"); !strings.Contains(list, "failing: ") {
			return errors.New(list)
		}
		return nil
	})
	await(second, orphaned, http.StatusOK)
	publish(second, live, "after the loss")
}
