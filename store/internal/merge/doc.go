// Package merge implements [Store]. It gives a store (the target) what another store (the source) has of a publisher's
// chain, without the publisher and without any of its blocks.
//
//	target   ✓ ✓ ✓ ? ? ? ? ? · ✓            ✓ processed   · pending   ? not read
//	source   ✓ ✓ ✓ ✓ ✓ ✓ ? ? ✓ · ✓ ✓
//	result   ✓ ✓ ✓ ✓ ✓ ✓ ? ? ✓ ✓ ✓ ✓
//	             ▲     ▲ └─ tail ──┘
//	         floor     checkpoint
//
// The code uses three names for checkpoints:
//
//   - A store's "mark" is its own current checkpoint.
//   - The "floor" is the target's checkpoint before the merge.
//   - plan.checkpoint is the checkpoint that the source offers, and to which the target can move.
//
// A store remembers less about the ads up to its checkpoint than about those beyond it, so the two parts are merged differently.
//
// Beyond its checkpoint, a store has the CID of each advertisement (ad) and remembers each removal. The ads of this tail are therefore
// merged one by one, at positions that fit between those of the target's own ads (place.go, room.go). Two stores that have each merged
// from the other are equal.
//
// Up to its checkpoint, a store has forgotten the removals. If the source's checkpoint is ahead, the target therefore catches up in one
// step. It loads the source's newer content at the position of the offered checkpoint, deletes what the source no longer has, and moves
// its own checkpoint to the offered one.
//
// A catch-up loads no postings if the target has already applied the same ads as the source. That happens if the source is ahead only
// because it has skipped a gap. Similarly, if a target with borrowed ranges lacks only the entries of some ads, it loads only the postings
// of those ads.
//
// A target that has no room for the content does not catch up. It records the ads of the source's tail as borrowed ranges, without their
// content. The pool then copies the missing ranges to other indexers.
//
// A merge has these steps:
//
//  1. The source describes its chain (describe.go), and the target plans the merge (plan.go).
//  2. The source exports records (export.go), and the target loads them (load.go) and their postings.
//  3. The target deletes removed content (prune.go), and records its progress (commit.go).
//
// The steps scan the ledger and the records once in each store. The keys of those rows do not include the publisher, so the cost of a
// merge is proportional to the size of the stores, however small the difference is. All chains of a merge share those scans.
//
// A holder's content beyond its ranges is not merged. It is only compared (extra.go).
//
// # Guarantees
//
//  1. Content is deleted only if the source has applied every ad that added it, and no longer has it. If the source never had
//     some content, it cannot tell whether that was removed. The target then keeps the content. If it is frozen or a holder, it also
//     requests the removals from the publisher; see requestMissedRemovals.
//  2. No removed content returns. Content from the tail is checked against the removals that the target remembers, and older
//     content comes only from a source that has applied all removals that concern that content (see mayInherit).
//  3. An ad's outcome is recorded only after its postings are durable, and new content is loaded before old content is deleted.
//  4. A merge can be abandoned at any point. An ad that the target has not read gets a lower position than a walk would give it,
//     so everything that is later fetched from the publisher takes precedence.
//  5. If each store has ads that the other has not read, and their order is unknown, those ads are not merged. That is the case
//     if each store has seen a different branch of a fork.
package merge

import (
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store gives a store what another store with the same index secret has of a chain. Package store/internal/merge describes the
// steps. All positions in these types are those of the source. The types are sent with gob, so field names must not change.
type Store struct{ s *state.State }

// On returns the Merger of a store.
func On(s *state.State) Store { return Store{s} }
