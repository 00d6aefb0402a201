package assigner

import (
	"context"
	"errors"
	"time"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/network/host"
)

// detourAfter is how long an announce waits for the direct link, unless that is known to fail. Indexers drop duplicates.
const detourAfter = time.Second

type sendFunc = func(ctx context.Context, url string, an message.Announce) error

// withDetour returns a function that also sends an announce through a third machine if the receiver does not respond. It ignores the
// errors of that machine.
func withDetour(h host.Host, send sendFunc) sendFunc {
	if h.Detour == nil {
		return send
	}
	return func(ctx context.Context, url string, an message.Announce) error {
		via, linkFails := h.Detour(url)
		if via == "" {
			return send(ctx, url, an)
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		delay := detourAfter
		if linkFails {
			delay = 0
		}
		delivered := make(chan bool, 1)
		detour := time.AfterFunc(delay, func() {
			ok := send(ctx, via, an) == nil
			delivered <- ok
			if ok {
				cancel()
			}
		})
		err := send(ctx, url, an)
		responded := err == nil || errors.As(err, new(*message.StatusError))
		if responded {
			cancel()
		}
		if detour.Stop() {
			if responded || ctx.Err() != nil {
				return err
			}
			detour.Reset(0)
		}
		if <-delivered {
			return nil
		}
		return err
	}
}
