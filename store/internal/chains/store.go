package chains

import (
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store implements the methods of store.Store that concern publishers and their chains. It is safe for concurrent use.
type Store struct {
	s      *state.State
	reader *reconcile.Reader
	// counter keeps State.Rejections current.
	counter *engine.Task
	// recount has the publishers whose rejections have changed since they were counted. It is guarded by the transaction lock.
	recount map[peer.ID]bool
	// thawed has the publishers whose backlog has become due, because the store accepts their content again.
	thawed sync.Map
}

// New returns the Store of a reader whose store is not open yet, and a task that must be passed to the engine.
func New(reader *reconcile.Reader) (*Store, *engine.Task) {
	c := &Store{s: reader.Logs.State(), reader: reader}
	c.counter = engine.NewTask("cannot count the rejected advertisements; will retry", c.countRejections)
	reader.Changed = c.report
	return c, c.counter
}

// Load must be called whenever the logs have been loaded. It is not a method, so that store.Store does not export it.
func Load(c *Store) {
	loadSkims(c.s)
	c.s.Rejections.Reset()
	c.recount = make(map[peer.ID]bool)
	for _, publisher := range c.reader.Logs.Select(func(head *rows.LogHead) bool { return head.Queued[rows.Refused] > 0 }) {
		c.recount[publisher] = true
	}
	if len(c.recount) == 0 {
		c.s.Rejections.SetComplete()
	}
	c.counter.Soon()
}
