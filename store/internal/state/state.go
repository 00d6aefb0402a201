package state

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/internal/content/skimmed"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rowcache"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// State combines the engine with the in-memory state: the progress and the role of each publisher, and the peer numbers.
//
// Its locks and the fields that they guard are unexported. Other packages read those fields through a View, and change
// them through a Tx. Locks must be acquired in this order:
//
//  1. admin (Administer), which serializes role changes and freezes until they are durable.
//  2. The engine's lifecycle lock (Enter).
//  3. Either admission or reclaiming (SerializeReclaim). Admit holds admission for reading while postings are written,
//     and UpdateWithoutPuts holds it for writing.
//  4. The engine's transaction lock (Update, Read), and then its view lock (View).
type State struct {
	*engine.DB
	KeySecret  rows.KeySecret
	Peers      *PeerTable
	Records    *RecordCache
	Rejections rejected.Tally
	// Skimmed tracks the advertisements that were read while the quota was too full to record them.
	Skimmed *skimmed.Tracker
	Frozen  atomic.Bool // the store is frozen, and the freeze is durable

	// Reclaims is a background task, which is set before the store is opened.
	Reclaims *engine.Task

	admin      wait.Mutex
	admission  sync.RWMutex
	reclaiming wait.Mutex
	garbage    *Garbage

	// These fields are written with both the transaction lock and the view lock held, so either lock suffices for
	// reading.
	publishers      map[peer.ID]*Publisher // the values are copy-on-write
	unfinished      map[peer.ID]*Publisher // the subset for which Publisher.Unfinished is true
	known           int                    // number of publishers with Publisher.Known
	freezeCommitted bool                   // a freeze is committed, but may not be durable yet
	freezeTime      time.Time
	freezeReason    string

	announced map[peer.ID]bool // unknown publishers whose announced head is stored; see chains.MaxAnnounced
	rowCache  *rowcache.Cache
}

// Publisher is the in-memory copy of a publisher's rows. A missing row is represented by its zero value.
type Publisher struct {
	Assignment rows.Assignment
	// Known is true if the publisher has rows other than its assignment.
	Known    bool
	Progress rows.Progress
	Info     rows.Publisher
	// LeftOut is the number of ads whose content was skipped because the store is frozen. It is not persisted:
	// after a restart, it is estimated as the number of all ads processed since the freeze.
	LeftOut uint64
}

// Unfinished reports whether the publisher has advertisements that are waiting to be stored.
func (p *Publisher) Unfinished() bool { return p.Progress.Pending > 0 }

// The row cache gets 1/rowCacheDivisor of Config.MemoryBytes, up to maxRowCacheBytes. A chain walk writes rows for an
// ad, and applying the ad reads them again. At the maximum size, those rows are still cached if up to about 20,000
// other ads are applied in between.
const (
	rowCacheDivisor  = 64
	maxRowCacheBytes = 16 << 20
)

// New returns the state for an engine that is not open yet.
func New(e *engine.DB) *State {
	s := &State{DB: e, KeySecret: rows.NewKeySecret(e.Config.Secret)}
	s.Skimmed = skimmed.NewTracker(s.ChangeLog.Note)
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
	// The view lock is needed because some methods read the state without calling Enter.
	return s.WriteView(s.load)
}

func (s *State) load() error {
	s.Peers, s.Records = newPeerTable(), newRecordCache(s.Config.MemoryBytes)
	s.rowCache = rowcache.New(min(s.Config.MemoryBytes/rowCacheDivisor, maxRowCacheBytes))
	next := &State{publishers: make(map[peer.ID]*Publisher), announced: make(map[peer.ID]bool)}
	latch, frozen, err := engine.GetRow(s.Rows, []byte(rows.KeyFrozen), rows.Decode[rows.Latch])
	why, _, whyErr := engine.GetRow(s.Rows, []byte(rows.KeyWhy), rows.Decode[rows.Why])
	garbage, garbageErr := loadGarbage(s.DB)
	if err := errors.Join(err, whyErr, garbageErr, s.Peers.load(s.Rows), next.loadPublishers(s.Rows)); err != nil {
		return err
	}
	s.publishers, s.unfinished, s.known = make(map[peer.ID]*Publisher, len(next.publishers)), make(map[peer.ID]*Publisher), 0
	s.setPublishers(next.publishers)
	s.announced = next.announced
	s.garbage = garbage
	s.freezeCommitted, s.freezeTime, s.freezeReason = frozen, latch.Time, why.Text
	s.Frozen.Store(frozen)
	return nil
}

func (s *State) loadPublishers(r engine.Reader) error {
	of := func(id peer.ID) *Publisher {
		if s.publishers[id] == nil {
			s.publishers[id] = &Publisher{}
		}
		return s.publishers[id]
	}
	known := func(id peer.ID) *Publisher {
		of(id).Known = true
		return of(id)
	}
	return errors.Join(
		engine.Each(r, func(id peer.ID, w rows.Assignment) error { w.Publisher = id; of(id).Assignment = w; return nil }),
		engine.Each(r, func(id peer.ID, w rows.Progress) error { known(id).Progress = w; return nil }),
		engine.Each(r, func(id peer.ID, w rows.Publisher) error {
			p := known(id)
			p.Info = w
			if w.Frozen.Ad.Defined() {
				p.LeftOut = p.Progress.Height - min(w.Frozen.Height, p.Progress.Height)
			}
			return nil
		}),
		engine.Each(r, func(id peer.ID, _ rows.Announced) error {
			if len(s.publisher(id).Info.Addrs) == 0 { // only unknown publishers are limited by chains.MaxAnnounced
				s.announced[id] = true
			}
			return nil
		}))
}

// setPublishers replaces the state of some publishers. The caller must hold the view lock.
func (s *State) setPublishers(changed map[peer.ID]*Publisher) {
	for id, p := range changed {
		if before := s.publishers[id]; before != nil && before.Known {
			s.known--
		}
		if p.Known {
			s.known++
		}
		s.publishers[id] = p
		if p.Unfinished() {
			s.unfinished[id] = p
		} else {
			delete(s.unfinished, id)
		}
	}
}

// publisher returns the state of a publisher, which is empty if the publisher is unknown. The caller must hold the
// transaction lock or the view lock.
func (s *State) publisher(id peer.ID) *Publisher {
	if p := s.publishers[id]; p != nil {
		return p
	}
	return &Publisher{}
}

// IsReleased reports whether the store has released or removed the publisher, and has recorded none of its advertisements since.
func (p *Publisher) IsReleased() bool {
	return p.Assignment.Role == 0 && p.Progress.Epoch > 0 && !p.Progress.Chain()
}
