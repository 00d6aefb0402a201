package state

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rowcache"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// State combines the engine with the in-memory state: the progress, role and reprocessing request of each
// publisher, and the peer numbers.
//
// Locks must be acquired in this order:
//
//  1. admin, which serializes role changes and freezes until they are durable.
//  2. The lock acquired by Enter.
//  3. Latch, which is held for reading while postings are written.
//  4. The engine's Mu, and then its View.
//
// A field that is written with both Mu and View held may be read with either one held.
type State struct {
	*engine.DB
	KeySecret rows.KeySecret
	Peers     *PeerTable
	Records   *RecordCache

	admin    sync.Mutex
	spinner  sync.Mutex   // held by the single goroutine that is allowed to spin on Mu
	lockedAt atomic.Int64 // when the latest transaction acquired Mu, in nanoseconds since clockStart

	Latch  sync.RWMutex
	Frozen atomic.Bool // the store is frozen, and the freeze is durable

	// Written with both Mu and View held.
	Publishers map[peer.ID]*Publisher // the values are copy-on-write
	Latched    bool                   // a freeze is committed, but may not be durable yet
	FrozenTime time.Time
	FrozenWhy  string

	// Guarded by Mu.
	Moving    map[peer.ID]bool // publishers whose progress mark the Moves task must advance
	Announced map[peer.ID]bool // unknown publishers with a row under PrefixAnnounced
	Cursors   int              // number of rows under PrefixCursor
	rowCache  *rowcache.Cache

	Reclaiming sync.Mutex // serializes reclaim passes
	Reclaims   *engine.Task
	Moves      *engine.Task
}

// Publisher is the in-memory copy of a publisher's rows. A missing row is represented by its zero value.
type Publisher struct {
	Assignment rows.Assignment
	Revisit    rows.Revisit
	// Known is true if the publisher has rows other than Assignment and Revisit.
	Known    bool
	Progress rows.Progress
	Info     rows.Publisher
	Runs     rows.Runs
	// LeftOut is the number of ads whose content was skipped because the store is frozen. It is not persisted:
	// after a restart, it is estimated as the number of all ads processed since the freeze.
	LeftOut uint64
}

// The row cache gets a share of Config.MemoryBytes. At its maximum size, it still has the rows that a walk wrote for an
// ad after about 20,000 other ads have been applied.
const (
	rowCacheDivisor  = 64
	maxRowCacheBytes = 16 << 20
)

// New returns the state for an engine that is not open yet.
func New(e *engine.DB) *State {
	s := &State{DB: e, KeySecret: rows.NewKeySecret(e.Config.Secret)}
	e.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "signpost_store_frozen",
		Help: "1 while the indexer is frozen and ingests no new content."}, func() float64 {
		if s.Frozen.Load() {
			return 1
		}
		return 0
	}))
	return s
}

// Load rebuilds the in-memory state from the rows. After an error, the store must not be used, except to read
// the previously loaded publishers and roles.
func (s *State) Load() error {
	s.View.Lock() // some methods read the state without calling Enter
	defer s.View.Unlock()
	s.Peers, s.Records = newPeerTable(), newRecordCache(s.Config.MemoryBytes)
	s.rowCache = rowcache.New(min(s.Config.MemoryBytes/rowCacheDivisor, maxRowCacheBytes))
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
			if len(s.Publisher(id).Info.Addrs) == 0 { // only unknown publishers are limited by chains.MaxAnnounced
				s.Announced[id] = true
			}
			return nil
		}),
		engine.ScanPrefix(r, []byte{rows.PrefixCursor}, func(_, _ []byte) error { s.Cursors++; return nil }))
}

// Publisher returns the state of a publisher, which is empty if the publisher is unknown. The caller must hold
// Mu or View, and must not modify the result.
func (s *State) Publisher(id peer.ID) *Publisher {
	if p := s.Publishers[id]; p != nil {
		return p
	}
	return &Publisher{}
}

// Known is like Publisher, but acquires View itself.
func (s *State) Known(id peer.ID) *Publisher {
	s.View.RLock()
	defer s.View.RUnlock()
	return s.Publisher(id)
}

// Takes reports whether the store accepts content from a publisher. The result reflects committed changes that
// may not be durable yet. This is safe because content accepted after such a change follows it in the log.
func (s *State) Takes(publisher peer.ID) bool {
	s.View.RLock()
	defer s.View.RUnlock()
	return !s.Latched && s.Publisher(publisher).Assignment.Role != rows.RoleHolder
}

// Admit calls put if the store accepts the given number of bytes of content from a publisher. Otherwise it
// returns ErrFrozen or ErrNoSpace. The store cannot freeze or close the publisher for handoff while put is
// running.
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
