package state

import (
	"iter"
	"maps"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// View gives read access to the committed in-memory state, which does not change while the View is valid. A View is
// valid only within the call to State.View or the transaction that provided it. The Publisher values that it returns
// are immutable, and may be kept.
type View struct{ s *State }

// View calls fn with a view of the committed state. Commits wait for fn, so fn must be quick. fn must not call other
// methods of s that acquire a lock.
func (s *State) View(fn func(View)) {
	s.ReadView(func() { fn(View{s}) })
}

// Committed returns a view of the state without the transaction's own changes.
func (t *Tx) Committed() View { return View{t.State} }

// Publisher returns the state of a publisher, which is empty if the publisher is unknown.
func (v View) Publisher(id peer.ID) *Publisher { return v.s.publisher(id) }

// Publishers iterates over all publishers, in unspecified order.
func (v View) Publishers() iter.Seq2[peer.ID, *Publisher] { return maps.All(v.s.publishers) }

// NumPublishers returns the number of publishers that Publishers yields.
func (v View) NumPublishers() int { return len(v.s.publishers) }

// Unfinished iterates over the publishers that have pending advertisements, in unspecified order.
func (v View) Unfinished() iter.Seq2[peer.ID, *Publisher] { return maps.All(v.s.unfinished) }

// NumKnown returns the number of publishers for which Publisher.Known is true.
func (v View) NumKnown() int { return v.s.known }

// Frozen reports whether a freeze is committed. Unlike State.Frozen, it does not imply that the freeze is durable.
func (v View) Frozen() bool { return v.s.freezeCommitted }

// LastFreeze returns the time and reason of the latest freeze. They are meaningful while State.Frozen is true.
func (v View) LastFreeze() (at time.Time, reason string) { return v.s.freezeTime, v.s.freezeReason }

// Known returns the committed state of a publisher, which is empty if the publisher is unknown. The caller must not
// modify the result.
func (s *State) Known(id peer.ID) (p *Publisher) {
	s.ReadView(func() { p = s.publisher(id) })
	return p
}

// Takes reports whether the store accepts content from a publisher.
//
// The answer may depend on an unfreeze or role change that is committed but not durable yet. This is safe, because any
// content that is accepted as a result comes later in the log. A crash that loses the change also loses the content.
func (s *State) Takes(publisher peer.ID) (takes bool) {
	s.ReadView(func() { takes = !s.freezeCommitted && s.publisher(publisher).Assignment.Role != rows.RoleHolder })
	return takes
}
