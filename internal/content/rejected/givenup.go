package rejected

import (
	"crypto/subtle"
	"encoding/hex"

	"github.com/libp2p/go-libp2p/core/peer"
)

// This file tracks which advertisements a store has given up, so that the members of a pool can compare them. They are
// identified by their ledger keys, which are the same in all stores that share an index secret.

// Unknown is the digest of a set of advertisements that is not available.
const Unknown = "unknown"

// MaxGivenUp limits the keys that a Tally keeps in memory, at about 60 bytes each.
const MaxGivenUp = 1 << 20

// givenUpSet is the set of a publisher's advertisements for which WasGivenUp is true.
type givenUpSet struct {
	sum        [16]byte       // the XOR of all keys
	keys       map[string]int // a count is negative if a removal was counted before its addition
	overflowed bool           // keys is incomplete
}

// AddKey is like Add, but updates the set of advertisements that were given up. It ignores other reasons.
func (t *Tally) AddKey(publisher peer.ID, epoch uint64, key []byte, reason string, delta int) {
	if !WasGivenUp(reason) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.chainAt(publisher, epoch)
	if epoch < c.epoch {
		return
	}
	set := &c.givenUp
	subtle.XORBytes(set.sum[:], set.sum[:], key)
	count, known := set.keys[string(key)]
	switch {
	case count+delta == 0:
		delete(set.keys, string(key))
		t.givenUp--
	case known:
		set.keys[string(key)] = count + delta
	case t.givenUp == MaxGivenUp:
		set.overflowed = true
	default:
		if set.keys == nil {
			set.keys = make(map[string]int)
		}
		set.keys[string(key)] = delta
		t.givenUp++
	}
}

// Digest identifies the set of a publisher's advertisements that were given up. It is empty if there are none, and Unknown until
// the Tally is complete.
func (t *Tally) Digest(publisher peer.ID) string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.digest(publisher)
}

func (t *Tally) digest(publisher peer.ID) string {
	c := t.chains[publisher]
	switch {
	case !t.complete:
		return Unknown
	case c == nil || c.givenUp.sum == [16]byte{}:
		return ""
	}
	return hex.EncodeToString(c.givenUp.sum[:])
}

// GivenUp returns the keys of a publisher's advertisements that were given up, and their Digest. The digest is Unknown if there may
// be more.
func (t *Tally) GivenUp(publisher peer.ID) (keys [][]byte, digest string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	digest = t.digest(publisher)
	if c := t.chains[publisher]; c != nil {
		for key := range c.givenUp.keys {
			keys = append(keys, []byte(key))
		}
		if c.givenUp.overflowed {
			digest = Unknown
		}
	}
	return keys, digest
}
