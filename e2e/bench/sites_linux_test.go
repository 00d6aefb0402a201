package bench

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// TestBenchSecondSite measures how long it takes to start a second site from a snapshot of the first, and then how long changes take to
// reach the second site. The round-trip time between the sites is SiteLatency. The snapshot crosses that link twice, for the upload and
// for the download, although a real deployment could keep the bucket at one site and cross it only once. The benchmark runs only with
// SIGNPOST_BENCH=1.
func TestBenchSecondSite(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	harness.NeedNamespaces(t)
	const (
		publishers, adsEach = 10, 60
		total               = publishers * adsEach * harness.BenchChunks * harness.BenchChunkSize
		projected           = 350e9
		changes             = 21
	)
	p := harness.NewNetPool(t)
	first := p.StartIndexer("first", "--store-memory", "512MiB")
	remote := p.AddMachine("remote")
	first.AddLongLink(remote, harness.SiteLatency)
	operate := func(args ...string) string {
		t.Helper()
		return first.Run(append(append([]string{harness.Binary}, args...), "--admin", first.URL(harness.NetAdminPort),
			"--admin-token-file", p.Token)...)
	}
	// The publishers are at the first site.
	newPublisher := func(name string) *harness.Chain {
		c := &harness.Chain{T: t, Key: harness.KeyOf(t, name), Codec: schema.DagCBOR}
		c.Mem = ipnihttp.NewMemory(c.Key, gossip.DefaultTopic)
		c.ID = c.Mem.ID()
		c.Addr = harness.AddrOf(t, first.Serve(ipnihttp.NewHandler(c.Mem)))
		return c
	}
	await := func(d *harness.NetDaemon, seed string) {
		t.Helper()
		url := d.URL(harness.NetFindPort) + "/cid/" + harness.Raw(harness.Multihashes(seed, 1)[0]).String()
		for start := time.Now(); ; time.Sleep(5 * time.Millisecond) {
			resp, err := d.Client.Get(url)
			if err != nil || time.Since(start) > harness.Patience {
				t.Fatalf("%s does not find %s: %v", d.Name, seed, err)
			}
			_ = resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return
			}
		}
	}
	publish := func(c *harness.Chain, size int, seeds ...string) {
		t.Helper()
		for _, seed := range seeds {
			c.Push(c.Ad(seed, c.Entries(harness.Multihashes(seed, size), harness.BenchChunkSize)[0]))
		}
		if err := message.NewSender(first.Client).Send(t.Context(), first.URL(harness.NetIngestPort), c.Announced()); err != nil {
			t.Fatal(err)
		}
		for _, seed := range seeds {
			await(first, seed)
		}
	}
	var seeds []string
	for n := range publishers {
		for ad := range adsEach {
			seeds = append(seeds, fmt.Sprint("site ", n, " ", ad))
		}
		publish(newPublisher(fmt.Sprint("site ", n)), harness.BenchChunks*harness.BenchChunkSize, seeds[n*adsEach:]...)
	}
	operate("store", "compact")

	parse := func(out string) (s harness.SnapshotTaken) {
		t.Helper()
		if err := json.Unmarshal([]byte(out), &s); err != nil {
			t.Fatalf("%s: %v", out, err)
		}
		return s
	}
	copyThrough := func(server *harness.NetMachine, data string) (up, down harness.SnapshotTaken) {
		t.Helper()
		bucket := "s3://sites/first?endpoint=" + server.Serve(harness.NewSitesBucket(t))
		up = parse(operate("snapshot", bucket, "--index-secret", p.Secret, "--json"))
		return up, parse(first.Run(harness.Binary, "restore", bucket, "--data", data, "--index-secret", p.Secret, "--json"))
	}
	nearUp, nearDown := copyThrough(first.NetMachine, filepath.Join(p.Dir, "near"))
	data := filepath.Join(p.Dir, "second")
	up, down := copyThrough(remote, data)
	start := time.Now()
	second := remote.StartDaemon((&harness.Indexer{Dir: data}).Flags(remote.HostPort(harness.NetFindPort),
		remote.HostPort(harness.NetIngestPort), harness.AnyPort),
		"--index-secret", p.Secret, "--follow", first.URL(harness.NetFindPort))
	await(second, seeds[0])
	opening := time.Since(start)
	for _, seed := range seeds {
		await(second, seed)
	}

	var delays []time.Duration
	c := newPublisher("changing")
	for n := range changes {
		seed := fmt.Sprint("change ", n)
		publish(c, 10, seed)
		found := time.Now()
		await(second, seed)
		delays = append(delays, time.Since(found).Round(time.Millisecond))
	}
	slices.Sort(delays)

	t.Logf("%d multihashes take %d MB in %d files, or %.1f bytes each", total, up.Bytes/1e6, up.Files, float64(up.Bytes)/total)
	report := func(step string, s harness.SnapshotTaken) {
		t.Logf("%s: %.2f s, %.0f MB/s, %.1f million multihashes per second; projected for 350 billion: %.1f h",
			step, s.Seconds, float64(s.Bytes)/s.Seconds/1e6, total/s.Seconds/1e6, s.Seconds*projected/total/3600)
	}
	report("snapshot", up)
	report("restore", down)
	report("snapshot without the distance", nearUp)
	report("restore without the distance", nearDown)
	t.Logf("the second site answers %v after its start", opening.Round(time.Millisecond))
	t.Logf("it finds new content %v after the first site (median of %d), and at most %v", delays[changes/2], changes, delays[changes-1])
}
