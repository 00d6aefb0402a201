// Package loglimit keeps a persistent problem from flooding a daemon's log, and a stalled log from blocking the daemon.
//
// A loop that retries should log only changes of its state; see wait.Streak. This package covers the rest, such as an error that every
// lookup runs into, or one that thousands of publishers have (see messages).
package loglimit

import (
	"context"
	"log/slog"
	"maps"
	"regexp"
	"strings"
	"sync"
	"time"
)

const (
	// A warning is logged burst times, again after an interval, and then once per longInterval. It is forgotten when it has not occurred
	// for an interval.
	burst        = 2
	interval     = time.Minute
	longInterval = time.Hour
	// maxTracked limits the number of different warnings that are remembered. Further ones are never recognized as repeated.
	maxTracked = 1024
	// maxValue is the number of bytes of each attribute that are compared.
	maxValue = 256
)

// Handler returns a handler that passes records to next, except for repeated warnings and errors, and for floods of one message. The
// next such line that is logged has the number of omitted ones in the attribute "omitted". Nothing is omitted at the debug level.
func Handler(next slog.Handler) slog.Handler {
	return handler{Handler: next, history: &history{warnings: make(map[string]warning)}, messages: newMessages()}
}

type handler struct {
	slog.Handler
	scope    string // identifies the attributes and groups of the logger
	history  *history
	messages *messages
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.Handler = h.Handler.WithAttrs(attrs)
	for _, a := range attrs {
		h.scope += identify(a)
	}
	return h
}

func (h handler) WithGroup(name string) slog.Handler {
	h.Handler = h.Handler.WithGroup(name)
	h.scope += " " + name
	return h
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	isWarning := r.Level >= slog.LevelWarn
	if !isWarning && !namesPublisher(r) || h.Enabled(ctx, slog.LevelDebug) {
		return h.Handler.Handle(ctx, r)
	}
	message, now := mask(r.Message), time.Now()
	omitted, ok := 0, true
	if isWarning {
		var key strings.Builder
		key.WriteString(message + h.scope)
		for a := range r.Attrs {
			key.WriteString(identify(a))
		}
		omitted, ok = h.history.admit(key.String(), now)
	}
	if ok {
		omitted, ok = h.messages.admit(message, omitted, now)
	}
	if !ok {
		return nil
	}
	if omitted > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("omitted", omitted))
	}
	return h.Handler.Handle(ctx, r)
}

// identify returns the part of an attribute that distinguishes one problem from another, such as a publisher's ID. It ignores what
// varies between occurrences: measurements, and the ports and hashes in errors and requests.
func identify(a slog.Attr) string {
	if kind := a.Value.Kind(); kind != slog.KindString && kind != slog.KindAny {
		return ""
	}
	value := a.Value.String()
	switch a.Key {
	case "err", "detail", "path", "remote", "stack":
		return " " + mask(value)
	}
	return " " + value[:min(len(value), maxValue)]
}

var wordWithDigit = regexp.MustCompile(`\w*\d\w*`)

// mask replaces the words that contain a digit.
func mask(s string) string {
	s = wordWithDigit.ReplaceAllLiteralString(s[:min(len(s), 4*maxValue)], "#")
	return s[:min(len(s), maxValue)]
}

// history has the recent warnings of a logger and of those derived from it. It is safe for concurrent use.
type history struct {
	mu       sync.Mutex
	warnings map[string]warning
	pruned   time.Time
}

type warning struct {
	logged, omitted  int
	loggedAt, seenAt time.Time
}

// admit records an occurrence of a warning, and reports whether to log it. If so, it also returns the number of occurrences that were
// omitted since the last line.
func (h *history) admit(key string, now time.Time) (omitted int, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.pruned) >= interval {
		h.pruned = now
		maps.DeleteFunc(h.warnings, func(_ string, w warning) bool { return now.Sub(w.seenAt) >= interval })
	}
	w, known := h.warnings[key]
	pause := interval
	if w.logged > burst {
		pause = longInterval
	}
	if w.logged >= burst && now.Sub(w.loggedAt) < pause {
		w.omitted++
		w.seenAt = now
		h.warnings[key] = w
		return 0, false
	}
	if known || len(h.warnings) < maxTracked {
		h.warnings[key] = warning{logged: w.logged + 1, loggedAt: now, seenAt: now}
	}
	return w.omitted, true
}
