package interop

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	carv2 "github.com/ipld/go-car/v2"
	"github.com/ipni/go-libipni/find/client"
	"github.com/multiformats/go-multihash"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A changingSite is a directory of files with random content, in subdirectories.
type changingSite struct {
	dir     string
	random  *rand.ChaCha8
	files   map[string]multihash.Multihash // by relative path
	created int
}

const (
	siteFileBytes = 4096
	filesPerDir   = 50
)

func (s *changingSite) write(t *testing.T, name string) {
	t.Helper()
	data := make([]byte, siteFileBytes)
	_, _ = s.random.Read(data)
	path := filepath.Join(s.dir, name)
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, data, 0o644))
	s.files[name] = sum(data)
}

func (s *changingSite) add(t *testing.T) {
	t.Helper()
	s.write(t, fmt.Sprintf("%03d/%05d", s.created/filesPerDir, s.created))
	s.created++
}

func (s *changingSite) pick() string {
	names := slices.Sorted(maps.Keys(s.files))
	return names[rand.New(s.random).IntN(len(names))]
}

// change rewrites one file, deletes one and adds two.
func (s *changingSite) change(t *testing.T) {
	t.Helper()
	s.write(t, s.pick())
	deleted := s.pick()
	must(t, os.Remove(filepath.Join(s.dir, deleted)))
	delete(s.files, deleted)
	s.add(t)
	s.add(t)
}

// A countingProxy forwards requests to a publisher, and counts the entries that indexes fetch from it.
type countingProxy struct {
	target string // the address at which the publisher listens

	mu      sync.Mutex
	entries map[string]int // the number of multihashes in each fetched chunk, by its path
	missing int            // requests for blocks of the chain that got 404
}

// listen serves the proxy at a new port, and returns the multiaddr.
func (p *countingProxy) listen(t *testing.T) string {
	t.Helper()
	server := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: p.target})
			r.Out.Header.Del("Accept-Encoding")
		},
		ModifyResponse: p.count,
		ErrorHandler:   func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	})
	t.Cleanup(server.Close)
	return "/ip4/127.0.0.1/tcp/" + strings.TrimPrefix(server.URL, "http://127.0.0.1:") + "/http"
}

func (p *countingProxy) count(resp *http.Response) error {
	if !strings.HasPrefix(resp.Request.URL.Path, "/ipni/v1/ad/") {
		return nil
	}
	body, err := io.ReadAll(resp.Body)
	resp.Body.Close()
	resp.Body = io.NopCloser(bytes.NewReader(body))
	p.mu.Lock()
	defer p.mu.Unlock()
	if resp.StatusCode == http.StatusNotFound {
		p.missing++
	} else {
		p.entries[resp.Request.URL.Path] = countEntries(body)
	}
	return err
}

// countEntries returns the number of multihashes in an entry chunk in dag-json, or 0 for any other block.
func countEntries(block []byte) int {
	var chunk struct{ Entries []json.RawMessage }
	if json.Unmarshal(block, &chunk) != nil {
		return 0
	}
	return len(chunk.Entries)
}

// take returns the counts since the previous call. A chunk that several indexes have fetched is counted once.
func (p *countingProxy) take() (multihashes, missing int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.entries {
		multihashes += n
	}
	clear(p.entries)
	missing, p.missing = p.missing, 0
	return multihashes, missing
}

// A dailyJob publishes a site through a running publisher, to storetheindex and to Signpost.
type dailyJob struct {
	t                           *testing.T
	site                        *changingSite
	data                        string
	proxy                       *countingProxy
	publisherAddr, providerAddr string
	indexes                     indexPair
	service                     *process

	blocks         map[string]bool       // the multihashes of the published version
	gone           []multihash.Multihash // those of earlier versions only, oldest first
	sent, required int                   // the multihashes that indexes have fetched, and those that were new
}

// An indexPair is a storetheindex and a Signpost.
type indexPair struct{ announce, find []string }

func startIndexPair(t *testing.T) indexPair {
	t.Helper()
	ref, ours := startReference(t), startServe(t, workDir(t))
	return indexPair{announce: []string{ref.Ingest, ours.HTTP}, find: []string{ref.Find, ours.HTTP}}
}

func (p indexPair) flags() []string {
	return []string{"--announce", p.announce[0], "--announce", p.announce[1], "--find", strings.Join(p.find, ",")}
}

// startDailyJob starts the indexes and the publisher, and publishes a site with the given number of files.
func startDailyJob(t *testing.T, seed byte, files int) *dailyJob {
	t.Helper()
	dir := workDir(t)
	site := &changingSite{dir: filepath.Join(dir, "site"), random: rand.NewChaCha8([32]byte{seed}), files: map[string]multihash.Multihash{}}
	for range files {
		site.add(t)
	}
	proxy := &countingProxy{target: "127.0.0.1:" + stablePort(t), entries: make(map[string]int)}
	j := &dailyJob{
		t: t, site: site, data: filepath.Join(dir, "publisher"), indexes: startIndexPair(t),
		proxy: proxy, publisherAddr: proxy.listen(t), providerAddr: proxy.listen(t),
	}
	j.serve("--provider-addr", j.providerAddr)
	j.run()
	return j
}

func (j *dailyJob) args(more ...string) []string {
	return append([]string{"publish", "--data", j.data, "--json"}, more...)
}

// serve starts the publisher.
func (j *dailyJob) serve(flags ...string) {
	j.t.Helper()
	flags = slices.Concat(flags, j.indexes.flags(), []string{"--listen", j.proxy.target, "--publisher-addr", j.publisherAddr})
	j.service = start(j.t, "publisher", j.args(flags...)...)
	j.service.untilEvent(j.t, "waiting")
}

// run publishes the site, and checks that the lookups at both indexes match it.
func (j *dailyJob) run() {
	j.t.Helper()
	added := named(events(j.t, tell(j.t, j.args(j.site.dir, "--wait")...)), "added")
	if len(added) != 1 {
		j.t.Fatalf("got the events %+v, want one for the site", added)
	}
	blocks := j.download(added[0].Roots[0])
	for name, mh := range j.site.files {
		if !blocks[string(mh)] {
			j.t.Fatalf("the published version lacks %s", name)
		}
	}
	for mh := range blocks {
		if !j.blocks[mh] {
			j.required++
		}
	}
	for mh := range j.blocks {
		if !blocks[mh] {
			j.gone = append(j.gone, multihash.Multihash(mh))
		}
	}
	j.blocks = blocks
	const recent = 100
	j.checkLookups(j.t, j.indexes, j.gone[max(0, len(j.gone)-recent):])
	sent, _ := j.proxy.take()
	j.sent += sent
}

// download fetches a version from the publisher's gateway, and returns the multihashes of its blocks.
func (j *dailyJob) download(root string) map[string]bool {
	j.t.Helper()
	resp, err := http.Get("http://" + j.proxy.target + "/ipfs/" + root + "?format=car")
	must(j.t, err)
	defer resp.Body.Close()
	car, err := carv2.NewBlockReader(resp.Body)
	must(j.t, err)
	blocks := make(map[string]bool)
	for {
		block, err := car.Next()
		if errors.Is(err, io.EOF) {
			return blocks
		}
		must(j.t, err)
		blocks[string(block.Cid().Hash())] = true
	}
}

// checkLookups checks that the indexes find every published block at the provider's address, and none of gone.
func (j *dailyJob) checkLookups(t *testing.T, indexes indexPair, gone []multihash.Multihash) {
	t.Helper()
	for _, url := range indexes.find {
		index := findClient(t, url)
		for mh := range j.blocks {
			answer, err := index.Find(t.Context(), multihash.Multihash(mh))
			must(t, err)
			if len(answer.MultihashResults) == 0 {
				t.Fatalf("%s does not find the published block %s", url, multihash.Multihash(mh).B58String())
			}
			if got := answer.MultihashResults[0].ProviderResults[0].Provider.Addrs; len(got) != 1 || got[0].String() != j.providerAddr {
				t.Fatalf("%s: got the addresses %v, want %s", url, got, j.providerAddr)
			}
		}
		// storetheindex reports a removal just before it applies it.
		eventually(t, url+" has nothing else", func(ctx context.Context) error {
			answer, err := client.FindBatch(ctx, index, gone)
			if err == nil && len(answer.MultihashResults) > 0 {
				err = fmt.Errorf("it finds %d blocks of earlier versions", len(answer.MultihashResults))
			}
			return err
		})
	}
}

// checkNewIndexes checks that indexes that have never seen the chain can read it, without asking for a block that was pruned.
func (j *dailyJob) checkNewIndexes() {
	j.t.Run("new indexes", func(t *testing.T) {
		indexes := startIndexPair(t)
		tell(t, j.args(append(indexes.flags(), "--wait")...)...)
		j.checkLookups(t, indexes, j.gone)
		if _, missing := j.proxy.take(); missing > 0 {
			t.Errorf("got %d requests for missing blocks, want none", missing)
		}
	})
}

// emptyMountPoint runs the job while the site's disk is not mounted.
func (j *dailyJob) emptyMountPoint() {
	dir := j.site.dir
	must(j.t, os.Rename(dir, dir+"-disk"))
	must(j.t, os.Mkdir(dir, 0o755))
	cmd := exec.Command(binary, j.args(dir, "--wait")...)
	cmd.Env = environment(workDir(j.t))
	if out, err := cmd.CombinedOutput(); !errors.As(err, new(*exec.ExitError)) {
		j.t.Fatalf("got %v for an empty mount point, want a failure:\n%s", err, out)
	}
	j.checkLookups(j.t, j.indexes, nil)
	must(j.t, os.Remove(dir))
	must(j.t, os.Rename(dir+"-disk", dir))
}

// omitFlag restarts the publisher without --provider-addr.
func (j *dailyJob) omitFlag() {
	j.service.stop(j.t)
	j.serve()
}

func (j *dailyJob) backUp() {
	j.service.stop(j.t)
	must(j.t, os.RemoveAll(j.data+"-backup"))
	must(j.t, os.CopyFS(j.data+"-backup", os.DirFS(j.data)))
	must(j.t, os.Chmod(filepath.Join(j.data+"-backup", "identity.key"), 0o600))
	j.serve("--provider-addr", j.providerAddr)
}

func (j *dailyJob) restore() {
	j.service.stop(j.t)
	must(j.t, os.RemoveAll(j.data))
	must(j.t, os.Rename(j.data+"-backup", j.data))
	j.serve("--provider-addr", j.providerAddr)
}

// damageBlock corrupts the entry chunks that list one of the files, and runs the job for the unchanged site.
func (j *dailyJob) damageBlock() {
	entry := base64.RawStdEncoding.EncodeToString(j.site.files[j.site.pick()])
	files, err := filepath.Glob(filepath.Join(j.data, "chain", "*", "*"))
	must(j.t, err)
	damaged := 0
	for _, file := range files {
		block, err := os.ReadFile(file)
		must(j.t, err)
		if bytes.Contains(block, []byte(entry)) {
			must(j.t, os.WriteFile(file, block[:len(block)/2], 0o644))
			damaged++
		}
	}
	if damaged == 0 {
		j.t.Fatalf("no chunk has the entry %s", entry)
	}
	j.run()
	j.checkNewIndexes()
}

// dirSize returns the total size of the files below dir.
func dirSize(t *testing.T, dir string) (size int64) {
	t.Helper()
	must(t, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			size += info.Size()
		}
		return err
	}))
	return size
}

// TestYearOfDailyPublishing changes a directory every day, and publishes it with accidents in between. It runs each accident once, or
// for 365 days with SIGNPOST_SOAK=1.
func TestYearOfDailyPublishing(t *testing.T) {
	t.Parallel()
	const seed = 1
	days, files, daysPerEvent := 10, 400, 2
	if os.Getenv("SIGNPOST_SOAK") != "" {
		days, files, daysPerEvent = 365, 1000, 14
	}
	j := startDailyJob(t, seed, files)

	schedule := []func(){j.emptyMountPoint, j.omitFlag, j.backUp, j.restore, j.damageBlock}
	undivided := len(j.blocks) // what advertising each version in full would send
	for day := 1; day <= days && !t.Failed(); day++ {
		t.Logf("seed %d, day %d", seed, day)
		if day%daysPerEvent == 0 {
			schedule[(day/daysPerEvent-1)%len(schedule)]()
		}
		j.site.change(t)
		j.run()
		undivided += len(j.blocks)
	}
	j.checkLookups(t, j.indexes, j.gone)
	if days > len(schedule)*daysPerEvent { // the short form has just done this
		j.checkNewIndexes()
	}

	size, minimum := dirSize(t, j.data), int64(len(j.site.files)*siteFileBytes)
	t.Logf("the data directory has %d bytes, %.2f times the %d bytes of the files", size, float64(size)/float64(minimum), minimum)
	t.Logf("indexes fetched %d multihashes, %.1f times the %d new ones; whole versions have %d",
		j.sent, float64(j.sent)/float64(j.required), j.required, undivided)
	if size > 2*minimum {
		t.Errorf("got a data directory of %d bytes, want at most twice %d", size, minimum)
	}
	if j.sent < j.required || j.sent >= undivided {
		t.Errorf("got %d fetched multihashes, want at least %d and fewer than %d", j.sent, j.required, undivided)
	}
}
