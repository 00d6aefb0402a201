package interop

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/ipni/go-libipni/find/client"
	"github.com/ipni/go-libipni/find/model"
	"github.com/ipni/index-provider/engine"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
)

// keeping is a storetheindex process that stores its index on disk.
type keeping struct {
	t    *testing.T
	home string
	cmd  *exec.Cmd
	ready
}

func newKeeping(t *testing.T) *keeping {
	t.Helper()
	k := &keeping{t: t, home: workDir(t)}
	anyPort := "/ip4/127.0.0.1/tcp/0"
	init := theirs(t, "storetheindex", k.home, "init", "--no-bootstrap",
		"--listen-admin", anyPort, "--listen-finder", anyPort, "--listen-ingest", anyPort, "--listen-p2p", anyPort)
	if out, err := init.CombinedOutput(); err != nil {
		t.Fatalf("storetheindex init: %v\n%s", err, out)
	}
	configure(t, filepath.Join(k.home, "config"), "Indexer", map[string]any{"FreezeAtPercent": 99.9})
	k.start()
	return k
}

func (k *keeping) start() {
	k.t.Helper()
	k.cmd = theirs(k.t, "storetheindex", k.home, "daemon")
	urls := startTheirs(k.t, 3, k.cmd)
	k.ready = ready{Find: urls["find"], Ingest: urls["ingest"], Admin: urls["admin"]}
}

func (k *keeping) stop() {
	k.t.Helper()
	if err := k.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		k.t.Fatal(err)
	}
	eventually(k.t, "storetheindex ends", func(context.Context) error {
		if err := k.cmd.Process.Signal(syscall.Signal(0)); !errors.Is(err, os.ErrProcessDone) {
			return fmt.Errorf("signal: %v", err)
		}
		return nil
	})
}

// answers looks up the multihashes and returns the results of each as text, with one line per provider.
func answers(t *testing.T, c *client.Client, mhs []multihash.Multihash) map[string]string {
	t.Helper()
	all := make(map[string]string)
	for part := range slices.Chunk(mhs, 500) {
		resp, err := client.FindBatch(t.Context(), c, part)
		if err != nil {
			t.Fatal(err)
		}
		maps.Copy(all, answersOf(resp))
	}
	return all
}

func answersOf(resp *model.FindResponse) map[string]string {
	all := make(map[string]string)
	for _, r := range resp.MultihashResults {
		all[r.Multihash.B58String()] = strings.Join(resultTexts(r.ProviderResults), "\n")
	}
	return all
}

// chain is a publisher whose ads the test announces to indexers explicitly.
type chain struct {
	*publisher
	at peer.AddrInfo
}

func startChain(t *testing.T) chain {
	p, at := startSilent(t, engine.WithChainedEntries(500))
	return chain{p, at}
}

// tell announces an advertisement.
func (c chain) tell(ix ready, ad cid.Cid) {
	c.t.Helper()
	if err := sendHTTP(c.t.Context(), ix.Ingest, ad, c.at, false); err != nil {
		c.t.Fatal(err)
	}
}

// TestImportFromStoretheindex migrates a storetheindex as doc/manual/migrate.md describes, and kills the import at many points.
// Imported content must not be fetched again, and the publishers' later changes must apply to it.
func TestImportFromStoretheindex(t *testing.T) {
	t.Parallel()
	from := newKeeping(t)
	one, two, three := startChain(t), startChain(t), startChain(t)
	// publish announces ad, and waits until the content passed as last is found. That implies that the earlier advertisements have been
	// applied too, because storetheindex applies a provider's advertisements in order.
	publish := func(ix ready, c chain, ad cid.Cid, last content) {
		t.Helper()
		c.tell(ix, ad)
		eventually(t, last.contextID+" is found", func(ctx context.Context) error {
			mh := last.mhs[len(last.mhs)-1]
			resp, err := findClient(t, ix.Find).Find(ctx, mh)
			if err == nil && !strings.Contains(fmt.Sprint(answersOf(resp)[mh.B58String()]), base64.StdEncoding.EncodeToString(marshal(t, last.md))) {
				err = fmt.Errorf("found: %s", resp)
			}
			return err
		})
	}
	of := func(name string, n int) content { return content{name, multihashes("import "+name, n), overBitswap} }
	kept, removed, updated, again, gone, other, foreign := of("kept", 1500), of("removed", 600), of("updated", 700), of("again", 300), of("gone", 200), of("other", 1200), of("foreign", 400)
	firstAd := one.put(kept.contextID, kept.mhs, kept.md)
	one.put(removed.contextID, removed.mhs, removed.md)
	one.put(updated.contextID, updated.mhs, updated.md)
	one.put(again.contextID, again.mhs, again.md)
	one.publishExtended("kept", marshal(t, overBitswap), false, extended(t, "/ip4/192.0.2.8/tcp/4001", marshal(t, overGateway)))
	one.remove(again.contextID)
	one.put(again.contextID, again.mhs[:100], again.md)
	one.put(gone.contextID, gone.mhs, gone.md)
	one.remove(gone.contextID)
	updated.md = overGateway
	publish(from.ready, one, one.put(updated.contextID, updated.mhs, updated.md), updated)
	shared := content{"shared", append(slices.Clone(other.mhs), kept.mhs[:500]...), overGateway}
	publish(from.ready, two, two.put(shared.contextID, shared.mhs, shared.md), shared)
	two.listing(foreign) // publisher two advertises this content on behalf of provider one
	ad, err := two.NotifyPut(t.Context(), &peer.AddrInfo{ID: one.id, Addrs: []multiaddr.Multiaddr{parseAddr(t, retrievalAddr)}}, []byte(foreign.contextID), foreign.md)
	if err != nil {
		t.Fatal(err)
	}
	publish(from.ready, two, ad, foreign)

	early, late := of("early", 1000), of("late", 50)
	publish(from.ready, three, three.put(early.contextID, early.mhs, early.md), early)

	post(t, http.MethodPut, from.Admin+"/freeze", nil)
	ad = three.put(late.contextID, late.mhs, late.md) // storetheindex is now frozen, so it skips this ad's content
	three.tell(from.ready, ad)
	waitIndexed(t, findClient(t, from.Find), three.id, ad)
	all := slices.Concat(early.mhs, kept.mhs, removed.mhs, updated.mhs, again.mhs, gone.mhs, other.mhs, foreign.mhs, multihashes("nobody has this", 10))
	want := answers(t, findClient(t, from.Find), all)
	if len(want) < 4000 {
		t.Fatalf("storetheindex finds %d of %d multihashes", len(want), len(all))
	}

	data := filepath.Join(workDir(t), "data")
	importing, serving := typed(t, from.home, data)
	if out, err := exec.Command(binary, importing...).CombinedOutput(); err == nil || !strings.Contains(string(out), "is running") {
		t.Errorf("import from a running storetheindex: %v, %s", err, out)
	}
	from.stop()
	kills := 0
	for wait := 20 * time.Millisecond; ; wait += wait / 4 {
		cmd := exec.Command(binary, importing...)
		cmd.Env = environment(data)
		var out strings.Builder
		cmd.Stdout, cmd.Stderr = &out, &out
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		killer := time.AfterFunc(wait, func() { _ = cmd.Process.Kill() })
		err := cmd.Wait()
		killer.Stop()
		if err == nil {
			t.Logf("after %d kills:\n%s", kills, out.String())
			break
		}
		if kills++; cmd.ProcessState.ExitCode() != -1 {
			t.Fatalf("import: %v\n%s", err, out.String())
		}
	}

	if out, err := exec.Command(binary, importing...).CombinedOutput(); err != nil || !strings.Contains(string(out), "equal answers") {
		t.Errorf("import once more: %v, %s", err, out)
	}
	if out, err := exec.Command(binary, append(importing, "--part", "1/2")...).CombinedOutput(); err == nil || !strings.Contains(string(out), "already contains an index") {
		t.Errorf("import of a part into the same directory: %v, %s", err, out)
	}
	from.inParts(data)
	_, to := startDaemon(t, append(serving, "--any-publisher", "--allow-private", "--freeze-at", "-1",
		"--listen-find", "127.0.0.1:0", "--listen-ingest", "127.0.0.1:0", "--listen-admin", "127.0.0.1:0", "--listen-p2p", "none")...)
	equal := func(ix ready) {
		t.Helper()
		differ, got := 0, answers(t, findClient(t, ix.Find), all)
		for _, mh := range all {
			if key := mh.B58String(); got[key] != want[key] {
				if differ++; differ < 3 {
					t.Errorf("answer to %s:\n%s\nwant:\n%s", key, got[key], want[key])
				}
			}
		}
		if differ > 0 {
			t.Fatalf("%d of %d answers differ", differ, len(all))
		}
	}
	equal(to)
	status, err := exec.Command(binary, "status", "--find", to.Find, firstAd.String()).CombinedOutput()
	if err != nil || !strings.Contains(string(status), "processed by storetheindex") {
		t.Errorf("status of an imported advertisement: %v, %s", err, status)
	}
	from.start() // storetheindex must still work after the import, so that an operator can roll back
	equal(from.ready)
	compareAndMoveLookups(t, from.Find, to.Find, all)

	// The indexer polls the publishers at startup, and fetches the content that the frozen storetheindex skipped.
	eventually(t, "what the frozen storetheindex left out", func(ctx context.Context) error {
		if found := answers(t, findClient(t, to.Find), late.mhs); len(found) < len(late.mhs) {
			return fmt.Errorf("%d of %d are found", len(found), len(late.mhs))
		}
		return nil
	})
	newer, third := of("newer", 300), of("third", 300)
	one.remove(kept.contextID)
	one.put(updated.contextID, updated.mhs, overBitswap)
	publish(to, one, one.put(newer.contextID, newer.mhs, newer.md), newer)
	two.listing(third)
	if ad, err = two.NotifyPut(t.Context(), &peer.AddrInfo{ID: one.id, Addrs: []multiaddr.Multiaddr{parseAddr(t, retrievalAddr)}}, []byte(third.contextID), third.md); err != nil {
		t.Fatal(err)
	}
	publish(to, two, ad, third)
	foreignGone, err := two.NotifyRemove(t.Context(), one.id, []byte(foreign.contextID))
	if err != nil {
		t.Fatal(err)
	}
	two.tell(to, foreignGone)
	eventually(t, "the removal by the other publisher", func(ctx context.Context) error {
		if found := answers(t, findClient(t, to.Find), foreign.mhs); len(found) > 0 {
			return fmt.Errorf("%d are found", len(found))
		}
		return nil
	})
	got := answers(t, findClient(t, to.Find), slices.Concat(kept.mhs, updated.mhs))
	for i, mh := range kept.mhs {
		if has := strings.Contains(got[mh.B58String()], one.id.String()); has || (got[mh.B58String()] != "") != (i < 500) {
			t.Fatalf("multihash %d of a removed context: %q", i, got[mh.B58String()])
		}
	}
	for _, mh := range updated.mhs {
		if text := got[mh.B58String()]; !strings.Contains(text, base64.StdEncoding.EncodeToString(marshal(t, overBitswap))) {
			t.Fatalf("new metadata: %q", text)
		}
	}
	if done := applied(t, to); done != 6 {
		t.Errorf("the indexer has applied %d advertisements, want the 6 new ones only", done)
	}
}

// typed returns the arguments of two commands in doc/manual/migrate.md: the import, and the start of the indexer. It replaces the manual's
// source and destination directories with the given ones, and drops --follow because the callers test only the import.
func typed(t *testing.T, from, to string) (importing, serving []string) {
	t.Helper()
	local := strings.NewReplacer("/var/lib/storetheindex", from, "/var/lib/signpost-indexer", to, " --follow http://OLD:3000", "")
	return strings.Fields(migrationStep(t, 1, local)[0])[1:], strings.Fields(migrationStep(t, 2, local)[0])[1:]
}

// compareAndMoveLookups follows steps 3 and 4 of doc/manual/migrate.md: it runs "signpost compare" on the two indexes for the multihashes
// mhs, and starts a frontend. It then checks that the frontend returns the same results as the old indexer.
func compareAndMoveLookups(t *testing.T, oldURL, newURL string, mhs []multihash.Multihash) {
	t.Helper()
	dir := workDir(t)
	pool := filepath.Join(dir, "frontend-pool.txt")
	manifest := filepath.Join(dir, "cids.txt")
	local := strings.NewReplacer("http://OLD:3000", oldURL, "http://NEW:3000", newURL, ":8080", "127.0.0.1:0",
		"frontend-pool.txt", pool, "cids.txt", manifest)
	var cids strings.Builder
	for _, mh := range mhs {
		fmt.Fprintln(&cids, cid.NewCidV1(cid.Raw, mh))
	}
	if err := os.WriteFile(manifest, []byte(cids.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s", tell(t, strings.Fields(migrationStep(t, 3, local)[1])[1:]...))

	step4 := migrationStep(t, 4, local)
	if out, err := exec.Command("sh", "-ec", step4[0]).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", step4[0], err, out)
	}
	process, frontend := startDaemon(t, strings.Fields(step4[1])[1:]...)
	defer process.stop(t)
	tell(t, "compare", oldURL, frontend.HTTP, "--manifest", manifest, "--sample", "500")
}

// inParts imports the index twice: once completely with --relayx, and once in three parts with --part. The three parts must add up to the
// same number of contexts as the complete import.
func (k *keeping) inParts(data string) {
	k.t.Helper()
	count := func(more ...string) int {
		var done struct {
			Records        int
			Sampled, Equal int
		}
		to := fmt.Sprint(data, len(more), more[len(more)-1][:1])
		out := tell(k.t, append([]string{"import", k.home, "--json", "--data", to}, more...)...)
		if err := json.Unmarshal(out, &done); err != nil || done.Equal != done.Sampled {
			k.t.Errorf("import %v: %s, %v", more, out, err)
		}
		return done.Records
	}
	config, index := filepath.Join(k.home, "config"), filepath.Join(k.home, "valuestore")
	configure(k.t, config, "Indexer", map[string]any{"ValueStoreType": "relayx"})
	whole := count("--relayx", index)
	configure(k.t, config, "Indexer", map[string]any{"ValueStoreType": "pebble"})
	if sum := count("--part", "1/3") + count("--part", "2/3") + count("--part", "3/3"); sum != whole || whole == 0 {
		k.t.Errorf("three parts have %d contexts, the whole index %d", sum, whole)
	}
}

// applied returns the number of advertisements that an indexer has applied since it started.
func applied(t *testing.T, ix ready) (n int) {
	t.Helper()
	_, text := ask(t, http.MethodGet, ix.Admin+"/metrics", nil)
	for line := range strings.Lines(string(text)) {
		if count, ok := strings.CutPrefix(line, `signpost_ingest_ads_total{verdict="applied"} `); ok {
			if _, err := fmt.Sscan(count, &n); err != nil {
				t.Fatal(err)
			}
		}
	}
	return n
}
