package state

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// State has the engine, and in memory the progress, role and requests of each publisher, and
// the numbers of peers.
//
// Locks, in the order they are taken: admin (one change of roles or freeze at a time, until it
// is on disk); that of Enter; Latch (held for reading while postings are written); Mu
// and View of the engine. What is written under Mu and View may be read under either.
type State struct {
	*engine.DB
	KeySecret rows.KeySecret
	Peers     *PeerTable
	Records   *RecordCache

	admin   sync.Mutex
	spinner sync.Mutex // held by the one goroutine that spins for Mu

	Latch  sync.RWMutex
	Frozen atomic.Bool // the latch is on disk

	// Under Mu and View.
	Publishers map[peer.ID]*Publisher // values are replaced, never edited
	Latched    bool                   // the rows say that the store is frozen
	FrozenTime time.Time
	FrozenWhy  string

	// Under Mu.
	Moving    map[peer.ID]bool // marks on their way
	Announced map[peer.ID]bool // unknown publishers with a row under PrefixAnnounced
	Cursors   int              // rows under PrefixCursor

	Reclaiming sync.Mutex // one pass at a time
	Reclaims   *engine.Task
	Moves      *engine.Task
}

// Publisher is what the rows say of a publisher. The zero value of a row stands for none.
type Publisher struct {
	Assignment rows.Assignment
	Revisit    rows.Revisit
	// Known: the publisher has rows besides Assignment and Revisit.
	Known    bool
	Progress rows.Progress
	Info     rows.Publisher
	Runs     rows.Runs
	// LeftOut is how many ads were passed without taking their content while the store was
	// frozen. It is not on disk: after a restart it counts all ads passed since the freeze.
	LeftOut uint64
}

// New is the state of an engine that is not open yet.
func New(e *engine.DB) *State {
	s := &State{DB: e, KeySecret: rows.NewKeySecret(e.Config.Secret)}
	e.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "signpost_store_frozen",
		Help: "1 while the indexer is frozen and takes no new content."}, func() float64 {
		if s.Frozen.Load() {
			return 1
		}
		return 0
	}))
	return s
}

// Load replaces the state in memory by that of the rows. After an error the store must not be
// used, except to read the publishers and roles of before.
func (s *State) Load() error {
	s.View.Lock() // some methods take only this one
	defer s.View.Unlock()
	s.Peers, s.Records = newPeerTable(), newRecordCache(s.Config.MemoryBytes)
	next := &State{Publishers: make(map[peer.ID]*Publisher), Announced: make(map[peer.ID]bool)}
	latch, frozen, err := engine.GetRow(s.Rows, []byte(rows.KeyFrozen), rows.Decode[rows.Latch])
	why, _, whyErr := engine.GetRow(s.Rows, []byte(rows.KeyWhy), rows.Decode[rows.Why])
	if err := errors.Join(err, whyErr, s.Peers.load(s.Rows), next.loadPublishers(s.Rows)); err != nil {
		return err
	}
	s.Publishers, s.Announced, s.Cursors = next.Publishers, next.Announced, next.Cursors
	s.Latched, s.FrozenTime, s.FrozenWhy = frozen, latch.Time, why.Text
	s.Frozen.Store(frozen)
	return nil
}

func (s *State) loadPublishers(r engine.Reader) error {
	of := func(id peer.ID) *Publisher {
		if s.Publishers[id] == nil {
			s.Publishers[id] = &Publisher{}
		}
		return s.Publishers[id]
	}
	known := func(id peer.ID) *Publisher {
		of(id).Known = true
		return of(id)
	}
	return errors.Join(
		engine.Each(r, func(id peer.ID, w rows.Assignment) error { w.Publisher = id; of(id).Assignment = w; return nil }),
		engine.Each(r, func(id peer.ID, w rows.Revisit) error { of(id).Revisit = w; return nil }),
		engine.Each(r, func(id peer.ID, w rows.Progress) error { known(id).Progress = w; return nil }),
		engine.Each(r, func(id peer.ID, w rows.Runs) error { known(id).Runs = w; return nil }),
		engine.Each(r, func(id peer.ID, w rows.Publisher) error {
			p := known(id)
			if p.Info = w; w.Frozen.Ad.Defined() {
				p.LeftOut = p.Progress.Height - min(w.Frozen.Height, p.Progress.Height)
			}
			return nil
		}),
		engine.Each(r, func(id peer.ID, _ rows.Announced) error {
			if len(s.Publisher(id).Info.Addrs) == 0 { // chains.MaxAnnounced bounds these
				s.Announced[id] = true
			}
			return nil
		}),
		engine.ScanPrefix(r, []byte{rows.PrefixCursor}, func(_, _ []byte) error { s.Cursors++; return nil }))
}

// Publisher returns what the store knows of a publisher, not to be changed. The caller holds
// Mu or View.
func (s *State) Publisher(id peer.ID) *Publisher {
	if p := s.Publishers[id]; p != nil {
		return p
	}
	return &Publisher{}
}

// Known is Publisher for a caller without locks.
func (s *State) Known(id peer.ID) *Publisher {
	s.View.RLock()
	defer s.View.RUnlock()
	return s.Publisher(id)
}

// Takes tells whether the store takes content of a publisher. It changes with the rows, which may not be
// on disk yet: content that is taken after such a change is behind it in the log.
func (s *State) Takes(publisher peer.ID) bool {
	s.View.RLock()
	defer s.View.RUnlock()
	return !s.Latched && s.Publisher(publisher).Assignment.Role != rows.RoleHolder
}

// Admit runs put if the store takes so many bytes of a publisher's content. The store does not freeze or
// close the publisher meanwhile.
func (s *State) Admit(publisher peer.ID, bytes int, put func() error) error {
	s.Latch.RLock()
	defer s.Latch.RUnlock()
	if !s.Takes(publisher) {
		return engine.ErrFrozen
	}
	if err := s.Space.Admit(bytes); err != nil {
		return err
	}
	return put()
}
