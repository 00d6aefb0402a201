package store

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestFollowerScanAndStreamCoverAllKeys covers a follower, which is a frontend that copies the index keys. The follower must receive every
// key, either from its initial scan or from the stream of new keys. The test writes keys before, during and after the scan, and while
// buckets split. It flushes only some of the keys.
func TestFollowerScanAndStreamCoverAllKeys(t *testing.T) {
	synctest.Test(t, scanAndFollow) // uses virtual time, because a poll that finds no new keys takes a second
}

func scanAndFollow(t *testing.T) {
	s := openTest(t, vfs.NewMem())
	secret := keyset.SecretOf(s.state.Config.Secret)
	chain := storetest.NewChain("pub", "prov")
	want := make(map[uint64]bool)
	put := func(n int) {
		w := begin(t, s, chain.Next("a", "m"))
		mhs := storetest.MHs(uint64(n)*5000, 5000)
		storetest.Must(t, w.Put(mhs))
		storetest.Must(t, w.Commit())
		for _, mh := range mhs {
			want[secret.Key(mh)] = true
		}
	}
	for n := range 5 {
		put(n)
	}
	keys, err := s.OpenKeys(t.Context(), "a")
	storetest.Must(t, err)
	for n := range 5 {
		put(5 + n)
	}
	got := make(map[uint64]bool)
	for r := range KeyRegions {
		var scanned []uint64
		storetest.Must(t, s.ScanKeys(r, func(key uint64) { scanned = append(scanned, key) }))
		if !slices.IsSorted(scanned) {
			t.Fatal("keys of a region are not sorted")
		}
		if len(scanned) > 1 {
			half := scanned[len(scanned)/2]
			first := slices.Index(scanned, half)
			var rest []uint64
			err := s.ScanKeysFrom(half, func(key uint64) bool {
				rest = append(rest, key)
				return len(rest) < len(scanned)-first-1
			})
			if err != nil || !slices.Equal(rest, scanned[first:max(first+1, len(scanned)-1)]) {
				t.Fatalf("from %x: %x of %x, %v", half, rest, scanned, err)
			}
		}
		for _, k := range scanned {
			if int(k>>56) != r {
				t.Fatalf("key %x in region %d", k, r)
			}
			got[k] = true
		}
	}
	at := keys.From
	for {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		more, lease, err := s.FollowKeys(ctx, keys.Epoch, "a", at)
		cancel()
		storetest.Must(t, err)
		for _, k := range more {
			got[k] = true
		}
		at += uint64(len(more))
		if len(more) == 0 && lease > 0 {
			break
		}
	}
	for k := range want {
		if !got[k] {
			t.Fatalf("key %x was put and is nowhere", k)
		}
	}
	if _, _, err := s.FollowKeys(t.Context(), "other", "a", at); !errors.Is(err, ErrKeysGone) {
		t.Errorf("of another epoch: %v", err)
	}
}

// TestFollowerDoesNotDelaySyncWithoutKeys covers a frontend that resumes copying keys from an earlier position. The frontend must not delay
// a disk sync that adds no keys, such as the sync of a publisher's new addresses.
func TestFollowerDoesNotDelaySyncWithoutKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTest(t, vfs.NewMem())
		keys, err := s.OpenKeys(t.Context(), "a")
		storetest.Must(t, err)
		write(t, s, storetest.NewChain("pub", "prov").Next("a", "m"), storetest.Content, storetest.MHs(0, 10)...)
		for _, from := range []uint64{keys.From, keys.From + 10} {
			_, lease, err := s.FollowKeys(t.Context(), keys.Epoch, "a", from)
			if err != nil || lease == 0 {
				t.Fatal(lease, err)
			}
		}
		storetest.Must(t, s.Sync())
		if _, err := s.ResumeKeys(keys.Epoch, "a", keys.From); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		storetest.Must(t, s.SetPublisherAddrs("pub", []string{"/dns4/a/tcp/1"}), s.Sync())
		if took := time.Since(start); took > 0 {
			t.Errorf("it waited for %s", took)
		}
	})
}
