package mirrorprune

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/schema"
)

const (
	interval = 24 * time.Hour

	withEntries = "with entries"
	bare        = "bare"
	missing     = "missing"
)

// world is a mirror with one publisher's chain, and the configuration of a Pruner for it. Its tests run in virtual time.
type world struct {
	t           *testing.T
	dir         string
	key         crypto.PrivKey
	publisher   peer.ID
	heads       map[peer.ID]cid.Cid
	served      map[cid.Cid][]byte // the ads that publishers serve
	files       map[cid.Cid]File
	writeErr    error
	reads       int
	readErr     func() error // may be nil
	maxRemovals int
}

func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t: t, dir: t.TempDir(), maxRemovals: maxRemovals,
			heads: make(map[peer.ID]cid.Cid), served: make(map[cid.Cid][]byte), files: make(map[cid.Cid]File),
		}
		w.key, w.publisher = w.identity(1)
		test(w)
	})
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) identity(seed byte) (crypto.PrivKey, peer.ID) {
	key, _, err := crypto.GenerateEd25519Key(rand.NewChaCha8([32]byte{seed}))
	w.must(err)
	id, err := peer.IDFromPrivateKey(key)
	w.must(err)
	return key, id
}

func (w *world) Read(_ context.Context, ad cid.Cid) (File, error) {
	w.reads++
	if w.readErr != nil {
		if err := w.readErr(); err != nil {
			return File{}, err
		}
	}
	return w.files[ad], nil
}

func (w *world) WriteBare(_ context.Context, _ string, ad cid.Cid, block []byte) error {
	if w.writeErr == nil {
		w.files[ad] = File{Name: ad.String(), Ad: block}
	}
	return w.writeErr
}

func (w *world) Remove(_ context.Context, name string) error {
	delete(w.files, cid.MustParse(name))
	return nil
}

// signed returns an ad that follows the head of the publisher's chain.
func (w *world) signed(contextID string, remove bool, provider peer.ID, key crypto.PrivKey) schema.Advertisement {
	ad := schema.Advertisement{
		PreviousID: w.heads[w.publisher], Provider: provider.String(), ContextID: []byte(contextID), Entries: schema.NoEntries, IsRm: remove,
	}
	if !remove {
		ad.Entries, ad.Metadata = schema.LinkOf(schema.DagCBOR, ad.ContextID), []byte{0x80, 0x12}
	}
	w.must(ad.Sign(key))
	return ad
}

// publish makes an ad the head of a chain, and writes it to the mirror.
func (w *world) publish(publisher peer.ID, ad schema.Advertisement) cid.Cid {
	block, err := ad.Encode(schema.DagCBOR)
	w.must(err)
	c := schema.LinkOf(schema.DagCBOR, block)
	w.heads[publisher], w.served[c] = c, block
	w.files[c] = File{Name: c.String(), Ad: block, HasEntries: !ad.IsRm}
	return c
}

func (w *world) add(contextID string) cid.Cid {
	return w.publish(w.publisher, w.signed(contextID, false, w.publisher, w.key))
}

func (w *world) remove(contextID string) cid.Cid {
	return w.publish(w.publisher, w.signed(contextID, true, w.publisher, w.key))
}

func (w *world) fetch(_ context.Context, _ peer.ID, ad cid.Cid) ([]byte, error) {
	if block, ok := w.served[ad]; ok {
		return block, nil
	}
	return nil, os.ErrNotExist
}

// run runs a new Pruner for the given time, as a restarted indexer does. Only one chain may be due at a time.
func (w *world) run(d time.Duration) {
	p := New(Config{
		Files: w, Dir: w.dir, Interval: interval, Fetch: w.fetch, Log: slog.New(slog.DiscardHandler),
		Chains: func() (map[peer.ID]cid.Cid, error) { return w.heads, nil },
	})
	p.maxRemovals = w.maxRemovals
	ctx, cancel := context.WithTimeout(w.t.Context(), d+time.Minute)
	defer cancel()
	w.must(p.Run(ctx))
	synctest.Wait()
}

func (w *world) want(state string, ads ...cid.Cid) {
	w.t.Helper()
	for i, ad := range ads {
		got := missing
		if f := w.files[ad]; f.HasEntries {
			got = withEntries
		} else if f.isBare() {
			got = bare
		}
		if got != state {
			w.t.Errorf("ad %d of %d: got a file that is %s, want %s", i+1, len(ads), got, state)
		}
	}
}

func TestDropsOnlyRemovedEntries(t *testing.T) {
	inWorld(t, func(w *world) {
		otherKey, other := w.identity(2)
		removed := []cid.Cid{w.add("a"), w.add("a")}
		live := []cid.Cid{w.add("b"), w.publish(w.publisher, w.signed("a", false, other, w.key))}
		w.remove("a")
		live = append(live, w.add("a"))
		w.publish(w.publisher, w.signed("b", true, w.publisher, otherKey))
		forged := w.signed("b", true, w.publisher, w.key)
		forged.Addresses = []string{"/ip4/192.0.2.1/tcp/1"}
		w.publish(w.publisher, forged)

		w.run(interval - 2*checkEvery)
		w.want(withEntries, removed...)
		w.remove("b")
		w.run(2 * checkEvery)
		w.want(bare, removed...)
		w.want(withEntries, live...)
		w.run(interval + checkEvery)
		w.want(bare, live[0])
		w.want(withEntries, live[1:]...)
	})
}

// TestAnotherChainRemovesNothing continues a chain under another publisher, with a removal whose unsigned context ID was changed.
func TestAnotherChainRemovesNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		live := w.add("live")
		altered := w.signed("old", true, w.publisher, w.key)
		altered.ContextID = []byte("live")
		_, other := w.identity(2)
		w.publish(other, altered)
		delete(w.heads, w.publisher)
		w.run(3 * interval)
		w.want(withEntries, live)
	})
}

func TestMoreRemovalsThanFitInMemory(t *testing.T) {
	inWorld(t, func(w *world) {
		w.maxRemovals = 4
		var removed, live []cid.Cid
		for n := range 30 {
			removed = append(removed, w.add(fmt.Sprint("removed ", n)))
			live = append(live, w.add(fmt.Sprint("live ", n)))
		}
		for n := range 30 {
			w.remove(fmt.Sprint("removed ", n))
		}
		w.run(interval)
		w.want(bare, removed...)
		w.want(withEntries, live...)
	})
}

func TestForkThatAbandonsARemoval(t *testing.T) {
	for _, hidden := range []bool{false, true} {
		inWorld(t, func(w *world) {
			removed, revived := w.add("a"), w.add("b")
			backup := w.remove("a")
			w.remove("b")
			w.run(interval)
			w.want(bare, removed, revived)

			w.heads[w.publisher] = backup
			head := w.add("c")
			if hidden { // the first round after the fork cannot load the new branch
				block := w.served[head]
				delete(w.files, head)
				delete(w.served, head)
				w.run(interval)
				w.served[head] = block
			}
			w.run(interval + checkEvery)
			w.want(bare, removed)
			w.want(missing, revived)
		})
	}
}

func TestGapsAndErrorsOnlyPostpone(t *testing.T) {
	inWorld(t, func(w *world) {
		w.add("first")
		w.run(0)
		lost := w.add("lost")
		delete(w.files, lost)
		delete(w.served, lost)
		mirrored, skipped, skippedLive := w.add("a"), w.add("b"), w.add("c")
		delete(w.files, skipped)
		delete(w.files, skippedLive)
		w.remove("a")
		w.remove("b")

		w.writeErr = errors.New("the bucket is down")
		w.run(3 * interval)
		w.want(withEntries, mirrored)
		w.writeErr = nil
		w.run(interval + checkEvery)
		w.want(bare, mirrored, skipped)
		w.want(missing, skippedLive)
	})
}

func TestFailingMirrorDoesNotCostAnInterval(t *testing.T) {
	for name, readErr := range map[string]func(w *world, start time.Time) error{
		"busy at every third read": func(w *world, _ time.Time) error {
			if w.reads%3 == 0 {
				return errors.New("slow down")
			}
			return nil
		},
		"unreadable for hours": func(_ *world, start time.Time) error {
			if time.Since(start) < interval+3*checkEvery {
				return &os.PathError{Op: "open", Err: os.ErrPermission}
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				start := time.Now()
				w.readErr = func() error { return readErr(w, start) }
				removed := []cid.Cid{w.add("a"), w.add("a"), w.add("a")}
				w.remove("a")
				w.run(interval + 4*checkEvery)
				w.want(bare, removed...)
			})
		})
	}
}

func TestRoundWithoutRemovalsReadsOnlyNewAds(t *testing.T) {
	inWorld(t, func(w *world) {
		for n := range 20 {
			w.add(fmt.Sprint(n))
		}
		w.run(interval)
		w.add("new")
		w.reads = 0
		w.run(5 * interval)
		if w.reads > 2 {
			w.t.Errorf("got %d reads, want at most two of the new ad", w.reads)
		}
		clear(w.heads)
		w.run(0)
		if left, err := os.ReadDir(w.dir); len(left) != 0 || err != nil {
			w.t.Errorf("got the files %v (%v) after the publisher has left, want none", left, err)
		}
	})
}
