package membership

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Assigners names the machines that run an assigner. Either may be empty.
type Assigners struct {
	Primary peer.ID `json:",omitempty"`
	Standby peer.ID `json:",omitempty"`
}

// isDedicated reports whether the machine runs signpost assigner, as opposed to signpost serve.
func (m Machine) isDedicated() bool { return m.Assigner && !m.Indexer }

// claim returns the assigners that the pool should have, in the view of one machine. A machine claims roles only for itself. It
// takes one that is vacant or whose machine is lost. A dedicated machine also takes the role of one that is not dedicated.
//
// The standby succeeds a lost primary, because it is already managing the pool.
func (d *Directory) claim(self Machine, isLost func(peer.ID) bool) Assigners {
	current := d.Assigners
	holder := func(id peer.ID) (Machine, bool) {
		m, listed := d.Machine(id)
		return m, listed && (id == self.ID || !isLost(id))
	}
	primary, hasPrimary := holder(current.Primary)
	standby, hasStandby := holder(current.Standby)
	switch {
	case !self.Assigner || current.Primary == self.ID:
		return current
	case !hasPrimary && hasStandby && current.Standby != self.ID:
		return current
	case !hasPrimary:
		return Assigners{Primary: self.ID}
	case self.isDedicated() && !primary.isDedicated():
		return Assigners{Primary: self.ID, Standby: primary.ID}
	case !hasStandby || self.isDedicated() && !standby.isDedicated():
		return Assigners{Primary: primary.ID, Standby: self.ID}
	}
	return current
}

// maxRank limits how long machines that are down can delay a claim.
const maxRank = 8

// rank returns the number of machines that get the chance to claim a role before the given one does. Concurrent claims are safe,
// because only one survives the merge, but the others would start an assigner in vain.
func (d *Directory) rank(self peer.ID) int {
	candidates := slices.DeleteFunc(slices.Clone(d.Machines), func(m Machine) bool {
		return !m.Assigner || m.ID == d.Assigners.Primary || m.ID == d.Assigners.Standby
	})
	return min(max(slices.IndexFunc(candidates, func(m Machine) bool { return m.ID == self }), 0), maxRank)
}
