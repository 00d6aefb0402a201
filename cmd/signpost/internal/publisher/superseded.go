package publisher

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// Dropping a CID from a list takes two changes. The first advertises the other CIDs of its part again, and the second removes
// the superseded part. This file makes the second change once the indexes have indexed the first. The previous version of a file or
// directory is treated like such a part.

const (
	// supersededInterval is how often a running publisher checks whether it can remove superseded parts.
	supersededInterval = 5 * time.Second
	// laggingLimit is how long an index may delay the removal before the user is told.
	laggingLimit = time.Minute
	// unconfirmedLimit is how long superseded parts stay if the progress of the indexes is unknown.
	unconfirmedLimit = time.Hour
)

// errLagging means that an index reports that it still needs the superseded parts. They then stay without a time limit, because a
// frozen index would apply the removal but never the replacement.
var errLagging = errors.New("has not indexed the new version")

// KeepRemovingSuperseded removes the superseded parts that no order waits for, until ctx is done. These include the parts that an
// interrupted run has left.
func (s *Server) KeepRemovingSuperseded(ctx context.Context) error {
	var (
		oldest   *publish.Superseded // the parts to remove at the deadline
		deadline time.Time
		failures int // consecutive attempts that have failed
	)
	for wait.For(ctx, supersededInterval) {
		parts := s.Publisher.Superseded()
		if parts == nil {
			oldest, failures = nil, 0
			continue
		}
		err := s.checkIndexes(ctx, parts.Head)
		if oldest == nil || errors.Is(err, errLagging) {
			oldest, deadline = parts, time.Now().Add(unconfirmedLimit)
		}
		if time.Now().After(deadline) {
			parts, err = oldest, nil
		} else if s.waiting.Load() > 0 {
			continue // storetheindex reports only its newest advertisement, so an order would not recognize the head that it awaits
		}
		if err == nil {
			_, err = s.removeSuperseded(ctx, parts, s.Reporter)
		}
		if err == nil {
			oldest, failures = nil, 0
			continue
		}
		failures++
		if failures == int(laggingLimit/supersededInterval) {
			s.Reporter.trouble(fmt.Errorf("CIDs that were dropped are still advertised: %w", err))
		}
	}
	return nil
}

// finishUpdates removes the superseded parts for an order with --wait, and waits until the removal is indexed.
func (s *Server) finishUpdates(ctx context.Context, o Order, watches []*IndexWatch, say *Reporter) error {
	parts := s.Publisher.Superseded()
	if parts == nil {
		return nil
	}
	start := time.Now()
	for attempt := 1; ; attempt++ {
		err := s.checkIndexes(ctx, parts.Head)
		if err == nil {
			break
		}
		if len(o.Remove) > 0 && len(o.awaited) == 0 {
			return nil // the parts are those of an earlier order, and this one is complete
		}
		if time.Since(start) > laggingLimit || !wait.For(ctx, wait.Backoff(attempt, watchInterval, longPollFor)) {
			return fmt.Errorf("CIDs that were dropped are still advertised: %w; "+
				"a running publisher or the next run withdraws them", err)
		}
	}
	head, err := s.removeSuperseded(ctx, parts, say)
	if err != nil {
		return err
	}
	return s.waitIndexed(ctx, o, watches, head)
}

// removeSuperseded removes the parts, announces the change, and returns the new head.
func (s *Server) removeSuperseded(ctx context.Context, parts *publish.Superseded, say *Reporter) (cid.Cid, error) {
	ad, err := s.Publisher.RemoveSuperseded(ctx, parts)
	if err != nil {
		return cid.Undef, err
	}
	if ad.Defined() {
		say.event("withdrawn", map[string]any{"ad": ad.String()}, "withdrew the CIDs that are no longer listed (ad %s)", ad)
	}
	_, _ = s.announce(ctx, s.latestOrder().Announce, say, true) // KeepAnnouncing retries
	head, err := s.Publisher.Head(ctx)
	if err != nil {
		return cid.Undef, err
	}
	return head.Head, nil
}

// latestOrder returns the order whose --find and --announce name the indexes that have the superseded parts.
func (s *Server) latestOrder() *Order {
	if o := s.lastAddOrder.Load(); o != nil {
		return o
	}
	return &s.Own
}

// checkIndexes returns nil if some index has indexed the chain up to head, and every other one has too or lacks this provider. It
// asks the indexes in --find, and also those in --announce, which need not report their progress.
func (s *Server) checkIndexes(ctx context.Context, head cid.Cid) error {
	o := s.latestOrder()
	watches, err := s.newWatches(o.Find, s.Reporter)
	if err != nil {
		return err
	}
	optional := make(map[*IndexWatch]bool) // receivers that are running, so that an error means that they serve no status
	for _, to := range o.Announce {
		if to == toGossip {
			continue
		}
		base := strings.TrimRight(s.receiverURL(ctx, to), "/")
		base = strings.TrimSuffix(strings.TrimSuffix(base, "/announce"), "/ingest")
		receivers, _ := s.newWatches(base, s.Reporter) // the announce reports an invalid URL
		for _, w := range receivers {
			if !slices.ContainsFunc(watches, func(other *IndexWatch) bool { return other.Client.String() == w.Client.String() }) {
				answer, _ := s.answers.Load(to)
				optional[w] = answer == head
				watches = append(watches, w)
			}
		}
	}

	var errs []error
	confirmed := false
	for _, w := range watches {
		indexed, err := s.checkIndex(ctx, w, head)
		confirmed = confirmed || indexed
		if err != nil && (errors.Is(err, errLagging) || !optional[w]) {
			errs = append(errs, err)
		}
	}
	if !confirmed && len(errs) == 0 {
		return errors.New("no index has confirmed the new version")
	}
	return errors.Join(errs...)
}

// checkIndex reports whether one index has indexed the chain up to head. It returns false and no error if the index serves nothing
// of this provider, and so has nothing to lose.
func (s *Server) checkIndex(ctx context.Context, w *IndexWatch, head cid.Cid) (indexed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, unresponsiveLimit)
	defer cancel()
	if w.isCompleteUncached(ctx, head) {
		return true, nil
	}
	info, ads, err := w.fetchStatus(ctx, s.Publisher.ProviderID(), head, []cid.Cid{head})
	switch {
	case len(ads) > 0 && ads[0].Complete:
		return true, nil
	case info != nil:
		return false, fmt.Errorf("%s %w", w.Client, errLagging)
	case err == nil || errors.As(err, new(*find.DeniedError)):
		return false, nil
	}
	return false, fmt.Errorf("%s does not report its progress", w.Client)
}
