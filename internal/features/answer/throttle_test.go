package answer

import (
	"context"
	"net/netip"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/network/fair"
)

func TestClientsTakeTurnsForLargeAnswers(t *testing.T) {
	for name, use := range map[string]func(context.Context, *throttle){
		"lookups": func(ctx context.Context, l *throttle) { l.acquire(ctx) }, // its lease frees the slot
		"bytes":   func(ctx context.Context, l *throttle) { _ = l.awaitPiece(ctx) },
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newThrottle()
			l.bytes = rate.NewLimiter(pacedPiece, pacedPiece)
			greedy := fair.WithClient(t.Context(), netip.MustParseAddr("192.0.2.1"))
			start := time.Now()
			var requests sync.WaitGroup
			for range 100 * runtime.GOMAXPROCS(0) {
				requests.Go(func() { use(greedy, l) })
			}
			synctest.Wait()
			use(t.Context(), l)
			waited := time.Since(start)
			requests.Wait()
			if all := time.Since(start); waited > all/10 {
				t.Errorf("%s: the other client waited for %v, and the first one for %v", name, waited, all)
			}
		})
	}
}
