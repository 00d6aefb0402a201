package publish

import (
	"fmt"
	"log/slog"
	"time"
)

// A meter rate-limits calls to the progress callback, and counts the files that are not published.
type meter struct {
	to   func(Progress)
	log  *slog.Logger
	p    Progress
	last time.Time

	skipped, unreadable int // reported in Added.Skipped and Added.Unreadable

	gaps gaps
}

const meterInterval = 100 * time.Millisecond

func (m *meter) note(format string, args ...any) {
	if m.to == nil {
		m.log.Warn(fmt.Sprintf(format, args...))
		return
	}
	p := m.p
	p.Note = fmt.Sprintf(format, args...)
	m.to(p)
}

func (m *meter) advance(bytes int64, blocks int) {
	m.p.Bytes += bytes
	m.p.Blocks = blocks
	m.tick()
}

func (m *meter) multihashes(n int) {
	m.p.Multihashes = n
	m.tick()
}

func (m *meter) tick() {
	if m.to == nil {
		return
	}
	if now := time.Now(); now.Sub(m.last) >= meterInterval {
		m.last = now
		m.to(m.p)
	}
}

func (m *meter) stage(s Stage) {
	m.p.Stage, m.last = s, time.Time{}
	m.tick()
}
