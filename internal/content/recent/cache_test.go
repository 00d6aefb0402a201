package recent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"
)

// start runs a cache that writes all records, until the test ends or stop is called.
func start(t *testing.T, dir string) (c *Cache, stop func()) {
	return startWithDemand(t, dir, func(peer.ID) Demand { return Demand{Need: Needed} })
}

func startWithDemand(t *testing.T, dir string, demand func(peer.ID) Demand) (c *Cache, stop func()) {
	pool := Pool{Alone: func() bool { return false }, Demand: demand}
	c = Open(dir, pool, slog.New(slog.DiscardHandler), prometheus.NewRegistry())
	ctx, cancel := context.WithCancel(t.Context())
	go c.Run(ctx)
	stop = func() {
		cancel()
		synctest.Wait()
	}
	t.Cleanup(stop)
	return c, stop
}

func digest(data []byte) multihash.Multihash {
	mh, _ := multihash.Sum(data, multihash.SHA2_256, -1) // it cannot fail for this hash function
	return mh
}

var small, large = peer.ID(digest([]byte("small"))), peer.ID(digest([]byte("large")))

// add adds a block that repeats a text, and waits until it can be read.
func add(c *Cache, publisher peer.ID, text string, repeats int) cid.Cid {
	block := bytes.Repeat([]byte(text), repeats)
	id := cid.NewCidV1(cid.DagJSON, digest(block))
	c.AddBlock(publisher, id, block)
	c.AddOutcome(publisher, id, true)
	time.Sleep(time.Second)
	return id
}

func has(t *testing.T, c *Cache, publisher peer.ID, id cid.Cid) bool {
	t.Helper()
	_, err := c.Block(publisher, id)
	if err != nil && !errors.Is(err, ErrMissing) {
		t.Fatal(err)
	}
	return err == nil
}

func TestDamageCostsOnlyTheDamagedBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		c, stop := start(t, dir)
		flipped, intact, torn := add(c, small, "a", 100), add(c, small, "b", 50_000), add(c, small, "c", 100)
		stop()
		path := c.path(small, 0)
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		data[80] ^= 1
		if err := os.WriteFile(path, data[:len(data)-80], 0o600); err != nil {
			t.Fatal(err)
		}

		c, _ = start(t, dir)
		later := add(c, small, "d", 100)
		got := []bool{has(t, c, small, flipped), has(t, c, small, intact), has(t, c, small, torn), has(t, c, small, later)}
		if want := []bool{false, true, false, true}; !slices.Equal(got, want) {
			t.Errorf("the flipped, intact, torn and later blocks are present: %v, want %v", got, want)
		}
		outcomes, err := c.Outcomes(small)
		if want := []Outcome{{flipped, true}, {intact, true}, {later, true}}; err != nil || !slices.Equal(outcomes, want) {
			t.Errorf("got outcomes %v and error %v, want %v", outcomes, err, want)
		}
	})
}

func TestLargePublisherDoesNotEvictSmallOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 1 << 20
		dir := t.TempDir()
		c, _ := start(t, dir)
		c.SetLimit(limit)
		kept := add(c, small, "a", 100)
		var blocks []cid.Cid
		for n := range 50 {
			blocks = append(blocks, add(c, large, fmt.Sprintf("%04d", n), 25_000))
		}
		got := []bool{has(t, c, small, kept), has(t, c, large, blocks[0]), has(t, c, large, blocks[49])}
		if want := []bool{true, false, true}; !slices.Equal(got, want) {
			t.Errorf("the small, the oldest large and the newest large block are present: %v, want %v", got, want)
		}
		files, _ := filepath.Glob(filepath.Join(dir, "*"))
		total := int64(0)
		for _, file := range files {
			info, err := os.Stat(file)
			if err != nil {
				t.Fatal(err)
			}
			total += info.Size()
		}
		if total > limit {
			t.Errorf("the files have %d bytes, want at most %d", total, limit)
		}
	})
}

func TestCacheDeletesOnlyOwnFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		foreign := []string{filepath.Join(dir, small.String()+".7"), filepath.Join(dir, "notes.1.blocks")}
		for _, path := range foreign {
			if err := os.WriteFile(path, []byte("foreign"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		c, _ := start(t, dir)
		forgotten, expiring := add(c, small, "a", 1), add(c, large, "b", 1)
		c.Forget(small)
		time.Sleep(time.Second)
		if has(t, c, small, forgotten) || !has(t, c, large, expiring) {
			t.Error("Forget did not delete exactly the blocks of its publisher")
		}
		time.Sleep(keepFor + 2*tidyEvery)
		if files, _ := filepath.Glob(filepath.Join(dir, "*")); !slices.Equal(files, foreign) {
			t.Errorf("after all blocks have expired, the directory has %v, want %v", files, foreign)
		}
	})
}

func TestChangesIncludeDroppedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := start(t, t.TempDir())
		c.SetLimit(0) // as on a disk that is nearly full
		before, changed := c.Changes(0)
		block := add(c, small, "a", 100)
		if has(t, c, small, block) {
			t.Fatal("the cache has kept a block that exceeds its limit")
		}
		select {
		case <-changed:
		default:
			t.Error("the cache has not signaled the change")
		}
		if changes, _ := c.Changes(before.Next); !slices.Equal(changes.Publishers, []peer.ID{small}) {
			t.Errorf("got the changes %v, want only %v", changes.Publishers, small)
		}
	})
}
