package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/announce"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/ingest/schema"
)

// TestBenchSecondSite measures how long it takes to start a second site from a snapshot of the first, and then how long changes take to
// reach the second site. The round-trip time between the sites is siteLatency. The snapshot crosses that link twice, for the upload and
// for the download, although a real deployment could keep the bucket at one site and cross it only once. The benchmark runs only with
// SIGNPOST_BENCH=1.
func TestBenchSecondSite(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	needNamespaces(t)
	const (
		publishers, adsEach = 10, 60
		total               = publishers * adsEach * benchChunks * benchChunkSize
		projected           = 350e9
		changes             = 21
	)
	p := newNetPool(t)
	first := p.startIndexer("first", "--store-memory", "512MiB")
	remote := p.addMachine("remote")
	first.addLongLink(remote, siteLatency)
	operate := func(args ...string) string {
		t.Helper()
		return first.run(append(append([]string{signpost}, args...), "--admin", first.url(netAdminPort), "--admin-token-file", p.token)...)
	}
	// The publishers are at the first site.
	newPublisher := func(name string) *chain {
		c := &chain{t: t, key: keyOf(t, name), codec: schema.DagCBOR}
		c.mem = ipnisync.NewMemory(c.key, announce.DefaultTopic)
		c.id = c.mem.ID()
		c.addr = addrOf(t, first.serve(ipnisync.NewHandler(c.mem)))
		return c
	}
	await := func(d *netDaemon, seed string) {
		t.Helper()
		url := d.url(netFindPort) + "/cid/" + raw(multihashes(seed, 1)[0]).String()
		for start := time.Now(); ; time.Sleep(5 * time.Millisecond) {
			resp, err := d.client.Get(url)
			if err != nil || time.Since(start) > patience {
				t.Fatalf("%s does not find %s: %v", d.name, seed, err)
			}
			_ = resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return
			}
		}
	}
	publish := func(c *chain, size int, seeds ...string) {
		t.Helper()
		for _, seed := range seeds {
			c.push(c.ad(seed, c.entries(multihashes(seed, size), benchChunkSize)[0]))
		}
		if err := announce.NewSender(first.client).Send(t.Context(), first.url(netIngestPort), c.announced()); err != nil {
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
		publish(newPublisher(fmt.Sprint("site ", n)), benchChunks*benchChunkSize, seeds[n*adsEach:]...)
	}
	operate("store", "compact")

	parse := func(out string) (s snapshotTaken) {
		t.Helper()
		if err := json.Unmarshal([]byte(out), &s); err != nil {
			t.Fatalf("%s: %v", out, err)
		}
		return s
	}
	copyThrough := func(server *netMachine, data string) (up, down snapshotTaken) {
		t.Helper()
		bucket := "s3://sites/first?endpoint=" + server.serve(newSitesBucket(t))
		up = parse(operate("snapshot", bucket, "--json"))
		return up, parse(first.run(signpost, "restore", bucket, "--data", data, "--index-secret", p.secret, "--json"))
	}
	nearUp, nearDown := copyThrough(first.netMachine, filepath.Join(p.dir, "near"))
	data := filepath.Join(p.dir, "second")
	up, down := copyThrough(remote, data)
	start := time.Now()
	second := remote.startDaemon((&indexer{dir: data}).flags(remote.hostPort(netFindPort), remote.hostPort(netIngestPort), anyPort),
		"--index-secret", p.secret, "--follow", first.url(netFindPort))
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
	report := func(step string, s snapshotTaken) {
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
