package indexer

import (
	"context"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/indexer/internal/intake"
	"github.com/signpost-index/signpost/indexer/internal/lag"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/indexer/internal/reading"
	"github.com/signpost-index/signpost/internal/features/fallback"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/store"
)

// withoutFalseMisses wraps the Finder of an indexer without a fallback. A miss is then inconclusive while followed content is missing.
func (ix *Indexer) withoutFalseMisses(local find.Finder) find.Finder {
	if len(ix.cfg.Follow) == 0 {
		return local
	}
	lacks := func() bool { return ix.follower.Lacks() } // the follower is created later
	return fallback.New(fallback.Config{Lacks: lacks, Allows: ix.policy.AllowedFromFallback, Logger: ix.log}).Finder(local)
}

// followSite implements follow.Site for a standalone indexer, so that the indexer keeps up with other indexes.
type followSite struct {
	store  *store.Store
	policy *policy.Keeper
	reader *reading.Reader
	lag    *lag.Watch
	intake *intake.Receiver
}

// Active implements follow.Site.
func (*followSite) Active() bool { return true }

// Allows implements follow.Site.
func (s *followSite) Allows(publisher, provider peer.ID) bool {
	return s.policy.MayFollow(publisher, provider)
}

// Progress implements follow.Site.
func (s *followSite) Progress() func(peer.ID) follow.Progress { return s.progress }

func (s *followSite) progress(publisher peer.ID) follow.Progress {
	st := s.store
	addrs := st.PublisherAddrs(publisher)
	mark, height, _ := st.Inventory.EstimatedHeight(publisher)
	if len(addrs) == 0 && !mark.Defined() {
		return follow.Progress{} // return early, to avoid store reads for many dead publishers
	}
	progress := st.ProgressSummary(publisher)
	p := follow.Progress{
		Mark:    progress.Mark.Ad,
		Done:    height + uint64(progress.AppliedCount),
		Pending: progress.Pending,
		Walking: len(progress.Scans) > 0,
		Lag:     s.lag.Of(publisher),
		Passed: func(ad cid.Cid) bool {
			state, known, err := st.AdState(ad)
			return err == nil && known && state.Publisher == publisher && state.Pos <= progress.Mark.Pos
		},
	}
	p.Readings, _ = s.reader.Of(publisher, "") // health reports a store that cannot be read
	p.Error, _ = st.PublisherError(publisher)
	if len(addrs) > 0 {
		p.Addr = addrs[0]
	}
	return p
}

// Announce implements follow.Site. If the publisher has no stored address, Announce stores the announced address. That
// is safe because the follower has just fetched a signed head from there. Ingest then treats the publisher as verified,
// and does not apply the rate limits that unverified publishers share.
func (s *followSite) Announce(ctx context.Context, a message.Announce) error {
	id := a.Publisher.ID
	if err := s.policy.Admit(id); err != nil {
		return err
	}
	if len(s.store.PublisherAddrs(id)) == 0 {
		if err := s.store.SetPublisherAddrs(id, []string{a.Publisher.Addrs[0].String()}); err != nil {
			return err
		}
	}
	_, err := s.intake.TakeAnnounce(ctx, a)
	return err
}
