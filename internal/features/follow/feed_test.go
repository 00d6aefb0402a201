package follow

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/network/fair"
)

func TestOneFollowerCannotHoldTheFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewFeed(func(context.Context) ([]find.ProviderInfo, error) { return []find.ProviderInfo{infoOf(1, 1)}, nil }).Handler(nil)
		get := func(ctx context.Context, cursor string) *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, FeedPath+"?after="+cursor, nil))
			return w
		}
		greedy := fair.WithClient(t.Context(), netip.MustParseAddr("192.0.2.1"))
		cursor := get(greedy, "").Header().Get(cursorHeader)
		ended := make(chan int, maxFeedRequests)
		for range maxFeedRequests {
			go func() { ended <- get(greedy, cursor).Code }()
		}
		synctest.Wait()
		if status := get(greedy, cursor).Code; status != http.StatusTooManyRequests {
			t.Errorf("one request too many got %d, want 429", status)
		}
		if status := get(t.Context(), "").Code; status != http.StatusOK {
			t.Errorf("another follower got %d, want 200", status)
		}
		synctest.Wait()
		if len(ended) != 1 {
			t.Errorf("%d requests of the first follower have ended, want 1", len(ended))
		}
		for range maxFeedRequests {
			<-ended
		}
	})
}
