package placement

import (
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Duty is what an owner does about a publisher's chain. The owners decide that among themselves, so it needs no assigner. If they disagree,
// several of them read, which only wastes work.
type Duty uint8

const (
	// Follow means that the owner only applies the entries of the others.
	Follow Duty = iota
	// Help means that the reader is stuck, so the owner tries the same work. It leaves new advertisements to the reader.
	Help
	// Read means that the owner is the reader.
	Read
)

// Standing is what an owner tells the other owners of a publisher.
type Standing struct {
	// IsReady is true if the owner has caught up with the other logs, promises to keep its own, and may contact the publisher.
	IsReady bool
	HasRoom bool
	// IsUnreachable is true if the owner's last attempt to fetch the publisher's head has failed.
	IsUnreachable bool
	// HasDamagedRows is true if the owner may be unable to pass on the entries that it writes.
	HasDamagedRows bool
	// IsStuck is true if all of the owner's work on the chain waits for a retry.
	IsStuck bool
	Duty    Duty
}

// Candidate is an owner and its standing.
type Candidate struct {
	ID peer.ID
	Standing
}

// Elect returns the duty of an owner. others are the other owners to which it is connected.
//
// A reader stays the reader while it is as able as any other. A hash decides between equals, which spreads the chains over the members.
func Elect(publisher peer.ID, self Candidate, others []Candidate) Duty {
	if !self.IsReady {
		return Follow
	}
	duty := Read
	for _, other := range others {
		if !other.IsReady || compareCandidates(publisher, self, other) > 0 {
			continue
		}
		if !other.IsStuck || self.HasDamagedRows {
			return Follow
		}
		duty = Help
	}
	return duty
}

// compareCandidates returns a positive number if a is the better reader.
func compareCandidates(publisher peer.ID, a, b Candidate) int {
	order := cmp.Or(
		count(a.HasRoom)-count(b.HasRoom),
		count(b.IsUnreachable)-count(a.IsUnreachable),
		count(b.HasDamagedRows)-count(a.HasDamagedRows),
		count(a.Duty == Read)-count(b.Duty == Read))
	if order != 0 {
		return order
	}
	lotA, lotB := sha256.Sum256([]byte(publisher+a.ID)), sha256.Sum256([]byte(publisher+b.ID))
	return slices.Compare(lotA[:], lotB[:])
}
