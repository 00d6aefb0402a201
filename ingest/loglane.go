package ingest

// This file fetches the entries of the additions that a log of facts lists as unstored.

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

func (i *Ingester) isClosed(publisher peer.ID) bool {
	return i.reader != nil && i.cfg.Closed != nil && i.cfg.Closed(publisher)
}

// readLoggedBacklog implements backlogReader. A log has a single backlog, which is not due while the store accepts no content.
func (s *session) readLoggedBacklog(again bool, after job, limit int) ([]job, error) {
	if again || !s.i.cfg.Store.Takes(s.publisher) || s.i.isClosed(s.publisher) {
		return nil, nil
	}
	waiting, err := s.i.reader.Backlog(s.publisher, after.at, limit)
	now := time.Now()
	jobs := make([]job, len(waiting))
	for n, ad := range waiting {
		jobs[n] = job{at: ad.Position, entriesLink: ad.Entries}
		jobs[n].Ad, jobs[n].Trouble = ad.CID, resumeTrouble(ad.Trouble, now, s.longestBackoff())
	}
	return jobs, err
}

// loadEntries fetches the first entries block of each ad in one request. Those that do not arrive are fetched when they are needed.
func (l *lane) loadEntries(ctx context.Context, jobs []job) {
	if !l.i.cfg.Store.Takes(l.publisher) {
		return
	}
	links := make([]cid.Cid, 0, len(jobs))
	for _, j := range jobs {
		if j.entriesLink.Defined() {
			links = append(links, j.entriesLink)
		}
	}
	blocks := l.fetchMany(ctx, links, ipnihttp.HintEntryChunk)
	for n := range jobs {
		jobs[n].entries = blocks[jobs[n].entriesLink]
	}
}

// storeAddition fetches the entries of an addition, and makes them an item. It returns the number of multihashes read.
func (l *lane) storeAddition(ctx context.Context, j job) (verdict store.Verdict, mhs int, err error) {
	if err := l.acquireCPU(ctx); err != nil {
		return 0, 0, err
	}
	defer l.yieldCPU()
	upload, err := l.i.reader.Begin(l.publisher, j.Ad)
	if err == nil {
		defer upload.Close()
		l.yieldCPU()
		l.upload = upload
		mhs, err = l.copyEntries(ctx, j, upload.Entries, []byte(upload.Cursor), upload, upload.Commit)
		l.upload = nil
	}
	switch {
	case errors.Is(err, store.ErrNotWanted):
		return store.Superseded, mhs, nil
	case errors.Is(err, store.ErrFrozen) && !l.i.cfg.Store.Takes(l.publisher):
		return store.SkippedFrozen, mhs, nil // it stays in the backlog
	}
	return store.Applied, mhs, err
}

// awaitFollowers keeps a backlog from running ahead of the publisher's other owners. An express lane does not wait.
func (l *lane) awaitFollowers(ctx context.Context) error {
	if l.upload == nil || l.express || !l.upload.IsAhead() {
		return nil
	}
	l.releaseCPU()
	return l.upload.AwaitFollowers(ctx)
}

// rejectAddition gives up an addition whose entries are invalid or cannot be fetched. An item that it was to refill stays.
func (l *lane) rejectAddition(j job, no *rejection) error {
	kept, err := l.i.reader.Reject(l.publisher, j.Ad, no.Error())
	switch {
	case errors.Is(err, store.ErrNotWanted):
	case err != nil:
		return err
	case kept:
		l.i.log.Warn("cannot reapply ad", "publisher", l.publisher, "ad", j.Ad, "err", no)
	default:
		l.reportRejected(j.Ad, no.Error())
	}
	return nil
}

// reportRejected passes a rejection on to the log of the process, the sync status and the metrics.
func (s *session) reportRejected(ad cid.Cid, reason string) {
	reason = strings.TrimSuffix(reason, rejected.NoContent)
	s.i.log.Warn("ad rejected", "publisher", s.publisher, "ad", ad, "err", reason)
	s.st.refuse(ad, reason)
	s.recordOutcome(ad, store.Rejected)
}

// skipInLog implements Ingester.Skip.
func (i *Ingester) skipInLog(publisher peer.ID, ad cid.Cid, reason string) error {
	if !ad.Defined() {
		return fmt.Errorf("skip %s of %s: %w", ad, publisher, ErrNotPending)
	}
	_, err := i.reader.Reject(publisher, ad, rejected.Skipped+reason)
	if errors.Is(err, store.ErrNotWanted) {
		return fmt.Errorf("skip %s of %s: %w", ad, publisher, ErrNotPending)
	}
	if err == nil {
		i.log.Warn("ad skipped on request", "publisher", publisher, "ad", ad, "reason", reason)
	}
	return err
}
