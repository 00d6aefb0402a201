package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// The model test runs random operations on a store, with additions stored in any order, and with restarts and power losses in between. It
// compares the store with a model that replays each chain. The tests of package reconcile cover forks, gaps and shared providers.

const (
	modelPublishers = 3
	modelMHs        = 60
)

// modelAd is an advertisement in one of the generated chains.
type modelAd struct {
	storetest.Ad
	mhs []multihash.Multihash
}

type recordKey struct {
	provider peer.ID
	ctx      string
}

// opKind is the type of an operation on the store.
type opKind int

const (
	opRecord opKind = iota // read the chain up to the ad
	opCommit               // store the ad's multihashes
	opFreeze
	opUnfreeze
)

type modelOp struct {
	kind    opKind
	pub, ad int // pub selects a chain, and ad is an index into it
}

// world holds the generated chains and the list of operations, from which a model can be built for any point in time.
type world struct {
	rng    *rand.Rand
	chains [modelPublishers][]*modelAd
	ops    []modelOp
}

func newWorld(rng *rand.Rand) *world { return &world{rng: rng} }

// extend appends a random ad to a publisher's chain. Each publisher is its own provider.
func (w *world) extend(pub int) {
	c, n := storetest.NewChain(publisherID(pub), publisherID(pub)), len(w.chains[pub])
	if n > 0 {
		c.Head = w.chains[pub][n-1].CID
	}
	effects := []storetest.Effect{storetest.Removal, storetest.Metadata, storetest.Address, {Kind: facts.Unverified, Rejection: "test"}}
	e := storetest.Content
	if i := w.rng.IntN(3 * len(effects)); i < len(effects) {
		e = effects[i]
	}
	if w.rng.IntN(3) == 0 {
		e = e.At(fmt.Sprintf("/dns/%d.%d/tcp/80", pub, n))
	}
	a := &modelAd{Ad: c.Next(string(rune('a'+w.rng.IntN(4))), fmt.Sprintf("%d.%d", pub, n)).With(e)}
	for range 1 + w.rng.IntN(8) {
		a.mhs = append(a.mhs, storetest.MH(w.rng.Uint64N(modelMHs)))
	}
	w.chains[pub] = append(w.chains[pub], a)
}

// model is the expected state of the store after a sequence of operations.
type model struct {
	read   [modelPublishers][]*modelAd
	stored map[*modelAd]bool
	frozen bool
}

func (w *world) after(ops []modelOp) *model {
	m := &model{stored: make(map[*modelAd]bool)}
	for _, op := range ops {
		switch op.kind {
		case opRecord:
			m.read[op.pub] = w.chains[op.pub][:op.ad+1]
		case opCommit:
			m.stored[w.chains[op.pub][op.ad]] = true
		case opFreeze, opUnfreeze:
			m.frozen = op.kind == opFreeze
		}
	}
	return m
}

// live returns, oldest first, the indexes of a publisher's additions and updates that no removal follows.
func (m *model) live(pub int) (live []int) {
	removed := make(map[string]bool)
	for i, a := range slices.Backward(m.read[pub]) {
		if a.Kind == facts.Removal {
			removed[string(a.ContextID)] = true
		} else if a.Kind.HasContext() && !removed[string(a.ContextID)] {
			live = append(live, i)
		}
	}
	slices.Reverse(live)
	return live
}

// pending returns, oldest first, the indexes of a publisher's additions that are waiting to be stored.
func (m *model) pending(pub int) []int {
	return slices.DeleteFunc(m.live(pub), func(i int) bool { return m.read[pub][i].Kind != facts.Addition || m.stored[m.read[pub][i]] })
}

// results returns the metadata of the records that have a multihash.
func (m *model) results(mh multihash.Multihash, live *[modelPublishers][]int) map[recordKey]string {
	results := make(map[recordKey]string)
	for pub := range modelPublishers {
		for _, i := range live[pub] {
			a := m.read[pub][i]
			key := recordKey{a.Provider, string(a.ContextID)}
			hasIt := m.stored[a] && slices.ContainsFunc(a.mhs, func(other multihash.Multihash) bool { return bytes.Equal(other, mh) })
			if _, isFound := results[key]; isFound || hasIt {
				results[key] = string(a.Metadata)
			}
		}
	}
	return results
}

// errWrongProgress is the error of verify if Store.ProgressSummary disagrees with the model.
var errWrongProgress = errors.New("wrong progress")

// verify compares the observable state of the store with the model.
func (m *model) verify(s *Store) error {
	if s.Frozen() != m.frozen {
		return fmt.Errorf("frozen: %v, want %v", s.Frozen(), m.frozen)
	}
	var live [modelPublishers][]int
	for pub := range modelPublishers {
		live[pub] = m.live(pub)
		if err := cmp.Or(m.verifyRegistry(s, pub), m.verifyChain(s, pub)); err != nil {
			return err
		}
	}
	for i, mh := range storetest.MHs(0, modelMHs) {
		values, err := s.Find(mh)
		if err != nil {
			return err
		}
		got := make(map[recordKey]string)
		for _, v := range values {
			got[recordKey{v.Provider, string(v.ContextID)}] = string(v.Metadata)
		}
		if want := m.results(mh, &live); len(got) != len(values) || !maps.Equal(got, want) {
			return fmt.Errorf("multihash %d: found %v, want %v", i, values, want)
		}
	}
	return cmp.Or(checkMetering(s, modelMHs), checkInvariants(s))
}

func (m *model) verifyRegistry(s *Store, pub int) error {
	var last cid.Cid
	var addrs []string
	for _, a := range m.read[pub] {
		if a.Kind == facts.Unverified {
			continue
		}
		if last = a.CID; a.Addrs != nil {
			addrs = a.Addrs
		}
	}
	p, _, err := s.Provider(publisherID(pub))
	if err == nil && (p.LastAd != last || !slices.Equal(p.Addrs, addrs)) {
		err = fmt.Errorf("provider %d: last ad %s at %v, want %s at %v", pub, p.LastAd, p.Addrs, last, addrs)
	}
	return err
}

func (m *model) verifyChain(s *Store, pub int) error {
	pending, mark := m.pending(pub), uint64(len(m.read[pub]))
	if len(pending) > 0 {
		mark = uint64(pending[0])
	}
	backlog, err := s.Reader.Backlog(publisherID(pub), facts.Position{}, 1<<20)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(backlog, pending, func(w Waiting, i int) bool { return w.CID == m.read[pub][i].CID }) {
		return fmt.Errorf("backlog of %d: %v, want the ads %v", pub, backlog, pending)
	}
	if got := storetest.Height(s.Reader.Reading(publisherID(pub)).Checkpoint); got != mark {
		return fmt.Errorf("checkpoint of %d: height %d, want %d", pub, got, mark)
	}
	if p := s.ProgressSummary(publisherID(pub)); !m.frozen && (storetest.Height(p.Mark.Ad) != mark || p.Pending != len(pending)) {
		return fmt.Errorf("%w of %d: %+v, want height %d and %d pending", errWrongProgress, pub, p, mark, len(pending))
	}
	return nil
}
