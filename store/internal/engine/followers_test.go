package engine

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/store/internal/postings"
)

// TestFollowersGetKeysBeforeCommitIsDurable covers followers, which are frontends that copy the index keys. A commit must wait until every
// follower that holds a lease has received the commit's keys. An unresponsive follower may delay the commit only until its lease expires.
func TestFollowersGetKeysBeforeCommitIsDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tail := newTail()
		at, err := tail.open("a")
		if err != nil {
			t.Fatal(err)
		}
		if _, lease, err := tail.follow(t.Context(), "a", at); err != nil || lease != KeysLease {
			t.Fatal(lease, err)
		}
		tail.add(hashesOf(0, 10))
		end := tail.end()
		done := make(chan time.Time, 1)
		start := time.Now()
		go func() { tail.await(end, nil); done <- time.Now() }()
		synctest.Wait()
		keys, lease, err := tail.follow(t.Context(), "a", at)
		if err != nil || len(keys) != 10 || lease != KeysLease || time.Since(start) > 0 {
			t.Fatalf("%d keys, lease %s, after %s: %v", len(keys), lease, time.Since(start), err)
		}
		synctest.Wait()
		select {
		case <-done:
			t.Fatal("durable before the keys were confirmed")
		default:
		}
		// Simulate a lost response: the follower requests the same keys again. That must not extend its lease.
		if _, lease, err := tail.follow(t.Context(), "a", at); err != nil || lease != 0 {
			t.Fatal("a lease for who has not confirmed what it got", lease, err)
		}
		if took := (<-done).Sub(start); took > KeysLease {
			t.Errorf("a follower that is gone holds up others for %s", took)
		}
		if _, _, err := tail.follow(t.Context(), "a", at+10); err != nil {
			t.Fatal(err)
		}
		tail.await(end, nil) // must not block, because the follower has now confirmed all keys
	})
}

// TestKeysAreKeptForFollowersOnly checks that recent keys are buffered only if there is a follower, and only up to a limit. They are
// kept for a while after the last follower disappears, so that it can resume.
func TestKeysAreKeptForFollowersOnly(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	synctest.Test(t, func(t *testing.T) {
		tail := newTail()
		tail.add(hashesOf(0, 100))
		if chunksOf(tail) > 0 || tail.end() != 100 {
			t.Fatalf("%d chunks kept, %d keys", chunksOf(tail), tail.end())
		}
		at, _ := tail.open("a")
		hs := hashesOf(0, 50_000)
		for range maxTail/len(hs) + 4 {
			tail.add(hs)
		}
		if n := tail.next - tail.first; n > maxTail || n < maxTail-2*tailChunk {
			t.Errorf("%d keys kept", n)
		}
		if _, _, err := tail.follow(t.Context(), "a", at); !errors.Is(err, ErrKeysGone) {
			t.Errorf("what is not kept any more: %v", err)
		}
		if err := tail.resume("a", at); !errors.Is(err, ErrKeysGone) {
			t.Errorf("resumed where nothing is kept: %v", err)
		}
		time.Sleep(keepTail - time.Minute)
		tail.add(hs[:1000])
		if err := tail.resume("b", tail.end()-maxReply-2000); err != nil {
			t.Fatal(err)
		}
		if len(tail.followers) != 1 {
			t.Errorf("%d followers", len(tail.followers))
		}
		for at, want := tail.end()-maxReply-2000, maxReply; want > 0; want = int(tail.end() - at) {
			keys, lease, err := tail.follow(t.Context(), "b", at)
			if err != nil || len(keys) != want || (lease > 0) != (want < maxReply) {
				t.Fatalf("%d keys, lease %v, %v; want %d", len(keys), lease, err, want)
			}
			at += uint64(len(keys))
		}
		time.Sleep(keepTail + time.Minute)
		if _, err := tail.open("c"); err != nil {
			t.Fatal(err)
		}
		delete(tail.followers, "c")
		tail.lastRequest = time.Now().Add(-keepTail - time.Second)
		if tail.add(hs); chunksOf(tail) != 0 {
			t.Errorf("%d chunks are kept for nobody", chunksOf(tail))
		}
	})
}

func chunksOf(tail *tail) (n int) {
	for _, chunk := range tail.ring {
		if chunk != nil {
			n++
		}
	}
	return n
}

// TestFollowerGetsKeysInOrder checks that a follower receives the keys in order, even after the buffer has wrapped around.
func TestFollowerGetsKeysInOrder(t *testing.T) {
	tail := newTail()
	tail.add(make([]postings.Hash, 77)) // before there is a follower
	if _, err := tail.open("a"); err != nil {
		t.Fatal(err)
	}
	const step = 100_003
	hashOf := func(n uint64) postings.Hash {
		return postings.Hash{byte(n >> 24), byte(n >> 16), byte(n >> 8), byte(n)}
	}
	hs := make([]postings.Hash, step)
	for tail.end() < maxTail+2*step {
		for i, first := 0, tail.end(); i < step; i++ {
			hs[i] = hashOf(first + uint64(i))
		}
		tail.add(hs)
	}
	at := tail.end() - maxTail
	if err := tail.resume("a", at-1); !errors.Is(err, ErrKeysGone) {
		t.Fatalf("resumed at a key that was replaced: %v", err)
	}
	for at < tail.end() {
		keys, _, err := tail.follow(t.Context(), "a", at)
		if err != nil {
			t.Fatal(err)
		}
		for _, key := range keys {
			if want := hashOf(at); key != want.Prefix() {
				t.Fatalf("key %d is %x, want %x", at, key, want.Prefix())
			}
			at++
		}
	}
}

func hashesOf(from, n int) (hs []postings.Hash) {
	for i := range n {
		hs = append(hs, postings.Hash{7: byte((from + i) >> 8), 6: byte((from + i) >> 16), 5: 1, 0: byte(from + i)})
	}
	return hs
}

// TestFollowerDoesNotBlockClose checks that closing unblocks a bulk load that is waiting for an unresponsive follower.
func TestFollowerDoesNotBlockClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tail, start := newTail(), time.Now()
		if _, err := tail.open("silent"); err != nil {
			t.Fatal(err)
		}
		tail.add(hashesOf(0, maxTail/2+1))
		done := make(chan bool)
		go func() { tail.waitForRoom(nil); close(done) }()
		synctest.Wait()
		tail.close()
		if <-done; time.Since(start) > 0 {
			t.Errorf("it waited for %s", time.Since(start))
		}
	})
}
