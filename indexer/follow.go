package indexer

import (
	"context"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/internal/service/follow"
)

// newFollower returns the component that tracks the other indexes listed in Config.Follow. The list may be empty.
func (ix *Indexer) newFollower() (*follow.Follower, error) {
	return follow.New(follow.Config{
		URLs: ix.cfg.Follow, Interval: ix.cfg.FollowInterval, Site: followingSite{ix}, Head: follow.HeadsFrom(ix.client),
		Logger: ix.log, Registerer: ix.registry,
	})
}

// followingSite implements follow.Site for a standalone indexer.
type followingSite struct{ ix *Indexer }

func (followingSite) Active() bool { return true }

func (s followingSite) Allows(publisher, provider peer.ID) bool {
	return s.ix.policy.MayPublish(publisher, provider)
}

func (s followingSite) Progress() func(peer.ID) follow.Progress { return s.progress }

func (s followingSite) progress(publisher peer.ID) follow.Progress {
	st := s.ix.store
	addrs := st.PublisherAddrs(publisher)
	mark, height, _ := bulk.InventoryOf(st).EstimatedHeight(publisher)
	if len(addrs) == 0 && !mark.Defined() {
		return follow.Progress{} // return early, to avoid store reads for many dead publishers
	}
	progress := st.ProgressSummary(publisher)
	p := follow.Progress{
		Mark:    progress.Mark.Ad,
		Done:    height + uint64(progress.AppliedCount),
		Pending: progress.Pending,
		Walking: len(progress.Scans) > 0,
		Lag:     s.ix.lag.Of(publisher),
		Passed: func(ad cid.Cid) bool {
			state, known, err := st.AdState(ad)
			return err == nil && known && state.Publisher == publisher && state.Pos <= progress.Mark.Pos
		},
	}
	p.Error, _ = st.PublisherError(publisher)
	if len(addrs) > 0 {
		p.Addr = addrs[0]
	}
	return p
}

// Announce implements follow.Site. If the publisher has no stored address, Announce stores the announced address. That
// is safe because the follower has just fetched a signed head from there. Ingest then treats the publisher as verified,
// and does not apply the rate limits that unverified publishers share.
func (s followingSite) Announce(ctx context.Context, a message.Announce) error {
	id := a.Publisher.ID
	if err := s.ix.policy.Admit(id); err != nil {
		return err
	}
	if len(s.ix.store.PublisherAddrs(id)) == 0 {
		if err := s.ix.store.SetPublisherAddrs(id, []string{a.Publisher.Addrs[0].String()}); err != nil {
			return err
		}
	}
	_, err := s.ix.intake.TakeAnnounce(ctx, a)
	return err
}
