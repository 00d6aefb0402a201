package store

import (
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Publishers returns all publishers that the store knows, in unspecified order.
func (s *Store) Publishers() []peer.ID { return s.chains.Publishers() }

// PublisherAddrs returns the addresses at which a publisher was last reached, or nil if they are unknown. The
// caller must not modify the slice.
func (s *Store) PublisherAddrs(publisher peer.ID) []string {
	return s.chains.PublisherAddrs(publisher)
}

// SetPublisherAddrs stores the addresses at which a publisher can be reached.
func (s *Store) SetPublisherAddrs(publisher peer.ID, addrs []string) error {
	return s.chains.SetPublisherAddrs(publisher, addrs)
}

// PublisherError returns the last error that SetError stored for a publisher.
func (s *Store) PublisherError(publisher peer.ID) (text string, at time.Time) {
	return s.chains.PublisherError(publisher)
}

// SetError stores a publisher's last error, which is reported with each of the publisher's providers. An empty text
// clears it.
func (s *Store) SetError(publisher peer.ID, text string, at time.Time) error {
	return s.chains.SetError(publisher, text, at)
}

// PublisherStates returns the stored polling state of each publisher.
func (s *Store) PublisherStates() (map[peer.ID]PublisherState, error) {
	return s.chains.PublisherStates()
}

// UpdatePublisherState passes a publisher's polling state to updateFn, and then stores and returns the modified state.
// If no state is stored yet, updateFn receives the zero state. Updates are serialized, and become durable with the next
// sync.
func (s *Store) UpdatePublisherState(publisher peer.ID, updateFn func(*PublisherState)) (PublisherState, error) {
	return s.chains.UpdatePublisherState(publisher, updateFn)
}

// RetirePublisher removes an unresponsive publisher. It first passes the publisher's current state to confirmFn, which
// must return true to confirm the removal. RetirePublisher reports whether the removal took place. The removal is one
// transaction, which is durable when RetirePublisher returns nil. The transaction:
//
//   - removes each of the given providers as RemoveProvider does, if isGone returns true for all of that
//     provider's publishers;
//   - ends the store's role, resets the publisher's progress and deletes its announced head, as Release does;
//   - clears the publisher's addresses and sets its phase to PhaseRemoved;
//   - requests reprocessing of the publishers that depend on this publisher's content (see LeansOn).
func (s *Store) RetirePublisher(
	publisher peer.ID, providers []peer.ID, isGone func(peer.ID) bool, at time.Time, confirmFn func(PublisherState) bool,
) (st PublisherState, done bool, err error) {
	return s.roles.RetirePublisher(publisher, providers, isGone, at, confirmFn)
}

// SetAnnounced stores an announced head, replacing the publisher's previous one. The change is durable once
// Durable reaches the returned Seq. SetAnnounced returns ErrFull if the publisher is unknown and heads are
// already stored for MaxAnnounced unknown publishers.
func (s *Store) SetAnnounced(a Announced) (Seq, error) { return s.chains.SetAnnounced(a) }

// Announced returns all stored announced heads, ordered by publisher.
func (s *Store) Announced() ([]Announced, error) { return s.chains.Announced() }

// DropAnnounced deletes a publisher's announced head if that head equals the given CID. If the CID is undefined,
// DropAnnounced deletes the announced head unconditionally.
func (s *Store) DropAnnounced(publisher peer.ID, head cid.Cid) error {
	return s.chains.DropAnnounced(publisher, head)
}

// Policy returns the policy that SetPolicy last stored, or nil if there is none.
func (s *Store) Policy() ([]byte, error) { return s.roles.Policy() }

// SetPolicy stores the caller's policy, which specifies the publishers that may publish for each provider. The policy
// must be JSON of at most MaxPolicyBytes. It is durable when SetPolicy returns nil.
func (s *Store) SetPolicy(policy []byte) error { return s.roles.SetPolicy(policy) }
