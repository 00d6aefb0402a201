package loglimit

import (
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/base/memo"
)

// A message is logged messageBurst times, and then once per messageInterval, whatever its attributes are.
const (
	messageBurst    = 200
	messageInterval = 10 * time.Second
)

// messages limits the rate of each message separately, so that a flood of one does not displace the others. It is safe for concurrent use.
type messages struct {
	mu     sync.Mutex
	quotas *memo.Memo[string, *quota]
}

type quota struct {
	lines   *rate.Limiter
	omitted int
}

func newMessages() *messages {
	newQuota := func(string) *quota { return &quota{lines: rate.NewLimiter(rate.Every(messageInterval), messageBurst)} }
	return &messages{quotas: memo.New(maxTracked, newQuota)}
}

// admit reports whether to log a line that also stands for the given number of repetitions. If so, it returns the number of all lines
// that were omitted since the last one with this message.
func (m *messages) admit(message string, repetitions int, now time.Time) (omitted int, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	q := m.quotas.Of(message)
	omitted = q.omitted + repetitions
	if !q.lines.AllowN(now, 1) {
		q.omitted = omitted + 1
		return 0, false
	}
	q.omitted = 0
	return omitted, true
}

// namesPublisher reports whether r is about one publisher. Anyone can create publishers, and so cause any number of such lines.
func namesPublisher(r slog.Record) bool {
	for a := range r.Attrs {
		if a.Key == "publisher" {
			return true
		}
	}
	return false
}
