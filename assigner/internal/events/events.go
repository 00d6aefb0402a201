// Package events records the history of a pool. It keeps recent events in memory, with a longer history for the state
// changes of members. It also logs events and appends them to files.
package events

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"
)

// These constants limit the number of events in memory, of state changes in memory, and of events that are waiting to
// be written.
const (
	maxEvents = 10_000
	maxStates = 20_000
	maxQueue  = 1024
)

// State is the name of a member's state.
type State string

// Event records an operator's command, a step of a plan, or a change of an indexer's state.
type Event struct {
	Seq       uint64 // sequence number; continues after a restart if events are written to a file
	Time      time.Time
	Kind      string
	Publisher peer.ID `json:",omitempty"`
	Indexer   peer.ID `json:",omitempty"` // the indexer concerned; for a handoff, the target
	From      peer.ID `json:",omitempty"` // the source of a handoff
	Text      string  `json:",omitempty"` // description of what happened
	Error     string  `json:",omitempty"` // why the operation failed
	// State is the member's new state, or empty if the event is not a state change. Admin is the member's admin URL. If
	// an operator requested the change, By is the operator's name and Reason is the reason that they gave.
	State  State  `json:",omitempty"`
	Admin  string `json:",omitempty"`
	By     string `json:",omitempty"`
	Reason string `json:",omitempty"`
}

// Log holds the recent events. It is safe for concurrent use. Add, Find and LastState perform no I/O other than
// logging, so they may be called with any lock held.
type Log struct {
	failing failingSteps

	log     *slog.Logger
	files   []*file // empty if events are kept only in memory
	queue   chan Event
	dropped prometheus.Counter

	mu     sync.Mutex
	seq    uint64         // sequence number of the newest event
	events []Event        // oldest first
	kinds  map[string]int // the number of events of each Kind
	states []Event        // the events with a State, oldest first; kept longer
}

// Open returns a log that appends all events to the file at path, and the members' state changes to the file at
// statesPath. It loads earlier state changes from statesPath. Either path may be empty. The counter is incremented for
// each event that could not be written. If a file cannot be opened, Open returns a usable log together with the error.
func Open(path, statesPath string, dropped prometheus.Counter, log *slog.Logger) (*Log, error) {
	l := &Log{log: log, queue: make(chan Event, 2*maxQueue), dropped: dropped}
	var errs []error
	for _, f := range []*file{{path: path, limit: maxBytes}, {path: statesPath, limit: maxBytes, states: true}} {
		if f.path == "" {
			continue
		}
		kept, err := f.read()
		if err != nil {
			errs = append(errs, fmt.Errorf("events file: %w", err))
		}
		l.files = append(l.files, f)
		if n := len(kept); n > 0 {
			l.seq = max(l.seq, kept[n-1].Seq)
		}
		if f.states {
			l.states = lastEvents(slices.DeleteFunc(kept, func(e Event) bool { return e.State == "" }), maxStates)
		}
	}
	return l, errors.Join(errs...)
}

// lastEvents returns up to limit events from the end of list.
func lastEvents(list []Event, limit int) []Event { return list[max(0, len(list)-limit):] }

// Run writes queued events to the files. When ctx is canceled, it flushes the queue and returns.
func (l *Log) Run(ctx context.Context) error {
	for {
		select {
		case e := <-l.queue:
			l.write(e)
		case <-ctx.Done():
			for len(l.queue) > 0 {
				l.write(<-l.queue)
			}
			return nil
		}
	}
}

// write appends an event to the files. This is best effort: if the disk fails or is slow, events are omitted from the
// files and counted.
func (l *Log) write(e Event) {
	for _, f := range l.files {
		if f.states && e.State == "" {
			continue
		}
		err := f.write(e)
		if err != nil {
			l.dropped.Inc()
			if !f.failing {
				l.log.Warn("events cannot be written; they are kept in memory only", "file", f.path, "err", err)
			}
		}
		f.failing = err != nil
	}
}

// logFields returns the log level and attributes for the event.
func (e Event) logFields() (level slog.Level, attrs []slog.Attr) {
	switch {
	case e.Error != "":
		level = slog.LevelWarn
	case e.Kind == "assign": // a new follower assigns thousands of publishers in its first seconds
		level = slog.LevelDebug
	}
	return level, slices.DeleteFunc([]slog.Attr{
		slog.String("what", e.Text), slog.String("publisher", e.Publisher.String()), slog.String("indexer", e.Indexer.String()),
		slog.String("from", e.From.String()), slog.String("err", e.Error),
	}, func(a slog.Attr) bool { return a.Value.String() == "" })
}

// Add stores an event and logs it. Repeated failures of the same step are logged at debug level. Add sets the event's
// Seq, and also its Time if Time is zero.
func (l *Log) Add(e Event) {
	level, attrs := e.logFields()
	if l.failing.isRepeatedFailure(e) {
		level = slog.LevelDebug
	}
	l.log.LogAttrs(context.Background(), level, e.Kind, attrs...)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seq++
	e.Seq = l.seq
	if e.Time.IsZero() {
		e.Time = time.Now()
	}
	l.remember(e)
	if e.State != "" {
		l.states = lastEvents(append(l.states, e), maxStates)
	}
	if len(l.files) == 0 {
		return
	}
	// Half of the queue is reserved for state changes. The loss of an indexer causes an event for each of its
	// publishers, and that burst could otherwise fill the queue.
	if n := len(l.queue); n < maxQueue || e.State != "" && n < cap(l.queue) {
		// The lock keeps events in order, and guarantees that this send does not block.
		l.queue <- e
	} else {
		l.dropped.Inc()
	}
}

// remember appends e to l.events. If that is full, it drops the oldest event of the most frequent kind, so that the steps for
// thousands of publishers do not displace an operator's commands.
func (l *Log) remember(e Event) {
	if l.kinds == nil {
		l.kinds = make(map[string]int)
	}
	l.events = append(l.events, e)
	l.kinds[e.Kind]++
	if len(l.events) <= maxEvents {
		return
	}
	most := e.Kind
	for kind, n := range l.kinds {
		if n > l.kinds[most] {
			most = kind
		}
	}
	oldest := slices.IndexFunc(l.events, func(e Event) bool { return e.Kind == most })
	copy(l.events[1:], l.events[:oldest]) // there are usually far fewer events before it than after it
	l.events = l.events[1:]
	l.kinds[most]--
}

// Query selects events.
type Query struct {
	Since     uint64  // only events with a greater Seq
	Publisher peer.ID // empty matches any
	Indexer   peer.ID // matches Event.Indexer or Event.From; empty matches any
	Limit     int     // return only this many of the newest matches; 0 means all
	States    bool    // only state changes, which have a longer history
}

// Find returns the events that match q, oldest first. It also returns the sequence number of the newest event in the
// log. A q.Since above that number can only come from before a restart, so Find treats it as 0.
//
// Until an indexer's peer ID is known, its state changes are recorded under its admin URL. A query for the indexer's
// state changes returns those events too.
func (l *Log) Find(q Query) (found []Event, newest uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if q.Since > l.seq {
		q.Since = 0
	}
	all, adminURL := l.events, "" // adminURL is the URL that q.Indexer had at the time of each event
	if q.States {
		all = l.states
	}
	for _, e := range slices.Backward(all) {
		if e.Seq <= q.Since || q.Limit > 0 && len(found) == q.Limit {
			break
		}
		about := q.Indexer == "" || q.Indexer == e.Indexer || !q.States && q.Indexer == e.From
		if about {
			adminURL = e.Admin
		} else if q.States && e.Admin == adminURL {
			about = e.Indexer == ""
			if !about { // another indexer had this URL earlier, so stop matching by URL
				adminURL = ""
			}
		}
		if about && (q.States || q.Publisher == "" || q.Publisher == e.Publisher) {
			found = append(found, e)
		}
	}
	slices.Reverse(found)
	return found, l.seq
}

// LastState returns the last recorded state of the member with the given admin URL, or "".
func (l *Log) LastState(adminURL string) State {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range slices.Backward(l.states) {
		if e.Admin == adminURL {
			return e.State
		}
	}
	return ""
}
