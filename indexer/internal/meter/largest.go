package meter

import (
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// Health checks ask for the largest providers for as long as an indexer is full, which can be indefinitely. These limits keep that cheap.
const (
	// minRecount is the minimum time between two counts that Largest starts.
	minRecount = 5 * time.Second
	// While the number of postings has changed by less than 1/smallChange, Largest waits idleFactor times the duration of a count.
	smallChange = 100
	idleFactor  = 1000
)

// Largest returns the largest providers of the last count, or nil if there has been none or it is badly outdated. It never waits.
// It starts a new count if the store has changed enough. The caller must not modify the result.
func (m *Meter) Largest() []admin.ProviderSize {
	postings := m.postings()
	m.mu.Lock()
	defer m.mu.Unlock()
	change := max(postings, m.countedPostings) - min(postings, m.countedPostings)
	pause := idleFactor * m.took
	if change > m.countedPostings/smallChange {
		pause = CacheFactor * m.took
	}
	if (change > 0 || m.err != nil) && time.Since(m.countedAt) >= max(pause, minRecount) {
		m.startCount()
	}
	if change > m.countedPostings/2 { // an operator might delete the wrong provider
		return nil
	}
	return m.largest
}
