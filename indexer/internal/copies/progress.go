package copies

import (
	"encoding/binary"
	"math"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

// stalledAfter is how long a copy may make no progress before Progress.Now stops estimating the remaining time.
const stalledAfter = 10 * time.Second

// Progress tracks the progress of a copy. It is safe for concurrent use.
type Progress struct {
	mu    sync.Mutex // guards the fields below
	now   admin.Copy
	began float64 // fraction done at the first update; -1 until that update
	// passStart and passEnd are the fractions of the whole copy that are complete at the start and at the end of the current pass.
	passStart, passEnd float64

	beganAt    time.Time // the time of the first update
	advancedAt time.Time // the time of the last update that increased the fraction done
}

// NewProgress returns a Progress for a copy that is starting or resuming.
func NewProgress(from, to peer.ID, publishers int) *Progress {
	return &Progress{began: -1, passEnd: 1, now: admin.Copy{From: from, To: to, Publishers: publishers, Since: time.Now().UTC()}}
}

// setPass records that the current pass covers the record IDs [first, until). The argument end is an upper bound of all of the source's
// record IDs, or 0 if that is unknown.
func (p *Progress) setPass(first, until, end uint64) {
	if end == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.passStart, p.passEnd = float64(min(first, end))/float64(end), float64(min(until, end))/float64(end)
}

// add records that some multihashes were transferred. nextHash is the hash at which the transfer continues, or the zero
// hash at the end. Hashes are uniformly distributed and sent in order, so nextHash also gives the fraction done.
func (p *Progress) add(multihashes int, nextHash store.Hash) {
	done := float64(binary.BigEndian.Uint64(nextHash[:8])) / math.MaxUint64
	if nextHash == (store.Hash{}) {
		done = 1
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	done = p.passStart + done*(p.passEnd-p.passStart)
	if p.began < 0 {
		p.began, p.beganAt = done, time.Now()
	}
	if done > p.now.Done {
		p.advancedAt = time.Now()
	}
	p.now.Multihashes, p.now.Done = p.now.Multihashes+uint64(multihashes), done
}

// Now returns the current progress in the format of the admin API. It estimates the remaining time only while postings are being
// transferred.
func (p *Progress) Now() admin.Copy {
	p.mu.Lock()
	defer p.mu.Unlock()
	c, took := p.now, time.Since(p.now.Since).Seconds()
	c.MultihashesPerSecond = float64(c.Multihashes) / took
	if p.began >= 0 && c.Done > p.began && time.Since(p.advancedAt) < stalledAfter {
		c.SecondsLeft = time.Since(p.beganAt).Seconds() * (1 - c.Done) / (c.Done - p.began)
	}
	return c
}
