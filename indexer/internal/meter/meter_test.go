package meter

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/internal/features/metering"
)

// TestSlowCountDoesNotDelayRequests simulates a client that requests the counts once a day, while computing them takes a minute. Each
// request must return promptly, with the result of the computation that the previous request started.
func TestSlowCountDoesNotDelayRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Meter{postings: func() uint64 { return 0 }, count: func() (*metering.Member, error) {
			time.Sleep(time.Minute)
			return &metering.Member{}, nil
		}}
		for day, want := range []int{http.StatusNoContent, http.StatusOK, http.StatusOK} {
			start := time.Now()
			w := httptest.NewRecorder()
			m.ServeMember(w, httptest.NewRequest(http.MethodGet, metering.MemberPath, nil))
			if elapsed := time.Since(start); w.Code != want || elapsed > maxWait {
				t.Errorf("day %d: got status %d after %v, want %d within %v", day, w.Code, elapsed, want, maxWait)
			}
			time.Sleep(24 * time.Hour)
		}
	})
}
