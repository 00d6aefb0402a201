// Package conflict finds the publishers whose replicas differ in a way that the pool cannot repair, and chooses a replica that an
// operator can discard.
//
// Replicas normally become equal by fetching from the publisher, or by merging. While a publisher is dead or broken, a merge can be
// impossible for many reasons, such as a fork of which each replica has seen one branch. This package does not tell them apart. A
// conflict is any difference that has stayed the same for a while, although all indexers that keep the publisher respond.
//
// All conflicts have the same remedy: one indexer deletes its replica, and the pool copies what remains. That gives up the additions and
// removals that only this replica has, so the pool never does it without an operator.
package conflict

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// replica is one member's role for a publisher.
type replica struct {
	*admin.PublisherRole
	member *pool.Seen
}

// replicasOf returns the replicas of a publisher. It omits those of indexers that have left the pool.
func replicasOf(members []pool.Seen, publisher peer.ID) (replicas []replica) {
	for i := range members {
		if m := &members[i]; m.Facts != nil && !m.LostDisk && m.Facts.Role(publisher) != nil {
			replicas = append(replicas, replica{m.Facts.Role(publisher), m})
		}
	}
	return replicas
}

// progress is the part of a role that ingest and repairs change.
type progress struct {
	role          admin.Role
	mark          string
	above         uint64
	pending, gaps int
	unsure        bool
}

func (r replica) progress() progress {
	return progress{role: r.Role, mark: r.Mark, above: r.Above, pending: r.Pending, gaps: r.Gaps, unsure: r.Unsure}
}

// equals reports whether two replicas are known to have got equally far. Equal reports do not show that if their counts are only upper
// bounds.
func (r replica) equals(other replica) bool {
	isUncounted := r.Unsure && r.Above > 0
	return r.progress() == other.progress() && !isUncounted
}

func (r replica) isOwner() bool    { return r.Role == admin.RoleOwner }
func (r replica) isDraining() bool { return r.member.State == pool.StateDraining }

// read returns the number of advertisements that the indexer has read. It has applied the removals among them.
func (r replica) read() uint64 { return r.Height + r.Above + uint64(max(r.Pending, 0)) }

// processed returns the number of advertisements that the indexer is known to have finished.
func (r replica) processed() uint64 {
	if r.Unsure {
		return r.Height // Above includes the advertisements that it has skipped while it was frozen
	}
	return r.Height + r.Above
}

// failsToFetch reports whether the indexer has found the publisher dead or broken.
func failsToFetch(r *admin.PublisherRole) bool { return r.LastError != "" || r.Obstacles.Unreachable }

// hasOtherRemedy reports whether the replica can differ for a reason that an operator can end without giving anything up.
func (r replica) hasOtherRemedy() bool {
	m := r.member
	return m.Missing || m.Facts.Plain || r.isOwner() && (m.Facts.Frozen || r.isDraining()) ||
		r.Obstacles.Denied || pool.HidesContent(r.PublisherRole)
}

// differing returns the replicas that are involved in a difference. It returns nil if there is none, or if a discard is not its remedy.
func differing(replicas []replica, wanted int) []replica {
	owners := slices.DeleteFunc(slices.Clone(replicas), func(r replica) bool { return !r.isOwner() })
	unavailable := slices.ContainsFunc(replicas, func(r replica) bool { return failsToFetch(r.PublisherRole) })
	if !unavailable || len(replicas) < 2 || len(owners) == 0 || slices.ContainsFunc(replicas, replica.hasOtherRemedy) {
		return nil
	}
	differs := func(r replica) bool { return !r.equals(owners[0]) }
	if slices.ContainsFunc(owners[1:], differs) {
		return slices.Clone(replicas) // a new owner continues from a holder, if there is one, instead of copying the owner that is ahead
	}
	var holders []replica
	for _, r := range replicas {
		blocksDrain := r.isDraining() && len(owners) >= wanted
		missesRemovals := r.hasReadLessThan(owners[0]) && !r.awaitsRoomToRead(owners[0])
		if !r.isOwner() && (blocksDrain || missesRemovals || r.hasOnlyReplicaBeyondRanges(replicas)) {
			holders = append(holders, r)
		}
	}
	if len(holders) == 0 {
		return nil
	}
	return append(owners, holders...)
}

// hasReadLessThan reports whether an owner has read advertisements that the holder r has not. The owner's count alone does not show that.
// It is too high if the owner's checkpoint is stuck on an abandoned branch, because it then includes the advertisements of both branches.
func (r replica) hasReadLessThan(owner replica) bool {
	isAtOwnersNewestAd := r.Mark == owner.BeyondGap && owner.AboveHeight == owner.read()
	return r.read() < owner.read() && !isAtOwnersNewestAd
}

// awaitsRoomToRead reports whether a holder has stopped reading the chain because it is full, and not because the publisher has failed.
// It continues once it has room, so it need not be discarded.
func (r replica) awaitsRoomToRead(owner replica) bool {
	isPaused := r.member.Facts.Frozen && r.Obstacles.Walking && r.Gaps == 0
	return isPaused && owner.Obstacles.Responds
}

// hasOnlyReplicaBeyondRanges reports whether a holder has applied advertisements out of order, and the others cannot replace it.
func (r replica) hasOnlyReplicaBeyondRanges(replicas []replica) bool {
	if r.Above == 0 && r.Top == 0 {
		return false
	}
	var others []holdings.Replica
	for _, other := range replicas {
		if other != r {
			others = append(others, other.member.Replica(other.PublisherRole))
		}
	}
	return !holdings.Compare(others, r.member.Replica(r.PublisherRole), holdings.ConfirmedContent, 1).Enough()
}

// choose returns the replica to discard, or false if there is no conflict that a discard can end. lastDiscard is when an operator last
// discarded a replica of the publisher, or zero.
//
// It chooses the replica that has processed the fewest advertisements. A replica that was rebuilt after the last discard already has all
// that can be copied, so the difference then ends only if the one that is ahead is discarded.
func choose(replicas []replica, wanted int, lastDiscard time.Time) (replica, bool) {
	candidates := slices.DeleteFunc(differing(replicas, wanted), func(r replica) bool {
		isRebuiltTwin := func(other replica) bool {
			return !lastDiscard.IsZero() && other.isOwner() && other.Since.After(lastDiscard) && other.equals(r)
		}
		return slices.ContainsFunc(replicas, isRebuiltTwin) || r.checkDiscard(replicas) != nil
	})
	if len(candidates) == 0 {
		return replica{}, false
	}
	return slices.MinFunc(candidates, func(a, b replica) int {
		return cmp.Or(
			cmp.Compare(a.processed(), b.processed()),
			cmp.Compare(a.read(), b.read()),
			cmp.Compare(a.Role, b.Role), // a holder first, because the pool may not need to replace it
			cmp.Compare(a.member.ID(), b.member.ID()),
		)
	}), true
}

// CheckDiscard returns an error if an indexer does not keep the publisher, or if discarding its replica would give up more than a
// difference in the newest advertisements.
func CheckDiscard(members []pool.Seen, publisher, indexer peer.ID) error {
	replicas := replicasOf(members, publisher)
	i := slices.IndexFunc(replicas, func(r replica) bool { return r.member.ID() == indexer })
	if i < 0 {
		return fmt.Errorf("%w: indexer %s does not have publisher %s", admin.ErrNotFound, indexer, publisher)
	}
	if err := replicas[i].checkDiscard(replicas); err != nil {
		return fmt.Errorf("%w: indexer %s must keep its replica of %s: %w", admin.ErrRefused, indexer, publisher, err)
	}
	return nil
}

func (r replica) checkDiscard(replicas []replica) error {
	if r.member.Facts.Plain {
		return errors.New("it does not run Signpost")
	}
	var parts []holdings.Part
	var offChain []string
	for _, other := range replicas {
		m := other.member
		sound := !m.Missing && !m.Facts.Plain && !m.Facts.Node.Damaged && m.Facts.Node.LostShare == 0
		if other != r && sound && !other.isDraining() && (other.Mark != "" || other.Above > 0) {
			parts = append(parts, holdings.Part{
				Ranges: other.Ranges, Spans: other.Spans, Borrowed: other.Borrowed, LacksContent: len(other.LeansOn) > 0,
				Layout: other.Layout,
			})
			offChain = append(offChain, other.OffChainParts...)
		}
	}
	own := holdings.Part{Ranges: r.Ranges, Spans: r.Spans, Layout: r.Layout}
	if holdings.Copies(append(parts, own.OrderOnly()), admin.Range{}, 0, 1) == 0 {
		return errors.New("the other indexers that work, and are not draining, have no replica from the start of the chain")
	}
	if r.OffChain && !holdings.OffChainCovered(r.OffChainParts, offChain) {
		return errors.New("it has an import or an abandoned branch of the chain that no other indexer has copied yet")
	}
	return nil
}

// maxDescribed limits the number of replicas that Describe lists.
const maxDescribed = 5

// Describe says how far each replica of a publisher has got.
func Describe(members []pool.Seen, publisher peer.ID) string {
	var clauses []string
	for _, r := range replicasOf(members, publisher) {
		clause := fmt.Sprintf("%s %s has processed %s", r.Role, r.member.Host(), text.Count(int(r.processed()), "advertisement"))
		if r.Mark != "" {
			clause += " (checkpoint " + text.Short(r.Mark) + ")"
		}
		clauses = append(clauses, clause)
	}
	return text.Some(clauses, maxDescribed, ", ")
}
