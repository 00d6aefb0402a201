package engine

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// ErrKeysGone means that the store has discarded index keys that a follower (a frontend that copies these keys) still
// needs. The follower must start over with OpenKeys.
var ErrKeysGone = errors.New("fingerprints are no longer retained")

// KeysLease is how long a follower (a frontend that copies the index keys) may assume that its copy is complete. The
// lease is granted by a FollowKeys call that brings the follower fully up to date.
const KeysLease = 2 * time.Second

const (
	maxFollowers         = 256
	maxFollowerNameBytes = 64      // maximum length of a follower's name, in bytes
	followerExpiryLeases = 5       // number of lease periods after which an unresponsive follower is dropped
	maxTail              = 4 << 20 // maximum number of keys retained
	tailChunk            = 1 << 16 // number of keys per allocation
	// keepTail is how long keys are retained after the last request from any follower. A frontend that restarts
	// within this time can resume where it stopped.
	keepTail     = 10 * time.Minute
	maxReply     = 256 << 10
	keyBatchSize = 64 << 10 // when this many new keys are waiting, they are sent immediately
	// keysWait is the longest time that FollowKeys waits for a batch of keys to fill up. A partial batch is sent
	// immediately if a log sync is waiting for its keys.
	keysWait = 500 * time.Millisecond
)

// Keys describes where a follower (a frontend that copies the index keys) starts in the stream of keys.
type Keys struct {
	Epoch   string // identifies the stream of keys; chosen at random each time the store is opened
	From    uint64 // the offset to pass to the first call to FollowKeys
	Entries uint64 // approximate number of keys in the index
}

// OpenKeys registers a follower, which is a frontend that keeps a copy of the index keys. The follower gets the keys of
// existing multihashes from ScanKeys, and the keys of multihashes put after this call from FollowKeys. If the follower
// is already registered, it starts over.
func (c *Store) OpenKeys(ctx context.Context, follower string) (Keys, error) {
	if err := c.s.Enter(); err != nil {
		return Keys{}, err
	}
	defer c.s.Exit()
	from, err := c.s.tail.open(follower)
	if err != nil {
		return Keys{}, err
	}
	if err := c.s.Index.Flush(ctx); err != nil {
		return Keys{}, fmt.Errorf("open keys: %w", err)
	}
	return Keys{Epoch: c.s.tail.epoch, From: from, Entries: c.s.Index.Entries()}, nil
}

// ResumeKeys registers a follower (see OpenKeys) that already has a copy of the keys. The epoch and offset identify the
// point in the stream of keys at which that copy ends, and FollowKeys continues from there. ResumeKeys returns
// ErrKeysGone if the store no longer retains the later keys. The follower must then call OpenKeys.
func (c *Store) ResumeKeys(epoch, follower string, from uint64) (Keys, error) {
	if err := c.s.Enter(); err != nil {
		return Keys{}, err
	}
	defer c.s.Exit()
	if epoch != c.s.tail.epoch {
		return Keys{}, fmt.Errorf("the store was reopened: %w", ErrKeysGone)
	}
	if err := c.s.tail.resume(follower, from); err != nil {
		return Keys{}, err
	}
	return Keys{Epoch: epoch, From: from, Entries: c.s.Index.Entries()}, nil
}

// KeyRegions is the number of regions into which ScanKeys divides the keys. A key's region is its first byte.
const KeyRegions = postings.Regions

// ScanKeys calls fn for the keys of a region in ascending order, possibly with duplicates. A key is the first
// 64 bits of the keyed hash of a multihash. If ScanKeys returns an error, some keys may have been missed.
func (c *Store) ScanKeys(region int, fn func(key uint64)) error {
	if region < 0 || region >= KeyRegions {
		return fmt.Errorf("region %d of %d: %w", region, KeyRegions, rows.ErrInvalid)
	}
	return c.ScanKeysFrom(uint64(region)<<56, func(key uint64) bool { fn(key); return true })
}

// ScanKeysFrom is like ScanKeys, but starts at the given key and covers the rest of that key's region. It stops early
// if fn returns false.
func (c *Store) ScanKeysFrom(from uint64, fn func(key uint64) bool) error {
	if err := c.s.Enter(); err != nil {
		return err
	}
	defer c.s.Exit()
	return c.s.Index.ScanFrom(from, fn)
}

// AwaitFollowers waits until the buffer of recent index keys has room. LoadPostings can then add keys without
// overwriting keys that a follower (a frontend that copies the keys) still needs.
func (s *DB) AwaitFollowers() { s.tail.waitForRoom(s.Disk.failed) }

// FollowKeys returns the keys that were added at or after the given offset in the stream of keys. It waits up to half a
// second for keys to arrive. The follower acknowledges a response by passing offset+len(keys) in its next call.
//
// lease is how long the follower may rely on its set of keys, measured from the start of the call. The lease is 0 if
// more keys remain to be fetched, or if the follower did not acknowledge the previous response. The store does not
// report an ad as durable until every follower with a valid lease has the ad's keys.
//
// If FollowKeys returns ErrKeysGone, the follower must start over with OpenKeys.
func (c *Store) FollowKeys(ctx context.Context, epoch, follower string, from uint64) (keys []uint64, lease time.Duration, err error) {
	if epoch != c.s.tail.epoch {
		return nil, 0, fmt.Errorf("the store was reopened: %w", ErrKeysGone)
	}
	return c.s.tail.follow(ctx, follower, from)
}

// tail streams newly added index keys to followers. A follower is a frontend that keeps a copy of the store's
// keys, so that it need not query this indexer for multihashes that the indexer does not have.
//
// Keys are numbered consecutively, and the newest maxTail of them are retained in a ring buffer while there are
// followers. A follower polls for new keys and receives a lease when it is up to date. The syncer does not report a
// commit as durable until each follower has acknowledged the commit's keys or lost its lease. As a result, a follower
// with a valid lease knows every key of every durable ad.
//
// The tail is preserved when the store recovers from a disk failure.
type tail struct {
	epoch string

	mu          sync.Mutex
	first, next uint64 // the keys numbered in [first, next) are retained
	ring        [maxTail / tailChunk]*[tailChunk]uint64
	urgent      uint64 // keys numbered below this are sent without delay, because a log sync waits for them
	followers   map[string]*follower
	lastRequest time.Time     // time of the last request from any follower
	closed      bool          // the store is closing, so waitForRoom returns without waiting
	changed     chan struct{} // closed and replaced by wakeWaiters
}

type follower struct {
	acked       uint64    // the follower has acknowledged all keys numbered below this
	sent        uint64    // all keys numbered below this have been sent
	leaseExpiry time.Time // expiry of the follower's lease
	heard       time.Time
}

// count returns the number of followers that have a valid lease.
func (t *tail) count(now time.Time) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.followers {
		if now.Before(f.leaseExpiry) {
			n++
		}
	}
	return n
}

func newTail() *tail {
	return &tail{epoch: rand.Text(), followers: make(map[string]*follower), changed: make(chan struct{})}
}

// wakeWaiters wakes all goroutines in waitForChange, so that they recheck their conditions. The caller must hold t.mu.
func (t *tail) wakeWaiters() {
	close(t.changed)
	t.changed = make(chan struct{})
}

// key returns the ring slot for the key with the given number, allocating it if necessary. The caller must hold
// t.mu.
func (t *tail) key(number uint64) *uint64 {
	chunk := &t.ring[number%maxTail/tailChunk]
	if *chunk == nil {
		*chunk = new([tailChunk]uint64)
	}
	return &(*chunk)[number%tailChunk]
}

// end returns the number of keys added so far.
func (t *tail) end() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.next
}

// add appends keys that have just become visible to lookups.
func (t *tail) add(hs []postings.Hash) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.next
	t.next += uint64(len(hs))
	if len(t.followers) == 0 && time.Since(t.lastRequest) > keepTail {
		t.first = t.next
		clear(t.ring[:])
		return
	}
	for i := range hs {
		*t.key(before + uint64(i)) = hs[i].Prefix()
	}
	t.first = t.next - min(t.next-t.first, maxTail)
	if before/keyBatchSize != t.next/keyBatchSize {
		t.wakeWaiters()
	}
}

// open registers a follower, which will receive all keys that are added from now on.
func (t *tail) open(name string) (from uint64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.next, t.join(name, t.next)
}

// resume registers a follower, which will receive the keys from the given number on. It returns ErrKeysGone if that key
// has been discarded.
func (t *tail) resume(name string, from uint64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if from < t.first || from > t.next {
		return t.keysGoneError(from)
	}
	return t.join(name, from)
}

func (t *tail) keysGoneError(from uint64) error {
	return fmt.Errorf("fingerprints from sequence number %d were requested, "+
		"but only %d to %d are available: %w", from, t.first, t.next, ErrKeysGone)
}

// join registers a follower whose next key has the given number. The caller must hold t.mu.
func (t *tail) join(name string, at uint64) error {
	if name == "" || len(name) > maxFollowerNameBytes {
		return fmt.Errorf("a follower's name must have 1 to %d bytes: %w", maxFollowerNameBytes, rows.ErrInvalid)
	}
	t.dropIdle(time.Now())
	f := t.followers[name]
	if f == nil {
		if len(t.followers) == maxFollowers {
			return fmt.Errorf("there are already %d followers: %w", maxFollowers, rows.ErrFull)
		}
		f = &follower{}
		t.followers[name] = f
	}
	// A follower that registers again keeps its lease, because it may still be relying on that lease.
	t.lastRequest = time.Now()
	f.acked, f.sent, f.heard = at, at, t.lastRequest
	return nil
}

// dropIdle drops followers that have stopped polling. The caller must hold t.mu.
func (t *tail) dropIdle(now time.Time) {
	maps.DeleteFunc(t.followers, func(_ string, f *follower) bool { return now.Sub(f.heard) > followerExpiryLeases*KeysLease })
}

func (t *tail) follow(ctx context.Context, name string, from uint64) ([]uint64, time.Duration, error) {
	end := time.Now().Add(keysWait)
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.followers[name]
	if f == nil || from < t.first || from > t.next || from < f.acked {
		return nil, 0, t.keysGoneError(from)
	}
	confirmed := from == f.sent
	f.acked, f.heard = from, time.Now()
	t.lastRequest = f.heard
	t.dropIdle(f.heard)
	t.wakeWaiters()
	for waiting := true; waiting && (from >= t.urgent || from == t.next) && t.next-from < keyBatchSize; {
		waiting = t.waitForChange(time.Until(end), ctx.Done()) && time.Now().Before(end)
	}
	if err := ctx.Err(); err != nil {
		return nil, 0, err
	}
	if from < t.first || t.followers[name] != f {
		return nil, 0, t.keysGoneError(from)
	}
	keys := make([]uint64, min(t.next-from, maxReply))
	for i := range keys {
		keys[i] = *t.key(from + uint64(i))
	}
	f.sent, f.heard = from+uint64(len(keys)), time.Now()
	if !confirmed || f.sent != t.next {
		return keys, 0, nil
	}
	f.leaseExpiry = f.heard.Add(KeysLease)
	return keys, KeysLease, nil
}

// await waits until every follower with a valid lease has acknowledged all keys numbered below the given limit. It
// returns false if the quit channel is closed first.
//
// The wait lasts at most one lease period, because a follower that is behind cannot renew its lease. A renewal requires
// that the follower has acknowledged the previous response, and that the new response contains all remaining keys.
func (t *tail) await(before uint64, quit <-chan struct{}) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for {
		now := time.Now()
		left := time.Duration(0)
		for _, f := range t.followers {
			if f.acked < before {
				left = max(left, f.leaseExpiry.Sub(now))
			}
		}
		if left <= 0 {
			return true
		}
		if before > t.urgent {
			t.urgent = before
			t.wakeWaiters()
		}
		if !t.waitForChange(left, quit) {
			return false
		}
	}
}

// waitForRoom keeps writers from overwriting keys that have not been sent. It waits while any follower (a frontend that
// copies the keys) is more than half the ring buffer behind. It drops unresponsive followers, and returns early if quit
// is closed or the store is closing.
func (t *tail) waitForRoom(quit <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for again := true; again && !t.closed; {
		again = false
		t.dropIdle(time.Now())
		for _, f := range t.followers {
			again = again || t.next-f.acked > maxTail/2
		}
		again = again && t.waitForChange(KeysLease, quit)
	}
}

// close makes current and future calls to waitForRoom return immediately.
func (t *tail) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	t.wakeWaiters()
}

// waitForChange releases t.mu until wakeWaiters is called or the timeout has elapsed. It returns false if the quit
// channel is closed.
func (t *tail) waitForChange(timeout time.Duration, quit <-chan struct{}) bool {
	changed := t.changed
	t.mu.Unlock()
	defer t.mu.Lock()
	select {
	case <-changed:
	case <-time.After(timeout):
	case <-quit:
		return false
	}
	return true
}
