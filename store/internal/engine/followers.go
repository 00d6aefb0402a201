package engine

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/postings"
)

// ErrKeysGone: the store does not keep the keys any more that a follower still needs. The
// follower has to open the keys anew.
var ErrKeysGone = errors.New("keys are not kept any more")

// KeysLease is how long a follower may use its keys after a request that returned all newer
// ones.
const KeysLease = 2 * time.Second

const (
	maxFollowers   = 256
	maxFollower    = 64      // bytes of a name
	forgetFollower = 5       // leases after which a silent follower is forgotten
	maxTail        = 4 << 20 // keys kept
	tailChunk      = 1 << 16 // keys whose memory is allocated together
	// keepTail is how long keys are kept after the last follower was heard: a frontend that
	// starts again within that time goes on where it was.
	keepTail = 10 * time.Minute
	maxReply = 256 << 10
	soonKeys = 64 << 10               // so many new keys are sent at once
	keysWait = 500 * time.Millisecond // fewer wait so long, unless a sync needs them
)

// Keys are what OpenKeys found.
type Keys struct {
	Epoch   string // of this opening of the store
	From    uint64 // where FollowKeys begins
	Entries uint64 // about how many keys there are
}

// OpenKeys begins to follow the keys of all multihashes that are put. ScanKeys gives
// those put before, FollowKeys all others. A follower that has begun before begins
// anew.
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

// ResumeKeys has a follower go on with FollowKeys where another one has stopped: at from, of
// that epoch. ErrKeysGone: keys put since then are not kept, so open them anew.
func (c *Store) ResumeKeys(epoch, follower string, from uint64) (Keys, error) {
	if err := c.s.Enter(); err != nil {
		return Keys{}, err
	}
	defer c.s.Exit()
	if epoch != c.s.tail.epoch {
		return Keys{}, fmt.Errorf("the store was opened anew: %w", ErrKeysGone)
	}
	if err := c.s.tail.resume(follower, from); err != nil {
		return Keys{}, err
	}
	return Keys{Epoch: epoch, From: from, Entries: c.s.Index.Entries()}, nil
}

// KeyRegions is how many regions ScanKeys has. The first byte of a key is its region.
const KeyRegions = postings.Regions

// ScanKeys calls fn with the keys of a region, ascending, with some of them several
// times. A key is the first 64 bits of the keyed hash of a multihash. After an error
// some may be missing.
func (c *Store) ScanKeys(region int, fn func(key uint64)) error {
	if region < 0 || region >= KeyRegions {
		return fmt.Errorf("region %d of %d: %w", region, KeyRegions, rows.ErrInvalid)
	}
	return c.ScanKeysFrom(uint64(region)<<56, func(key uint64) bool { fn(key); return true })
}

// ScanKeysFrom calls fn with the keys of a region from one of them on, until fn returns false.
// What ScanKeys says of keys is true of these.
func (c *Store) ScanKeysFrom(from uint64, fn func(key uint64) bool) error {
	if err := c.s.Enter(); err != nil {
		return err
	}
	defer c.s.Exit()
	return c.s.Index.ScanFrom(from, fn)
}

// AwaitFollowers waits until LoadPostings may add keys without outrunning a follower.
func (s *DB) AwaitFollowers() { s.tail.room(s.Disk.failed) }

// FollowKeys returns the keys put since from, and waits up to half a second for some.
// With the next call, whose from is the end of this answer, the follower confirms that
// it has them.
//
// lease is how long from the beginning of the call the follower may go by the keys it
// has then. It is 0 if the follower has not got all keys yet, or did not confirm the
// answer before. No ad becomes durable before all followers with a lease have its keys.
// ErrKeysGone: open them anew.
func (c *Store) FollowKeys(ctx context.Context, epoch, follower string, from uint64) (keys []uint64, lease time.Duration, err error) {
	if epoch != c.s.tail.epoch {
		return nil, 0, fmt.Errorf("the store was opened anew: %w", ErrKeysGone)
	}
	return c.s.tail.follow(ctx, follower, from)
}

// tail is the end of the sequence of all keys ever put: the last ones, as long as there are
// followers. It outlives a recovery of the store in place.
type tail struct {
	epoch string

	mu          sync.Mutex
	first, next uint64 // the keys with first ≤ number < next are kept
	ring        [maxTail / tailChunk]*[tailChunk]uint64
	urgent      uint64 // a sync waits until followers have the keys before this one
	followers   map[string]*follower
	heard       time.Time     // the last request of any follower
	closed      bool          // room waits for no follower any more
	changed     chan struct{} // closed and replaced by wake
}

type follower struct {
	has   uint64    // the follower has all keys before this one
	sent  uint64    // the store has sent all keys before this one
	until time.Time // end of the follower's lease
	heard time.Time
}

// count returns how many followers have a lease.
func (t *tail) count(now time.Time) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.followers {
		if now.Before(f.until) {
			n++
		}
	}
	return n
}

func newTail() *tail {
	return &tail{epoch: rand.Text(), followers: make(map[string]*follower), changed: make(chan struct{})}
}

// wake has follow, await and room look again. The caller holds mu.
func (t *tail) wake() {
	close(t.changed)
	t.changed = make(chan struct{})
}

// key is the place in the ring for the key of a number. The caller holds mu.
func (t *tail) key(number uint64) *uint64 {
	chunk := &t.ring[number%maxTail/tailChunk]
	if *chunk == nil {
		*chunk = new([tailChunk]uint64)
	}
	return &(*chunk)[number%tailChunk]
}

// end is the number of keys so far.
func (t *tail) end() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.next
}

// add takes keys that can be found from now on.
func (t *tail) add(hs []postings.Hash) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.next
	t.next += uint64(len(hs))
	if len(t.followers) == 0 && time.Since(t.heard) > keepTail {
		t.first = t.next
		clear(t.ring[:])
		return
	}
	for i := range hs {
		*t.key(before + uint64(i)) = hs[i].Prefix()
	}
	t.first = t.next - min(t.next-t.first, maxTail)
	if before/soonKeys != t.next/soonKeys {
		t.wake()
	}
}

// open has a follower begin with the next key.
func (t *tail) open(name string) (from uint64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.next, t.join(name, t.next)
}

// resume has a follower begin with a key that is kept.
func (t *tail) resume(name string, from uint64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if from < t.first || from > t.next {
		return t.gone(from)
	}
	return t.join(name, from)
}

func (t *tail) gone(from uint64) error {
	return fmt.Errorf("keys from %d are wanted, there are those from %d to %d: %w", from, t.first, t.next, ErrKeysGone)
}

// join notes a follower. The caller holds mu.
func (t *tail) join(name string, at uint64) error {
	if name == "" || len(name) > maxFollower {
		return fmt.Errorf("a follower's name has 1 to %d bytes: %w", maxFollower, rows.ErrInvalid)
	}
	t.tidy(time.Now())
	f := t.followers[name]
	if f == nil {
		if len(t.followers) == maxFollowers {
			return fmt.Errorf("%d follow the keys already: %w", maxFollowers, rows.ErrFull)
		}
		f = &follower{}
		t.followers[name] = f
	}
	// A lease stays: the follower may still go by it.
	t.heard = time.Now()
	f.has, f.sent, f.heard = at, at, t.heard
	return nil
}

// tidy forgets followers that are gone. The caller holds mu.
func (t *tail) tidy(now time.Time) {
	maps.DeleteFunc(t.followers, func(_ string, f *follower) bool { return now.Sub(f.heard) > forgetFollower*KeysLease })
}

func (t *tail) follow(ctx context.Context, name string, from uint64) ([]uint64, time.Duration, error) {
	end := time.Now().Add(keysWait)
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.followers[name]
	if f == nil || from < t.first || from > t.next || from < f.has {
		return nil, 0, t.gone(from)
	}
	confirmed := from == f.sent
	f.has, f.heard = from, time.Now()
	t.heard = f.heard
	t.tidy(f.heard)
	t.wake()
	for waiting := true; waiting && (from >= t.urgent || from == t.next) && t.next-from < soonKeys; {
		waiting = t.wait(time.Until(end), ctx.Done()) && time.Now().Before(end)
	}
	if err := ctx.Err(); err != nil {
		return nil, 0, err
	}
	if from < t.first || t.followers[name] != f {
		return nil, 0, t.gone(from)
	}
	keys := make([]uint64, min(t.next-from, maxReply))
	for i := range keys {
		keys[i] = *t.key(from + uint64(i))
	}
	f.sent, f.heard = from+uint64(len(keys)), time.Now()
	if !confirmed || f.sent != t.next {
		return keys, 0, nil
	}
	f.until = f.heard.Add(KeysLease)
	return keys, KeysLease, nil
}

// await returns when all followers with a lease have all keys before a number; false if quit was
// closed before. A lease is extended only for a follower that gets all keys there are, and
// only after it confirmed the answer before: so await takes one lease at most.
func (t *tail) await(before uint64, quit <-chan struct{}) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for {
		now := time.Now()
		left := time.Duration(0)
		for _, f := range t.followers {
			if f.has < before {
				left = max(left, f.until.Sub(now))
			}
		}
		if left <= 0 {
			return true
		}
		if before > t.urgent {
			t.urgent = before
			t.wake()
		}
		if !t.wait(left, quit) {
			return false
		}
	}
}

// room waits while a follower lacks half of the ring, so that no key is replaced before the follower has
// it. room gives up on a silent follower, and returns when quit is closed or the store closes.
func (t *tail) room(quit <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for again := true; again && !t.closed; {
		again = false
		t.tidy(time.Now())
		for _, f := range t.followers {
			again = again || t.next-f.has > maxTail/2
		}
		again = again && t.wait(KeysLease, quit)
	}
}

// close ends room.
func (t *tail) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	t.wake()
}

// wait unlocks mu until the next wake, for most at the longest; false if quit is closed.
func (t *tail) wait(most time.Duration, quit <-chan struct{}) bool {
	changed := t.changed
	t.mu.Unlock()
	defer t.mu.Lock()
	select {
	case <-changed:
	case <-time.After(most):
	case <-quit:
		return false
	}
	return true
}
