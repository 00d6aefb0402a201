// Package poolstate replicates a small key-value document between the assigners of a pool. This document, the pool
// state, holds the operator settings (intents). Every indexer stores a copy, and assigners exchange changes only
// through the indexers:
//
//	primary ◀──▶ indexers ◀──▶ standby
//
// The document is a last-writer-wins map. It gives these guarantees without consensus:
//
//  1. Merging is commutative and idempotent, so copies converge in whatever order they are exchanged.
//  2. Concurrent changes to different keys are all kept.
//  3. A change wins over every version of the key that its writer had seen, whatever the clocks say. Wall clocks
//     only decide between concurrent changes to the same key.
//  4. A deleted key stays deleted, unless a copy has missed more than MaxTombstones later deletions.
//
// Indexers interpret only the entries of package poolpolicy.
package poolstate

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const (
	// MaxBytes is the maximum size of a Set in JSON.
	MaxBytes = 32 << 20
	// MaxTombstones is the number of deletions that a Set remembers.
	MaxTombstones = 10_000
	// maxStamp is the upper bound of Entry.Stamp. It is low enough that incrementing a valid stamp cannot overflow.
	maxStamp = 1 << 62
)

// PoolPrefix is the prefix of the keys that identify the pool to which a Set belongs. A Set has several such keys if
// two assigners have independently chosen an identity for the pool.
const PoolPrefix = "pool "

// Entry is a version of the value of one key.
type Entry struct {
	// Stamp orders the versions of a key.
	Stamp uint64
	// Value is empty if the key was deleted. Such an entry is a tombstone.
	Value string `json:",omitempty"`
	// Proof is set if the value refers to a secret, such as a token file. It is an HMAC that shows that the writer knew
	// the secret.
	Proof string `json:",omitempty"`
}

func (e Entry) compare(other Entry) int {
	return cmp.Or(cmp.Compare(e.Stamp, other.Stamp), cmp.Compare(e.Value, other.Value), cmp.Compare(e.Proof, other.Proof))
}

// Set holds all or some of the entries of the pool state, by key. A Set must not be modified after it has been shared.
type Set map[string]Entry

// Newer returns the entries of s that are missing from the other Set, or are newer than the versions in that Set.
func (s Set) Newer(other Set) Set {
	newer := make(Set)
	for key, e := range s {
		if e.compare(other[key]) > 0 {
			newer[key] = e
		}
	}
	return newer
}

// Merge returns a Set with the newest version of each key in either Set. If the result has more than MaxTombstones
// deleted keys, the oldest deletions are dropped.
func (s Set) Merge(other Set) Set {
	merged := make(Set, len(s))
	maps.Copy(merged, s)
	maps.Copy(merged, other.Newer(s))
	var deleted []string
	for key, e := range merged {
		if e.Value == "" {
			deleted = append(deleted, key)
		}
	}
	if excess := len(deleted) - MaxTombstones; excess > 0 {
		slices.SortFunc(deleted, func(a, b string) int {
			return cmp.Or(cmp.Compare(merged[a].Stamp, merged[b].Stamp), cmp.Compare(a, b))
		})
		for _, key := range deleted[:excess] {
			delete(merged, key)
		}
	}
	return merged
}

// Values returns the values of all keys with the given prefix, except deleted keys.
func (s Set) Values(prefix string) map[string]string {
	values := make(map[string]string)
	for key, e := range s {
		if e.Value != "" && strings.HasPrefix(key, prefix) {
			values[key] = e.Value
		}
	}
	return values
}

// Foreign reports whether the two Sets belong to different pools. A Set without a pool identity matches any pool.
func (s Set) Foreign(other Set) bool {
	ids := s.Values(PoolPrefix)
	for key := range ids {
		if other[key].Value != "" {
			return false
		}
	}
	return len(ids) > 0 && len(other.Values(PoolPrefix)) > 0
}

// Digest returns a hash that is equal for equal Sets.
func (s Set) Digest() string {
	h := sha256.New()
	for _, key := range slices.Sorted(maps.Keys(s)) {
		e := s[key]
		fmt.Fprintf(h, "%d %d %d %d %s%s%s", e.Stamp, len(key), len(e.Value), len(e.Proof), key, e.Value, e.Proof)
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// Validate returns an error if an entry's stamp is 0, or is so large that no later version could replace the entry.
func (s Set) Validate() error {
	for key, e := range s {
		if e.Stamp == 0 || e.Stamp >= maxStamp {
			return fmt.Errorf("entry %.100q has the invalid version number %d", key, e.Stamp)
		}
	}
	return nil
}
