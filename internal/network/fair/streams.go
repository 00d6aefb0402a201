package fair

import (
	"context"
	"net/http"
)

// LimitStreams wraps h so that it serves at most capacity HTTP/2 requests concurrently. The limit on connections does not bound them,
// because each connection can carry many. A request that has to make room is aborted, and one that finds none gets status 503.
func LimitStreams(h http.Handler, capacity int) http.Handler {
	slots := NewSlots(capacity)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor < 2 {
			h.ServeHTTP(w, r)
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		slot := slots.acquire(ctx, 1, cancel)
		if slot == nil {
			w.Header().Set("Cache-Control", "no-store")
			w.Header().Set("Retry-After", "1")
			http.Error(w, "too many concurrent requests", http.StatusServiceUnavailable)
			return
		}
		defer slot.Release()
		h.ServeHTTP(w, r.WithContext(ctx))
		if ctx.Err() != nil && r.Context().Err() == nil {
			panic(http.ErrAbortHandler) // h may have returned without a response, which net/http would send as an empty success
		}
	})
}
