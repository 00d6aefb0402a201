package assigner

import (
	"context"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/assigner/internal/delivery"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/network/host"
)

// ForwardJournalOn sends the announces in the journal of a machine that no longer runs an assigner to the primary assigner. It returns when
// none is left, or when ctx is canceled. It is internal to Signpost, and may change.
func ForwardJournalOn(ctx context.Context, h host.Host, cfg Config, primaryURL string) error {
	if cfg.Announces.Journal == "" {
		return nil
	}
	cfg.host = h
	cfg = cfg.withDefaults()
	hc := httpclients.Member(h)
	defer hc.CloseIdleConnections()
	links := delivery.Links{Send: withDetour(h, message.NewSender(hc).Send)}
	return delivery.ForwardJournal(ctx, cfg.Announces.Journal, primaryURL, links, cfg.CallTimeout, cfg.Logger)
}
