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
	"github.com/signpost-index/signpost/ingest/ipnisync"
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
// doc/reference/versions.md lists the commit that wrote each directory.
func TestWriteReleasedData(t *testing.T) {
	old := os.Getenv(writeEnv)
	if old == "" {
		t.Skip("it writes files of the repository, if " + writeEnv + " names a program")
	}
	built := signpost
	t.Cleanup(func() { signpost = built })
	signpost = old

	w := &releaseWriter{t: t, dir: workDir(t), kinds: make(map[string]string), chains: make(map[string]*chain), set: releasedSet{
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
	chains map[string]*chain
}

// chain returns a publisher that listens on oldHost.
func (w *releaseWriter) chain(name string) *chain {
	w.t.Helper()
	c := newChain(w.t, name)
	ln, err := net.Listen("tcp", fmt.Sprintf("%s:%d", oldHost, 10801+len(w.chains)))
	if err != nil {
		w.t.Fatal(err)
	}
	chain := ipnisync.NewHandler(c.mem)
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if c.gate.pass(r.Context(), path.Base(r.URL.Path)) {
			chain.ServeHTTP(rw, r)
		}
	}))
	_ = srv.Listener.Close()
	srv.Listener = ln
	srv.Start()
	w.t.Cleanup(srv.Close)
	w.t.Cleanup(c.gate.letGo)
	c.addr = addrOf(w.t, srv.URL)
	w.chains[name] = c
	return c
}

// publishTo publishes n multihashes under a context ID and adds the expected results to want.
func publishTo(want index, c *chain, context string, n int) {
	mhs := multihashes(c.id.String()+context, n)
	want.with(newHolding(c.id, []byte(context), bitswap), mhs)
	c.push(c.ad(context, c.entries(mhs, 25)[0]))
}

// publishChanges publishes every kind of change to existing content: a removal, a metadata update and an extended provider. If
// url is not empty, the indexer at url indexes the content before the changes are published.
func publishChanges(want index, c *chain, url string) {
	c.t.Helper()
	for _, context := range []string{"removed", "updated", "extended"} {
		publishTo(want, c, context, 10)
	}
	if url != "" {
		c.announce(url)
		untilDone(c.t, url, c)
	}
	c.remove("removed")
	want.drop(newHolding(c.id, []byte("removed"), bitswap), multihashes(c.id.String()+"removed", 10))

	update := c.ad("updated", schema.NoEntries)
	update.Metadata = bitswapGateway
	c.push(update)
	mhs := multihashes(c.id.String()+"updated", 10)
	want.drop(newHolding(c.id, []byte("updated"), bitswap), mhs)
	want.with(newHolding(c.id, []byte("updated"), bitswapGateway), mhs)

	other := newChain(c.t, "extended")
	ad := c.ad("extended", schema.NoEntries)
	ad.PreviousID = c.head
	ad.ExtendedProvider = &schema.ExtendedProvider{Providers: []schema.Provider{
		{ID: other.id.String(), Addresses: []string{"/ip4/192.0.2.2/tcp/4001"}, Metadata: bitswapGateway},
		{ID: c.id.String(), Addresses: []string{providerAddr}, Metadata: bitswap},
	}}
	if err := ad.SignWithExtended(c.key, func(string) (crypto.PrivKey, error) { return other.key, nil }); err != nil {
		c.t.Fatal(err)
	}
	c.pushRaw(ad)
	want.with(newHolding(other.id, []byte("extended"), bitswapGateway), multihashes(c.id.String()+"extended", 10))
}

// node writes an indexer's data, snapshot and mirror, and the data of a publisher.
func (w *releaseWriter) node() {
	t := w.t
	mirror, place := filepath.Join(w.dir, "mirror"), filepath.Join(w.dir, "place")
	ix := startIndexer(t, w.dir, "node", "--mirror", mirror)
	first, second, want := w.chain("first"), w.chain("second"), make(index)
	publishTo(want, first, "kept", 60)
	publishChanges(want, first, ix.Ingest) // index the ads before one is removed, or that ad would not be mirrored
	publishTo(want, second, "kept", 10)
	first.announce(ix.Ingest)
	second.announce(ix.Ingest)
	untilDone(t, ix.Ingest, first)
	untilDone(t, ix.Ingest, second)
	w.publisher(ix)
	commandOK(t, "store", "compact", "--admin", ix.Admin) // ensures that the data includes sstables
	want.mustFind(t, ix.Find, "before the snapshot")
	takeSnapshot(t, ix, place, "--with-keys")
	w.set.Found["snapshot"] = newReleasedIndex(want)

	// At the kill, the following changes are only in the write-ahead log. One ad of the second publisher stays pending, because the
	// publisher does not serve its second chunk.
	publishTo(want, first, "later", 10)
	first.announce(ix.Ingest)
	untilDone(t, ix.Ingest, first)
	second.remove("kept")
	kept := multihashes(second.id.String()+"kept", 10)
	want.drop(newHolding(second.id, []byte("kept"), bitswap), kept)
	w.set.Killed["first"], w.set.Killed["second"] = first.head.String(), second.head.String()
	whole := maps.Clone(want)
	mhs := multihashes("pending", 60)
	entries := second.entries(mhs, 25)
	second.push(second.ad("pending", entries[0]))
	whole.with(newHolding(second.id, []byte("pending"), bitswap), mhs)
	publishTo(want, second, "above", 10)
	above := multihashes(second.id.String()+"above", 10)
	whole.with(newHolding(second.id, []byte("above"), bitswap), above)
	reached := second.gate.close(entries[1].String())
	second.announce(ix.Ingest)
	second.await(reached)
	untilIndexed(t, ix.Ingest, second.head)
	want.mustFind(t, ix.Find, "before the kill")
	eventually(t, "the marks are durable", func() error {
		for name, mark := range w.set.Killed {
			if p, err := ix.api().Progress(t.Context(), w.chains[name].id); err != nil || p.Durable != mark {
				return fmt.Errorf("%s: %+v, %w", name, p, err)
			}
		}
		return nil
	})
	eventually(t, "the mirror has what is applied", func() error {
		for link := first.head; link.Defined(); link = fetchAd(t, first.announced().Publisher, link).PreviousID {
			if mirrorDirectory(mirror).read(t, carName(link)) == nil {
				return fmt.Errorf("ad %s is not there", link)
			}
		}
		return nil
	})
	ix.kill()
	w.set.Found["killed"], w.set.Found["whole"] = newReleasedIndex(want), newReleasedIndex(whole)
	w.kinds["killed"], w.kinds["snapshot"], w.kinds["mirror"] = ix.dir, place, mirror
}

// publisher writes the data of signpost publish.
func (w *releaseWriter) publisher(ix *indexer) {
	t := w.t
	data := filepath.Join(w.dir, "publisher")
	pub := spawn(t, w.dir, "publish", publishArgs(data, oldHost+":10800", ix.Ingest, ix.Find, writeTree(t, w.dir, 0), writeTree(t, w.dir, 1))...)
	pub.event("indexed")
	w.set.IDs["publish"] = parsePeer(t, pub.event("serving")["id"])
	for _, added := range pub.events("added") {
		rootIsFound(t, ix.Find, added)
		w.set.PublishedRoots = append(w.set.PublishedRoots, added["roots"].([]any)[0].(string))
	}
	pub.stop()
	w.kinds["publisher"] = data
}

// frozen writes the data of a frozen indexer with one assigned publisher.
func (w *releaseWriter) frozen() {
	t := w.t
	ix := startIndexer(t, w.dir, "frozen", "--assigned-only")
	c, want := w.chain("frozen"), make(index)
	if err := ix.api().Assign(t.Context(), c.id); err != nil {
		t.Fatal(err)
	}
	publishTo(want, c, "kept", 20)
	publishChanges(want, c, "")
	c.announce(ix.Ingest)
	untilDone(t, ix.Ingest, c)
	if err := ix.api().Freeze(t.Context()); err != nil {
		t.Fatal(err)
	}
	want.mustFind(t, ix.Find, "after the freeze")
	ix.stop()
	w.set.Found["frozen"], w.kinds["frozen"] = newReleasedIndex(want), ix.dir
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
	p := startPool(t, dir, 2, poolFiles(dir)...)
	want := make(index)
	var owners []*indexer
	for _, name := range []string{"drained", "reindexed"} {
		c := w.chain(name)
		publishTo(want, c, "kept", 20)
		c.announce(p.announce)
		ix := p.owner(t, c.id)
		untilDone(t, ix.Ingest, c)
		owners = append(owners, ix)
	}
	if owners[0] == owners[1] {
		t.Fatal("one indexer has both publishers")
	}
	w.set.Draining, w.set.Reindexing = owners[0].ID, owners[1].ID
	want.mustFind(t, p.frontend, "in the pool")
	reached := w.chains["reindexed"].gate.close(w.chains["reindexed"].head.String())
	commandOK(t, "pool", "reindex", "--admin", p.admin, "--detach", "--reason", "a test of it", owners[1].ID)
	w.chains["reindexed"].await(reached)
	eventually(t, "it is under way", func() error { return p.tasksSay(t, owners[1].ID+"  running") })
	for _, ix := range owners {
		ix.kill()
	}
	if r := p.command(t, "drain", owners[0].ID, "--reason", "it gets old"); r.code != 0 {
		t.Fatalf("drain: %d %s", r.code, r.stderr)
	}
	c := w.chain("journalled")
	publishTo(make(index), c, "kept", 10)
	c.announce(p.announce)
	var page assigner.EventPage
	if err := json.Unmarshal([]byte(commandOK(t, "pool", "events", "--admin", p.admin, "--json", "--limit", "0").stdout), &page); err != nil {
		t.Fatal(err)
	}
	w.set.Events = int(page.Newest)
	p.assigner.kill()
	w.set.Found["pool"], w.kinds["pool"] = newReleasedIndex(want), dir
}

// write saves the archives and found.json in a subdirectory of releasedDir, which is named by releasedName.
func (w *releaseWriter) write() {
	t := w.t
	out := filepath.Join(releasedDir, releasedName(t, filepath.Join(w.kinds["killed"], "store")))
	w.kinds["chains"] = filepath.Join(w.dir, "chains")
	for name, c := range w.chains {
		saveChain(t, filepath.Join(w.kinds["chains"], name), c)
		w.set.IDs[name], w.set.Heads[name] = c.id, c.head.String()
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
