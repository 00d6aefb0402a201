package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/signpost-index/signpost/indexer"
)

var (
	defaultTimers = indexer.PollConfig{
		Interval:        indexer.DefaultPollInterval,
		Retry:           indexer.DefaultPollRetry,
		DeactivateAfter: indexer.DefaultDeactivateAfter,
		RemoveAfter:     indexer.DefaultRemoveAfter,
	}
	// With dayTimers, a publisher is hidden once all other timers that its silence starts have ended. The default of a week would cost
	// seven times as much CPU time.
	dayTimers = indexer.PollConfig{
		Interval:        time.Hour,
		Retry:           30 * time.Minute,
		DeactivateAfter: 25 * time.Hour,
		RemoveAfter:     50 * time.Hour,
	}
	// With shortTimers, a publisher is hidden only after the pool's grace period and the longest backoff of a sync have passed.
	shortTimers = indexer.PollConfig{
		Interval:        90 * time.Second,
		Retry:           time.Minute,
		DeactivateAfter: 6 * time.Minute,
		RemoveAfter:     9 * time.Minute,
	}
	// lifeTimers are the shortest ones with that property. The cost of a life history is proportional to its duration.
	lifeTimers = indexer.PollConfig{
		Interval:        30 * time.Second,
		Retry:           20 * time.Second,
		DeactivateAfter: 6 * time.Minute,
		RemoveAfter:     7 * time.Minute,
	}
)

// parseTimers parses "short", or the values of --poll-interval, --poll-retry, --deactivate-after and --remove-after with commas between
// them. They must be ordered like the defaults, because the product may rely on that.
func parseTimers(text string) (c indexer.PollConfig, err error) {
	if text == "short" {
		return shortTimers, nil
	}
	timers := []*time.Duration{&c.Interval, &c.Retry, &c.DeactivateAfter, &c.RemoveAfter}
	fields := strings.Split(text, ",")
	if len(fields) != len(timers) {
		return c, fmt.Errorf("invalid timers %q: want %q or %d durations", text, "short", len(timers))
	}
	for i, field := range fields {
		if *timers[i], err = time.ParseDuration(field); err != nil {
			return c, err
		}
	}
	if c.Retry <= 0 || c.Retry >= c.Interval || c.Interval >= c.DeactivateAfter || c.DeactivateAfter >= c.RemoveAfter {
		return c, fmt.Errorf("invalid timers %q: want 0 < retry < interval < deactivate-after < remove-after", text)
	}
	return c, nil
}

func formatTimers(c indexer.PollConfig) string {
	if c == shortTimers {
		return "short"
	}
	return fmt.Sprintf("%v,%v,%v,%v", c.Interval, c.Retry, c.DeactivateAfter, c.RemoveAfter)
}
