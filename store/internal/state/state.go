package state

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/internal/content/skimmed"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rowcache"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// State combines the engine with the in-memory state: the progress, role and reprocessing request of each
// publisher, and the peer numbers.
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
	RunEnds *RunEnds
	Frozen  atomic.Bool // the store is frozen, and the freeze is durable

	Logs Logs // nil unless Config.Segments is set

	lastViolation atomic.Pointer[exchange.Violation]

	// Background tasks, which are set before the store is opened.
	Reclaims *engine.Task
	Moves    *engine.Task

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

	// Guarded by the transaction lock.
	moving    map[peer.ID]bool    // publishers whose progress mark the background task (Moves) must advance
	announced map[peer.ID]bool    // unknown publishers whose announced head is stored; see chains.MaxAnnounced
	cursors   int                 // number of rows under PrefixCursor
	authors   map[uint32]*Authors // by provider number
	rowCache  *rowcache.Cache
}

// CheckRanges returns an error if the store keeps logs of facts. Content that is copied by its range would be unknown to them, and a
// range that is claimed would never be fetched.
func (s *State) CheckRanges() error {
	if s.Config.Segments {
		return errors.New("a store with segments cannot copy or claim ranges of a chain")
	}
	return nil
}

// Logs is what the layers that keep roles need of the publishers' logs of facts.
type Logs interface {
	// IsPartial reports whether the log lacks the older part of the publisher's chain.
	IsPartial(publisher peer.ID) bool
	// IsRetrying reports whether advertisements at or below the publisher's checkpoint are waiting to be fetched again.
	IsRetrying(publisher peer.ID) bool
	// Forget starts deleting the publisher's log and its content. If hasExpired is true, that also voids the other members' replicas.
	Forget(t *Tx, publisher peer.ID, hasExpired bool) error
	// Delete deletes what Forget has left, and reports whether the publisher then has no log.
	Delete(t *Tx, publisher peer.ID) (bool, error)
}

// RunEnds maps a done ad beyond a checkpoint to a newer ad that an unbroken sequence of done ads is known to lead to.
type RunEnds = lru.Cache[rows.AdRef, rows.AdRef]

// maxRunEnds is the capacity of State.RunEnds.
const maxRunEnds = 4096

// Publisher is the in-memory copy of a publisher's rows. A missing row is represented by its zero value.
type Publisher struct {
	Assignment rows.Assignment
	Requests   rows.Requests
	// Known is true if the publisher has rows other than its assignment and its reprocessing request.
	Known    bool
	Progress rows.Progress
	Info     rows.Publisher
	Runs     rows.Runs
	// LeftOut is the number of ads whose content was skipped because the store is frozen. It is not persisted:
	// after a restart, it is estimated as the number of all ads processed since the freeze.
	LeftOut uint64
	// OnlySkipped is true if the store accepts content again, but has yet to apply any ad after the floor of Requests.Skipped.
	// It is not persisted: after a restart, the store assumes that it has applied some.
	OnlySkipped bool
	// Resumed is not persisted either. Its zero value is correct in any state.
	Resumed Resumed
}

// Resumed describes the content that an owner has between the floor of Requests.Skipped and its progress mark; see chains/resumed.go.
type Resumed struct {
	// Runs are sequences of consecutive ads whose content the store has. The slice is immutable.
	Runs []rows.Span
	// CompleteTo equals the position of the progress mark if Runs and Assignment.Spans together include all of that content.
	CompleteTo rows.Position
}

// FreeSlot returns the position of a new slot for a filled range, or 0 if none is left.
func (p *Publisher) FreeSlot() rows.Position {
	return p.Assignment.FreeSlot(p.Progress.Epoch, rows.SlotStride(p.Progress, p.Runs))
}

// Unfinished reports whether the publisher has advertisements that are waiting to be applied or reprocessed.
func (p *Publisher) Unfinished() bool {
	return p.Progress.Pending > 0 || p.Progress.Again > 0 || !p.Requests.IsEmpty()
}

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
	s.RunEnds, _ = lru.New[rows.AdRef, rows.AdRef](maxRunEnds) // it fails only for a capacity below 1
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
	s.announced, s.cursors = next.announced, next.cursors
	s.garbage = garbage
	s.authors = make(map[uint32]*Authors) // a recovery can bring back records that a scan has not seen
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
		engine.Each(r, func(id peer.ID, w rows.Requests) error { of(id).Requests = w; return nil }),
		engine.Each(r, func(id peer.ID, w rows.Progress) error { known(id).Progress = w; return nil }),
		engine.Each(r, func(id peer.ID, w rows.Runs) error { known(id).Runs = w; return nil }),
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
		}),
		engine.ScanPrefix(r, []byte{rows.PrefixCursor}, func(_, _ []byte) error { s.cursors++; return nil }))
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

// CopyEndsAt reports whether a range that the store has copied, or is copying, ends at a position. All of its content is there.
func (p *Publisher) CopyEndsAt(pos rows.Position) bool {
	for _, s := range p.Assignment.Spans {
		if s.Copied && s.Last == pos {
			return true
		}
	}
	return p.Assignment.Fill != nil && p.Requests.IsCopying() && p.Requests.Fill.Top.Pos == pos
}

// FetchesRangeAt reports whether the store fills a range from the publisher, and that range may include a position.
func (p *Publisher) FetchesRangeAt(pos rows.Position) bool {
	return p.Assignment.Fill != nil && p.Requests.IsFetching() && pos <= p.Requests.Fill.Top.Pos
}

// IsBackfilling reports whether the store has requested all content before its newest adjoining ranges, as opposed to one range.
func (p *Publisher) IsBackfilling() bool { return p.Requests.Fill != nil && p.Assignment.Fill == nil }
