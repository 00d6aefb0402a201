package delivery

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// The table keeps the last announces that the policy refused, in memory, so that a publisher need not announce again when
// an operator allows it.
const (
	maxDenied           = 1024
	deniedCheckInterval = 2 * time.Second
)

func (t *Table) rememberDenied(an message.Announce) {
	an, _ = trim(an)
	t.denied.Add(an.Publisher.ID, an)
}

// retryDenied receives each refused announce again once the policy allows its publisher. It polls, because the policy can
// change through the API, the intents file or another assigner.
func (t *Table) retryDenied(ctx context.Context) {
	for wait.For(ctx, deniedCheckInterval) {
		for _, id := range t.denied.Keys() {
			if an, ok := t.denied.Peek(id); ok && t.cfg.Allowed(id) {
				_, err := t.receive(an)
				t.log.Debug("retried an announce that the policy had refused", "publisher", id, "err", err)
			}
		}
	}
}

// Denied returns the publishers whose announces the policy has refused recently.
func (t *Table) Denied() []peer.ID { return t.denied.Keys() }
