package assigner

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/network/host"
)

func TestAnnounceTakesADetourOnlyIfTheLinkFails(t *testing.T) {
	const timeout = 10 * time.Second
	hangs, unreachable := context.DeadlineExceeded, errors.New("no route to host")
	refusal := &message.StatusError{Code: http.StatusForbidden}
	for _, tc := range []struct {
		name           string
		linkFails      bool
		direct, detour error
		want           error
		wantDetours    int32
		wantTime       time.Duration
	}{
		{name: "accepted"},
		{name: "refused", direct: refusal, want: refusal},
		{name: "unreachable", direct: unreachable, wantDetours: 1},
		{name: "hangs", direct: hangs, wantDetours: 1, wantTime: detourAfter},
		{name: "known to hang", linkFails: true, direct: hangs, wantDetours: 1},
		{name: "both fail", direct: unreachable, detour: refusal, want: unreachable, wantDetours: 1},
		{name: "both hang", direct: hangs, detour: hangs, want: hangs, wantDetours: 1, wantTime: timeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			var detours atomic.Int32
			machine := host.Host{Detour: func(string) (string, bool) { return "via", tc.linkFails }}
			send := withDetour(machine, func(ctx context.Context, url string, _ message.Announce) error {
				result := tc.direct
				if url == "via" {
					detours.Add(1)
					result = tc.detour
				}
				if errors.Is(result, hangs) {
					<-ctx.Done()
				}
				return result
			})
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			start := time.Now()
			err := send(ctx, "direct", message.Announce{})
			took := time.Since(start)
			<-ctx.Done() // no detour may start later
			if !errors.Is(err, tc.want) || took != tc.wantTime || detours.Load() != tc.wantDetours {
				t.Errorf("%s: got %v after %v and %d detours; want %v after %v and %d",
					tc.name, err, took, detours.Load(), tc.want, tc.wantTime, tc.wantDetours)
			}
		})
	}
}
