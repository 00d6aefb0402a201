package maintenance

import (
	"context"
	"errors"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/store"
)

// progressScan is the maximum number of pending ads that Progress examines to find ads whose processing has failed.
const progressScan = 10_000

// Progress implements admin.IngestOperator.
func (o *Operator) Progress(_ context.Context, publisher peer.ID) (admin.Progress, error) {
	st := o.cfg.Store
	p := st.ProgressSummary(publisher)
	out := admin.Progress{
		Publisher: publisher, Addrs: st.PublisherAddrs(publisher),
		Mark: apiform.CID(p.Mark.Ad), MarkTime: p.MarkTime, Durable: apiform.CID(st.DurableProgressSummary(publisher).Mark.Ad),
		Above: p.AppliedCount, Pending: p.Pending,
	}
	out.LastError, out.LastErrorTime = st.PublisherError(publisher)
	status, known := o.cfg.Ingester.Status(publisher)
	if known && status.Scan != nil {
		out.Running = session(status)
	}
	for _, sc := range p.Scans {
		if sc.Trouble.Attempts > 0 {
			out.Gaps = append(out.Gaps, trouble(sc.Next, sc.Trouble))
		}
	}
	ads, err := st.Backlog(publisher, 0, progressScan)
	if err != nil {
		return out, err
	}
	for _, a := range ads {
		if a.Trouble.Attempts > 0 && len(out.Delayed) < admin.MaxTrouble {
			out.Delayed = append(out.Delayed, trouble(a.Ad, a.Trouble))
		}
	}
	out.NextTry = status.NextTry
	if len(out.Addrs) > 0 || out.Mark != "" || out.Pending > 0 || len(p.Scans) > 0 {
		return out, nil
	}
	if !known {
		return out, fmt.Errorf("publisher %w", admin.ErrNotFound)
	}
	out.NeverFetched = true
	if out.LastError == "" && len(status.ScanHistory) > 0 {
		last := status.ScanHistory[0]
		out.LastError, out.LastErrorTime = last.Error, last.StartTime
	}
	return out, nil
}

func session(s ingest.SyncStatus) *admin.Session {
	out := &admin.Session{Since: s.Scan.StartTime, Scanned: s.Scan.AdsScanned}
	if p := s.Processing; p != nil {
		out.Done, out.Failed, out.CurrentAd = p.AdsProcessed, p.ErrorCount, p.CurrentAd
	}
	if d := s.Download; d != nil {
		out.Bytes, out.Multihashes = d.BytesDownloaded, d.MultihashCount
	}
	return out
}

func trouble(ad cid.Cid, t store.Trouble) admin.Trouble {
	return admin.Trouble{Ad: ad.String(), Attempts: int(t.Attempts), Since: t.Since, Next: t.Next, Reason: t.Reason}
}

// Requeue implements admin.IngestOperator.
func (o *Operator) Requeue(_ context.Context, ad cid.Cid) error {
	publisher, err := o.cfg.Ingester.Requeue(ad)
	if err == nil {
		o.cfg.Log.Info("ad requeued on request", "publisher", publisher, "ad", ad)
	}
	return adError(err)
}

// Skip implements admin.IngestOperator.
func (o *Operator) Skip(_ context.Context, publisher peer.ID, ad cid.Cid, reason string) error {
	return adError(o.cfg.Ingester.Skip(publisher, ad, reason))
}

// adError wraps an ingester error in the corresponding admin sentinel.
func adError(err error) error {
	switch {
	case errors.Is(err, ingest.ErrNotRejected), errors.Is(err, ingest.ErrNotPending):
		return fmt.Errorf("%w: %w", admin.ErrNotFound, err)
	case errors.Is(err, store.ErrNotOwner):
		return apiform.ErrNotOwner
	case errors.Is(err, ingest.ErrBusy), errors.Is(err, store.ErrLogBusy):
		return fmt.Errorf("%w: %w", admin.ErrBusy, err)
	}
	return err
}
