package indexer

import (
	"context"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/store"
)

func (o local) Store(context.Context) (admin.StoreStatus, error) {
	s, err := o.ix.store.Stats()
	if err != nil {
		return admin.StoreStatus{}, err
	}
	return admin.StoreStatus{
		Postings: s.Postings, Records: s.Records, Garbage: s.Garbage,
		Multihashes: s.Multihashes, MultihashesError: s.MultihashesError,
		Bytes: admin.StoreBytes{
			Total: s.Bytes, Postings: s.PostingsBytes, Rows: s.RowsBytes, Records: s.RecordsBytes,
			Ledger: s.LedgerBytes, Log: s.LogBytes, Obsolete: s.ObsoleteBytes,
		},
		RemovedProviders: s.RemovedProviders, LostShare: s.LostShare,
		Job: o.ix.jobs.Last(),
	}, nil
}

func (o local) StartJob(_ context.Context, kind admin.JobKind) error {
	return o.ix.jobs.Start(kind)
}

func (o local) RemoveProvider(_ context.Context, provider peer.ID) error {
	known, err := o.ix.store.RemoveProvider(provider)
	if err != nil {
		return err
	}
	if !known {
		return fmt.Errorf("provider %w", admin.ErrNotFound)
	}
	o.ix.inventory.SweepSoon()
	o.ix.log.Warn("provider removed on request, with all its content", "provider", provider)
	return nil
}

// Reindex starts a resync of every publisher whose content the indexer can ingest.
func (o local) Reindex(context.Context) (done admin.Reindexed, err error) {
	if o.ix.store.Frozen() {
		return done, fmt.Errorf("%w: a frozen indexer cannot restore lost postings", admin.ErrFrozen)
	}
	for _, p := range o.ix.store.Publishers() {
		if why := o.ix.cannotReindex(p); why != nil {
			// Count the publisher as skipped only if it has content that could be lost. It has none if its chain was
			// never ingested, or was released.
			if at := o.ix.store.ProgressSummary(p); at.Mark.Ad.Defined() || at.AppliedCount > 0 || at.Pending > 0 {
				o.ix.log.Warn("cannot re-index publisher", "publisher", p, "err", why)
				done.PassedOver++
			}
			continue
		}
		if err := o.ix.store.AddRevisit(p, store.Revisit{All: true}); err != nil {
			return done, err
		}
		o.ix.liveness.Sync(peer.AddrInfo{ID: p})
		done.Publishers++
	}
	if err := o.ix.store.Sync(); err != nil {
		return done, err
	}
	o.ix.log.Info("reprocessing all ads on request", "publishers", done.Publishers, "passedOver", done.PassedOver)
	return done, nil
}

// reindexing returns the number of publishers whose ads still have to be reapplied. passedOver is how many of them this
// indexer cannot reindex.
func (ix *Indexer) reindexing() (remaining, passedOver int, err error) {
	publishers, err := ix.store.ReapplyingOf()
	for p, lost := range publishers {
		if lost || ix.cannotReindex(p) != nil {
			passedOver++
		}
	}
	return len(publishers), passedOver, err
}

// cannotReindex returns the reason why this indexer cannot reapply a publisher's ads, or nil if it can. It does not
// consider whether the indexer is frozen.
func (ix *Indexer) cannotReindex(p peer.ID) error {
	if a, ok := ix.store.Assignment(p); ok && a.Role == store.RoleHolder {
		return errClosedHere
	}
	if len(ix.store.PublisherAddrs(p)) == 0 {
		return ingest.ErrUnknownPublisher
	}
	return ix.policy.Admit(p)
}

var errClosedHere = errors.New("this indexer only keeps the publisher's older content, and ingests no new content from it")

func (o local) MarkWhole(_ context.Context, force bool) error {
	if !force {
		if err := o.ix.checkRestoreComplete(); err != nil {
			return err
		}
	}
	if err := o.ix.store.MarkWhole(); err != nil {
		return err
	}
	o.ix.restored.End("marked as complete")
	o.ix.log.Warn("store marked as complete on request: lookups without results report a normal miss again")
	return nil
}

// checkRestoreComplete returns ErrBusy if lost content may not have been restored yet.
func (ix *Indexer) checkRestoreComplete() error {
	// After a restore from a snapshot, ignore running syncs unless the store is also damaged. An operator marks the
	// store as complete in order to stop waiting for publishers that are gone. The syncs of those publishers would
	// never finish.
	onlyRestored := ix.restored.MissError() != nil && ix.store.Condition().LostShare == 0
	_, passedOver, err := ix.reindexing()
	switch n := len(ix.ingester.Syncing()); {
	case err != nil:
		return err
	case passedOver > 0:
		return fmt.Errorf("%w: the lost postings of %s cannot be restored, because this indexer no longer ingests from those "+
			"publishers, or they no longer serve the content; use force to accept the loss",
			admin.ErrBusy, text.Count(passedOver, "publisher"))
	case n > 0 && !onlyRestored:
		return fmt.Errorf("%w: %d publishers are still being synced", admin.ErrBusy, n)
	}
	return nil
}
