package placement

import (
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// Approval says what a member is to do with the things that it has withdrawn.
type Approval struct {
	Drop, Keep       []segment.ID
	DropLog, KeepLog bool
}

// Approve is the second step of a drop (rule 6). It lets a member delete what the responding others promise to keep in enough zones.
//
// The reports of the others must have been requested after the withdrawals in own were durable. Of two members that each count on the
// other, at least one then sees the other's withdrawal, so no order of requests can delete the last replicas.
func (p *Pool) Approve(member, publisher peer.ID, own segment.Report) Approval {
	return p.ApproveWith(p.Quorum(publisher), member, publisher, own)
}

// ApproveWith is like Approve, for a member that has got the quorum from an assigner.
func (p *Pool) ApproveWith(q Quorum, member, publisher peer.ID, own segment.Report) (approval Approval) {
	for _, id := range slices.SortedFunc(maps.Keys(own.Segments), segment.ID.Compare) {
		switch holding := own.Segments[id]; {
		case !holding.IsLeaving:
		case p.mayDrop(q, member, publisher, segment.Name{Segment: id, N: holding.Needs}):
			approval.Drop = append(approval.Drop, id)
		default:
			approval.Keep = append(approval.Keep, id)
		}
	}
	if own.Role == segment.LeavingOwner {
		approval.DropLog = p.mayDropLog(q, member, publisher, own)
		approval.KeepLog = !approval.DropLog
	}
	return approval
}

// mayDrop reports whether the other members promise all replicas of the items up to a name.
func (p *Pool) mayDrop(q Quorum, member, publisher peer.ID, last segment.Name) bool {
	return last.N == 0 || q.isMetBy(p.matching(func(m *Member) bool {
		return m.ID != member && !m.IsDown && !m.IsDamaged && m.Reports[publisher].Promises(last)
	}))
}

// mayDropLog reports whether the other members promise all replicas of a member's log.
func (p *Pool) mayDropLog(q Quorum, member, publisher peer.ID, own segment.Report) bool {
	return q.isMetBy(p.matching(func(m *Member) bool {
		return m.ID != member && !m.IsDown && m.Reports[publisher].PromisesLog(own)
	}))
}
