package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// writeEnv is the environment variable that holds the path of the released binary that TestWriteReleasedData runs.
const writeEnv = "SIGNPOST_WRITE_RELEASE"

// oldHost is the IP address of the publishers in TestWriteReleasedData. Their addresses are stored in the written data, so an indexer that
// opens the data later tries to connect to them. To keep that indexer from reaching another test's server, no other test uses this host,
// and the ports are outside the ephemeral range.
const oldHost = "127.0.0.8"

// TestWriteReleasedData writes the data that later releases must be able to open (see releasedDir), using the binary that
// SIGNPOST_WRITE_RELEASE names:
//
//	git worktree add /tmp/release COMMIT
//	(cd /tmp/release && go build -o /tmp/signpost-release ./cmd/signpost)
//	SIGNPOST_WRITE_RELEASE=/tmp/signpost-release go test -C e2e -count 1 -run TestWriteReleasedData
//
// doc/reference/versions.md names a commit that writes each format.
func TestWriteReleasedData(t *testing.T) {
	old := os.Getenv(writeEnv)
	if old == "" {
		t.Skip("it writes files of the repository, if " + writeEnv + " names a program")
	}
	built := harness.Binary
	t.Cleanup(func() { harness.Binary = built })
	harness.Binary = old

	w := &releaseWriter{t: t, dir: harness.WorkDir(t), kinds: make(map[string]string), chains: make(map[string]*harness.Chain), set: releasedSet{
		IDs: make(map[string]peer.ID), Heads: make(map[string]string), Killed: make(map[string]string), Found: make(map[string]releasedIndex),
	}}
	w.node()
	w.frozen()
	w.pool()
	w.write()
}

// releaseWriter builds a releasedSet.
type releaseWriter struct {
	t      *testing.T
	dir    string
	set    releasedSet
	kinds  map[string]string // maps the name of each archive to the directory that it is made from
	chains map[string]*harness.Chain
}

// chain returns a publisher that listens on oldHost.
func (w *releaseWriter) chain(name string) *harness.Chain {
	w.t.Helper()
	c := harness.NewChain(w.t, name)
	ln, err := net.Listen("tcp", fmt.Sprintf("%s:%d", oldHost, 10801+len(w.chains)))
	if err != nil {
		w.t.Fatal(err)
	}
	chain := ipnihttp.NewHandler(c.Mem)
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if c.Gate.Pass(r.Context(), path.Base(r.URL.Path)) {
			chain.ServeHTTP(rw, r)
		}
	}))
	_ = srv.Listener.Close()
	srv.Listener = ln
	srv.Start()
	w.t.Cleanup(srv.Close)
	w.t.Cleanup(c.Gate.LetGo)
	c.Addr = harness.AddrOf(w.t, srv.URL)
	w.chains[name] = c
	return c
}

// publishTo publishes n multihashes under a context ID and adds the expected results to want.
func publishTo(want harness.Index, c *harness.Chain, context string, n int) {
	mhs := harness.Multihashes(c.ID.String()+context, n)
	want.With(harness.NewHolding(c.ID, []byte(context), harness.Bitswap), mhs)
	c.Push(c.Ad(context, c.Entries(mhs, 25)[0]))
}

// publishChanges publishes every kind of change to existing content: a removal, a metadata update and an extended provider. If
// url is not empty, the indexer at url indexes the content before the changes are published.
func publishChanges(want harness.Index, c *harness.Chain, url string) {
	c.T.Helper()
	for _, context := range []string{"removed", "updated", "extended"} {
		publishTo(want, c, context, 10)
	}
	if url != "" {
		c.Announce(url)
		harness.UntilDone(c.T, url, c)
	}
	c.Remove("removed")
	want.Drop(harness.NewHolding(c.ID, []byte("removed"), harness.Bitswap), harness.Multihashes(c.ID.String()+"removed", 10))

	update := c.Ad("updated", schema.NoEntries)
	update.Metadata = harness.BitswapGateway
	c.Push(update)
	mhs := harness.Multihashes(c.ID.String()+"updated", 10)
	want.Drop(harness.NewHolding(c.ID, []byte("updated"), harness.Bitswap), mhs)
	want.With(harness.NewHolding(c.ID, []byte("updated"), harness.BitswapGateway), mhs)

	other := harness.NewChain(c.T, "extended")
	ad := c.Ad("extended", schema.NoEntries)
	ad.PreviousID = c.Head
	ad.ExtendedProvider = &schema.ExtendedProvider{Providers: []schema.Provider{
		{ID: other.ID.String(), Addresses: []string{"/ip4/192.0.2.2/tcp/4001"}, Metadata: harness.BitswapGateway},
		{ID: c.ID.String(), Addresses: []string{harness.ProviderAddr}, Metadata: harness.Bitswap},
	}}
	if err := ad.SignWithExtended(c.Key, func(string) (crypto.PrivKey, error) { return other.Key, nil }); err != nil {
		c.T.Fatal(err)
	}
	c.PushRaw(ad)
	want.With(harness.NewHolding(other.ID, []byte("extended"), harness.BitswapGateway), harness.Multihashes(c.ID.String()+"extended", 10))
}

// node writes an indexer's data, snapshot and mirror, and the data of a publisher.
func (w *releaseWriter) node() {
	t := w.t
	mirror, place := filepath.Join(w.dir, "mirror"), filepath.Join(w.dir, "place")
	ix := harness.StartIndexer(t, w.dir, "node", "--mirror", mirror)
	first, second, want := w.chain("first"), w.chain("second"), make(harness.Index)
	publishTo(want, first, "kept", 60)
	publishChanges(want, first, ix.Ingest) // index the ads before one is removed, or that ad would not be mirrored
	publishTo(want, second, "kept", 10)
	first.Announce(ix.Ingest)
	second.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, first)
	harness.UntilDone(t, ix.Ingest, second)
	w.publisher(ix)
	harness.CommandOK(t, "store", "compact", "--admin", ix.Admin) // ensures that the data includes sstables
	want.MustFind(t, ix.Find, "before the snapshot")
	harness.TakeSnapshot(t, ix, place, "--with-keys")
	w.set.Found["snapshot"] = newReleasedIndex(want)

	// At the kill, the following changes are only in the write-ahead log. One ad of the second publisher stays pending, because the
	// publisher does not serve its second chunk.
	publishTo(want, first, "later", 10)
	first.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, first)
	second.Remove("kept")
	kept := harness.Multihashes(second.ID.String()+"kept", 10)
	want.Drop(harness.NewHolding(second.ID, []byte("kept"), harness.Bitswap), kept)
	w.set.Killed["first"], w.set.Killed["second"] = first.Head.String(), second.Head.String()
	whole := maps.Clone(want)
	mhs := harness.Multihashes("pending", 60)
	entries := second.Entries(mhs, 25)
	second.Push(second.Ad("pending", entries[0]))
	whole.With(harness.NewHolding(second.ID, []byte("pending"), harness.Bitswap), mhs)
	publishTo(want, second, "above", 10)
	above := harness.Multihashes(second.ID.String()+"above", 10)
	whole.With(harness.NewHolding(second.ID, []byte("above"), harness.Bitswap), above)
	reached := second.Gate.Close(entries[1].String())
	second.Announce(ix.Ingest)
	second.Await(reached)
	harness.UntilIndexed(t, ix.Ingest, second.Head)
	want.MustFind(t, ix.Find, "before the kill")
	harness.Eventually(t, "the marks are durable", func() error {
		for name, mark := range w.set.Killed {
			if p, err := ix.API().Progress(t.Context(), w.chains[name].ID); err != nil || p.Durable != mark {
				return fmt.Errorf("%s: %+v, %w", name, p, err)
			}
		}
		return nil
	})
	harness.Eventually(t, "the mirror has what is applied", func() error {
		for link := first.Head; link.Defined(); link = harness.FetchAd(t, first.Announced().Publisher, link).PreviousID {
			if mirrorDirectory(mirror).read(t, carName(link)) == nil {
				return fmt.Errorf("ad %s is not there", link)
			}
		}
		return nil
	})
	ix.Kill()
	w.set.Found["killed"], w.set.Found["whole"] = newReleasedIndex(want), newReleasedIndex(whole)
	w.kinds["killed"], w.kinds["snapshot"], w.kinds["mirror"] = ix.Dir, place, mirror
}

// publisher writes the data of signpost publish.
func (w *releaseWriter) publisher(ix *harness.Indexer) {
	t := w.t
	data := filepath.Join(w.dir, "publisher")
	pub := harness.Spawn(t, w.dir, "publish", harness.PublishArgs(data, oldHost+":10800", ix.Ingest, ix.Find, writeTree(t, w.dir, 0),
		writeTree(t, w.dir, 1))...)
	pub.Event("indexed")
	w.set.IDs["publish"] = parsePeer(t, pub.Event("serving")["id"])
	for _, added := range pub.Events("added") {
		rootIsFound(t, ix.Find, added)
		w.set.PublishedRoots = append(w.set.PublishedRoots, added["roots"].([]any)[0].(string))
	}
	pub.Stop()
	w.kinds["publisher"] = data
}

// frozen writes the data of a frozen indexer with one assigned publisher.
func (w *releaseWriter) frozen() {
	t := w.t
	ix := harness.StartIndexer(t, w.dir, "frozen", "--assigned-only")
	c, want := w.chain("frozen"), make(harness.Index)
	if err := ix.API().Assign(t.Context(), c.ID); err != nil {
		t.Fatal(err)
	}
	publishTo(want, c, "kept", 20)
	publishChanges(want, c, "")
	c.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, c)
	if err := ix.API().Freeze(t.Context()); err != nil {
		t.Fatal(err)
	}
	want.MustFind(t, ix.Find, "after the freeze")
	ix.Stop()
	w.set.Found["frozen"], w.kinds["frozen"] = newReleasedIndex(want), ix.Dir
}

// poolFiles returns the flags that make an assigner keep its persistent files in dir.
func poolFiles(dir string) []string {
	return []string{"--intents", filepath.Join(dir, "intents.txt"), "--journal", filepath.Join(dir, "journal"), "--events", filepath.Join(dir, "events.jsonl")}
}

// pool writes the data of a pool that is killed while one indexer is reindexing, another is draining, and the journal holds an
// announce that no indexer could accept.
func (w *releaseWriter) pool() {
	t := w.t
	dir := filepath.Join(w.dir, "pool")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	p := harness.StartPool(t, dir, 2, poolFiles(dir)...)
	want := make(harness.Index)
	var owners []*harness.Indexer
	for _, name := range []string{"drained", "reindexed"} {
		c := w.chain(name)
		publishTo(want, c, "kept", 20)
		c.Announce(p.Announce)
		ix := p.Owner(t, c.ID)
		harness.UntilDone(t, ix.Ingest, c)
		owners = append(owners, ix)
	}
	if owners[0] == owners[1] {
		t.Fatal("one indexer has both publishers")
	}
	w.set.Draining, w.set.Reindexing = owners[0].ID, owners[1].ID
	want.MustFind(t, p.Frontend, "in the pool")
	reached := w.chains["reindexed"].Gate.Close(w.chains["reindexed"].Head.String())
	harness.CommandOK(t, "pool", "reindex", "--admin", p.Admin, "--detach", "--reason", "a test of it", owners[1].ID)
	w.chains["reindexed"].Await(reached)
	harness.Eventually(t, "it is under way", func() error { return tasksSay(t, p, owners[1].ID+"  running") })
	for _, ix := range owners {
		ix.Kill()
	}
	if r := p.Command(t, "drain", owners[0].ID, "--reason", "it gets old"); r.Code != 0 {
		t.Fatalf("drain: %d %s", r.Code, r.Stderr)
	}
	c := w.chain("journalled")
	publishTo(make(harness.Index), c, "kept", 10)
	c.Announce(p.Announce)
	var page assigner.EventPage
	if err := json.Unmarshal([]byte(harness.CommandOK(t, "pool", "events", "--admin", p.Admin, "--json", "--limit", "0").Stdout), &page); err != nil {
		t.Fatal(err)
	}
	w.set.Events = int(page.Newest)
	p.Assigner.Kill()
	w.set.Found["pool"], w.kinds["pool"] = newReleasedIndex(want), dir
}

// write saves the archives and found.json in a subdirectory of releasedDir, which is named by releasedName.
func (w *releaseWriter) write() {
	t := w.t
	out := filepath.Join(releasedDir, releasedName(t, filepath.Join(w.kinds["killed"], "store")))
	w.kinds["chains"] = filepath.Join(w.dir, "chains")
	for name, c := range w.chains {
		saveChain(t, filepath.Join(w.kinds["chains"], name), c)
		w.set.IDs[name], w.set.Heads[name] = c.ID, c.Head.String()
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		t.Fatal(err)
	}
	for kind, dir := range w.kinds {
		f, err := os.Create(filepath.Join(out, kind+".tar.gz"))
		if err != nil {
			t.Fatal(err)
		}
		if err := packTree(f, dir, func(name string) bool { return strings.HasSuffix(name, ".log") || name == "pool.txt" }); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	b, err := json.MarshalIndent(w.set, "", " ")
	if err == nil {
		err = os.WriteFile(filepath.Join(out, "found.json"), append(b, '\n'), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func parsePeer(t testing.TB, text any) peer.ID {
	t.Helper()
	id, err := peer.Decode(fmt.Sprint(text))
	if err != nil {
		t.Fatal(err)
	}
	return id
}
