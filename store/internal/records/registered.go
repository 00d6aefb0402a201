package records

import (
	"cmp"
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// ErrOldSequence means that a sequence number is not greater than the previous one.
var ErrOldSequence = errors.New("sequence less than or equal to last seen")

// ErrTooMany means that the MaxRegistered limit has been reached.
var ErrTooMany = errors.New("too many registered providers")

// MaxRegistered is the maximum number of providers that are in the registry only because they called Register.
// The limit is necessary because anyone can generate provider keys for free.
const MaxRegistered = 10_000

// Register sets a provider's retrieval addresses from a signed request with the sequence number seq, adding the
// provider to the registry if necessary. If a later ad contains addresses, they replace the registered addresses. The
// change is durable when Register returns nil.
//
// Register returns ErrOldSequence unless seq is greater than that of the provider's previous request. When
// MaxRegistered is reached, Register evicts expired providers, or returns ErrTooMany if there are none. A provider is
// expired if it is known only through Register, and its last sequence number is below expiryCutoff.
func (c *Store) Register(provider peer.ID, addrs []string, seq, expired uint64) error {
	if err := errors.Join(rows.CheckPeer("provider", provider), rows.CheckAddrs(addrs)); err != nil {
		return err
	}
	return c.s.ChangeNow("register "+provider.String(), func(t *state.Tx) error { return registerAddrs(t, provider, addrs, seq, expired) })
}

func registerAddrs(t *state.Tx, p peer.ID, addrs []string, seq, expired uint64) error {
	reg, again, err := engine.Get[rows.Registered](t.Batch, p)
	if err != nil {
		return err
	}
	if again && seq <= reg.Seq {
		return ErrOldSequence
	}
	w, known, err := engine.Get[rows.Provider](t.Batch, p)
	if err != nil {
		return err
	}
	if !known && !reg.Bare {
		if err := makeRoomForRegistration(t, expired); err != nil {
			return err
		}
	}
	reg = rows.Registered{Seq: seq, Bare: !known || (reg.Bare && w.Last.Publisher == "")}
	w.Addrs = addrs
	return errors.Join(t.Put(p, &w), t.Put(p, &reg))
}

// makeRoomForRegistration ensures that one more provider fits within MaxRegistered. If necessary, it evicts the
// providers whose registration has expired.
func makeRoomForRegistration(t *state.Tx, expired uint64) error {
	n := 0
	var old []peer.ID
	err := engine.Each(t.Batch, func(p peer.ID, w rows.Registered) error {
		if w.Bare {
			n++
		}
		if w.Bare && w.Seq < expired {
			old = append(old, p)
		}
		return nil
	})
	if err != nil || n < cmp.Or(t.State.Config.MaxRegistered, MaxRegistered) {
		return err
	}
	if len(old) == 0 {
		return ErrTooMany
	}
	for _, p := range old {
		if err := forgetRegistered(t, p); err != nil {
			return err
		}
	}
	return nil
}

// forgetRegistered deletes a registration. It also deletes the provider's entry, unless an ad has updated that entry.
func forgetRegistered(t *state.Tx, p peer.ID) error {
	w, ok, err := engine.Get[rows.Provider](t.Batch, p)
	if err == nil && ok && w.Last.Publisher == "" {
		err = t.Delete(rows.Key(&w, p))
	}
	return errors.Join(err, t.Delete(rows.PeerKey(rows.PrefixRegistered, p)))
}
