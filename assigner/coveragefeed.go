package assigner

import (
	"crypto/rand"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

const (
	// coverageAge is how long a snapshot of the coverage is served, not counting the time for encoding it.
	coverageAge = time.Second
	// coverageVersions is the number of snapshots whose cursors are valid. A frontend polls at least every five seconds.
	coverageVersions = 8
)

// coverageFeed serves the pool's coverage. Each frontend polls it for as long as a member is down, so it sends only the changes if
// possible. The endpoint is public, and a complete response can have several megabytes, so each response is encoded only once.
type coverageFeed struct {
	mu        sync.Mutex
	current   coverageSnapshot
	expires   time.Time
	versions  []coverageVersion        // oldest first; the last one is that of current
	responses map[coverageQuery][]byte // for current
}

// coverageVersion is what the feed remembers of a snapshot.
type coverageVersion struct {
	cursor string
	facts  []*pool.Facts
}

// coverageQuery describes a request for the coverage.
type coverageQuery struct {
	wantsCursor bool
	since       string
}

func (a *Assigner) serveCoverage(w http.ResponseWriter, r *http.Request) {
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	params := r.URL.Query()
	query := coverageQuery{wantsCursor: params.Has("since"), since: params.Get("since")}
	w.Header().Set("Cache-Control", "no-store")
	api.JSONBytes(w, http.StatusOK, a.coverageFeed.respond(query, a.snapshotCoverage))
}

// respond returns the response to a query. It calls snapshot if the current one has expired.
func (f *coverageFeed) respond(query coverageQuery, snapshot func(now time.Time) coverageSnapshot) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	if !now.Before(f.expires) {
		f.advance(snapshot(now), now)
	}
	var base coverageVersion
	if i := slices.IndexFunc(f.versions, func(v coverageVersion) bool { return v.cursor == query.since }); i >= 0 {
		base = f.versions[i]
	}
	query.since = base.cursor // all unknown cursors share one response
	if f.responses[query] == nil {
		delta := f.current.since(base)
		if query.wantsCursor {
			delta.Cursor = f.versions[len(f.versions)-1].cursor
		}
		f.responses[query], _ = json.Marshal(delta) // cannot fail for these types
		f.expires = f.expires.Add(time.Since(now))
	}
	return f.responses[query]
}

// advance replaces the current snapshot. The caller holds mu.
func (f *coverageFeed) advance(next coverageSnapshot, now time.Time) {
	if len(f.versions) == coverageVersions {
		f.versions = slices.Delete(f.versions, 0, 1)
	}
	f.versions = append(f.versions, coverageVersion{cursor: rand.Text(), facts: next.facts})
	f.current = next
	f.expires = now.Add(coverageAge)
	f.responses = make(map[coverageQuery][]byte)
}
