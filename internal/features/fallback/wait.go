package fallback

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// A slow index is worth waiting for, because Kubo ignores Retry-After and searches again only after a minute. But each waiting lookup
// occupies a connection, which a lookup of local content may need. Lookups therefore do not wait for an index that is known to be
// unresponsive (probe.go), and only a limited number wait behind a proxy (proxied.go).

const (
	// maxWait is how long a lookup or a batch waits for the other index. Kubo gives up after 10 seconds.
	maxWait = 9500 * time.Millisecond
	// maxResultWait replaces maxWait once a response that is not streamed has results. indexstar keeps a stream open for its slowest
	// backend, but would send JSON after this time.
	maxResultWait = 5 * time.Second
	// briefWait replaces maxWait for a local hit whose response is not streamed.
	briefWait = 300 * time.Millisecond
	// pollInterval is how often a waiting lookup checks the progress of its call.
	pollInterval = 100 * time.Millisecond
)

var (
	errSlow         = fmt.Errorf("no response within %v", maxWait)
	errUnfinished   = errors.New("the response is unfinished")
	errUnresponsive = errors.New("it has stopped responding")
)

// demand says how a lookup needs the other index.
type demand struct {
	// isHit is true if the local index has results, so that the lookup can do without the other one.
	isHit bool
	query selection.Query
}

// await returns the final reply of a call. If it gives up earlier, it returns an error together with the results so far. For a streamed
// lookup, it regularly passes all results so far to early.
func (u *upstream) await(ctx context.Context, c *call, d demand, early func([]find.ProviderResult)) reply {
	if c.isDone() {
		return c.load()
	}
	if u.prober.isUnresponsive() {
		return c.abandon(errUnresponsive)
	}
	stream := d.query.Stream
	deadline := time.Now().Add(maxWait)
	if d.isHit && stream == nil {
		deadline = c.started.Add(briefWait)
	}
	ctx, cancel := context.WithDeadlineCause(ctx, deadline, errSlow)
	defer cancel()
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()

	isWanted := func(r find.ProviderResult) bool { return d.query.Wants(r.Item()) }
	var previousBytes, streamedBytes int
	for {
		if stream != nil {
			stream.Flush()
		}
		select {
		case <-c.done:
			return c.load()
		case <-ctx.Done():
			return c.abandon(context.Cause(ctx))
		case <-ticker.C:
		}
		r, age := c.load(), time.Since(c.started)
		paused := r.bytes == previousBytes
		previousBytes = r.bytes
		switch {
		case u.prober.isUnresponsive():
			return c.abandon(errUnresponsive)
		case !takeSlot(ctx, d.isHit):
			return c.abandon(errNoSlot)
		case stream == nil && paused && age >= maxResultWait && slices.ContainsFunc(r.results, isWanted):
			return c.abandon(errUnfinished)
		// The first results of a large reply may be the least useful ones, so they wait for as long as more are arriving.
		case stream != nil && r.bytes != streamedBytes && (paused || r.bytes <= smallReplyBytes):
			early(r.results)
			streamedBytes = r.bytes
		}
	}
}
