// Package events remembers what happens in a pool: the last events of all kinds, and for
// longer the states that each member was in. It also logs them, and writes them to files.
package events

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"
)

// How many events are remembered, how many changes of state, and how many events wait for the disk.
const (
	maxEvents = 10_000
	maxStates = 20_000
	maxQueue  = 1024
)

// State is the state of a member in a word.
type State string

// Event is an operator request, a step, or a change of an indexer's state.
type Event struct {
	Seq       uint64 // grows by one; goes on after a restart if events are kept in a file
	Time      time.Time
	Kind      string
	Publisher peer.ID `json:",omitempty"`
	Indexer   peer.ID `json:",omitempty"` // that got something to do
	From      peer.ID `json:",omitempty"` // that gave something away
	Text      string  `json:",omitempty"` // what is so now, in words
	Error     string  `json:",omitempty"` // why it is not
	// State is the new state of the member at Admin; empty if the event changes none. By
	// names the operator that set the state, and Reason gives the operator's reason.
	State  State  `json:",omitempty"`
	Admin  string `json:",omitempty"`
	By     string `json:",omitempty"`
	Reason string `json:",omitempty"`
}

// Log has the last events. Its methods are safe for concurrent use. Add, Find and LastState do
// no I/O but for log lines, so that they can be called under any lock.
type Log struct {
	failing failingSteps

	log     *slog.Logger
	files   []*file // none: events are in memory only
	queue   chan Event
	dropped prometheus.Counter

	mu     sync.Mutex
	seq    uint64  // of the newest
	events []Event // oldest first, as states
	states []Event // those with a State, remembered for longer
}

// Open returns a log that writes all events to one file, and changes of members' states to
// another one. It reads the states of earlier processes from there. Either path may be
// empty. Dropped counts events that could not be written.
func Open(path, statesPath string, dropped prometheus.Counter, log *slog.Logger) (*Log, error) {
	l := &Log{log: log, queue: make(chan Event, 2*maxQueue), dropped: dropped}
	for _, f := range []*file{{path: path, limit: maxBytes}, {path: statesPath, limit: maxBytes, states: true}} {
		if f.path == "" {
			continue
		}
		kept, err := f.read()
		if err != nil {
			return nil, fmt.Errorf("events file: %w", err)
		}
		l.files = append(l.files, f)
		if n := len(kept); n > 0 {
			l.seq = max(l.seq, kept[n-1].Seq)
		}
		if f.states {
			l.states = last(slices.DeleteFunc(kept, func(e Event) bool { return e.State == "" }), maxStates)
		}
	}
	return l, nil
}

// last are the newest of a list, at most so many.
func last(list []Event, most int) []Event { return list[max(0, len(list)-most):] }

// Run writes the files until ctx ends and nothing is left to write.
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

// write appends an event to the files. They are a convenience: a disk that fails or is slow costs lines,
// which are counted, and nothing else.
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

// logged is an event as a log line has it.
func (e Event) logged() (level slog.Level, attrs []slog.Attr) {
	if e.Error != "" {
		level = slog.LevelWarn
	}
	return level, slices.DeleteFunc([]slog.Attr{
		slog.String("what", e.Text), slog.String("publisher", e.Publisher.String()), slog.String("indexer", e.Indexer.String()),
		slog.String("from", e.From.String()), slog.String("err", e.Error),
	}, func(a slog.Attr) bool { return a.Value.String() == "" })
}

// Add stores an event and logs it; a step that fails again is logged at debug level.
// It sets Seq, and Time if that is zero.
func (l *Log) Add(e Event) {
	level, attrs := e.logged()
	if l.failing.repeats(e) {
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
	l.events = last(append(l.events, e), maxEvents)
	if e.State != "" {
		l.states = last(append(l.states, e), maxStates)
	}
	if len(l.files) == 0 {
		return
	}
	// States have room of their own: an indexer that is lost makes an event for each of its publishers.
	if n := len(l.queue); n < maxQueue || e.State != "" && n < cap(l.queue) {
		l.queue <- e // under the lock, so that lines are in order, and nothing else takes the room
	} else {
		l.dropped.Inc()
	}
}

// Query says which events are wanted.
type Query struct {
	Since     uint64  // those with a greater Seq
	Publisher peer.ID // empty: any
	Indexer   peer.ID // as Indexer or From; empty: any
	Limit     int     // the newest so many; 0: all there are
	States    bool    // only changes of an indexer's state, which are remembered for longer
}

// Find returns the events that q wants, the oldest first, and the number of the newest event
// there is. A Since that is still to come is from before a restart, and counts as 0. States of a member
// from before its peer ID was known count as the indexer's.
func (l *Log) Find(q Query) (found []Event, newest uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if q.Since > l.seq {
		q.Since = 0
	}
	all, at := l.events, "" // at is the admin URL of q.Indexer at the time looked at
	if q.States {
		all = l.states
	}
	for _, e := range slices.Backward(all) {
		if e.Seq <= q.Since || q.Limit > 0 && len(found) == q.Limit {
			break
		}
		about := q.Indexer == "" || q.Indexer == e.Indexer || !q.States && q.Indexer == e.From
		if about {
			at = e.Admin
		} else if q.States && e.Admin == at {
			if about = e.Indexer == ""; !about { // it was not read yet, or another indexer was there before
				at = ""
			}
		}
		if about && (q.States || q.Publisher == "" || q.Publisher == e.Publisher) {
			found = append(found, e)
		}
	}
	slices.Reverse(found)
	return found, l.seq
}

// LastState is the last known state of the member at an admin URL, "" if there was
// none.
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
