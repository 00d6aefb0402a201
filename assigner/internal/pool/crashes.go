package pool

import (
	"fmt"
	"time"
)

// An indexer that restarts CrashLimit times within CrashWindow is in a crash loop. Without this rule, it would appear
// to have recovered each time it responded, and its publishers would never be reassigned. The crash loop ends when the
// indexer has run for CrashWindow.
const (
	CrashLimit  = 5
	CrashWindow = 10 * time.Minute
)

// crashes tracks the recent restarts of an indexer.
type crashes struct {
	at    []time.Time // at most CrashLimit restart times, oldest first
	since time.Time   // when the latest crash loop was detected; zero if there was none
}

// Restarted records a restart, and reports whether it marks the start of a crash loop.
func (c *crashes) Restarted(now time.Time) (noticed bool) {
	was := c.Looping(now)
	c.at = append(c.at, now)
	c.at = c.at[max(0, len(c.at)-CrashLimit):]
	if was || len(c.at) < CrashLimit || now.Sub(c.at[0]) > CrashWindow {
		return false
	}
	c.since = now
	return true
}

// Looping reports whether the indexer is in a crash loop.
func (c *crashes) Looping(now time.Time) bool {
	return !c.since.IsZero() && now.Sub(c.at[len(c.at)-1]) < CrashWindow
}

// Text describes the crash loop. It returns "" if none was ever detected.
func (c *crashes) Text() string {
	if c.since.IsZero() {
		return ""
	}
	return fmt.Sprintf("it has restarted %d times within %v", CrashLimit, CrashWindow)
}
