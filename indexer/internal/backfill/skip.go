package backfill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

// This file merges the other replicas of a chain before an operator skips a gap in it. The skip moves the checkpoint past all unread
// advertisements that are older than the gap. Another replica may have read some of those before the publisher lost the advertisement at
// the gap. After the skip, the checkpoints would be equal, and nothing would show that the content differs.

// skipWaitsFor is how long a request to skip a gap waits for its merge. The merge continues afterwards. The sum of skipWaitsFor and
// AskTimeout must stay below api.WriteTimeout.
const skipWaitsFor = 15 * time.Second

// skipMerge is a merge that must precede the skip of a gap.
type skipMerge struct {
	publisher peer.ID
	gap       cid.Cid
	sources   map[peer.ID]store.ChainSummary // the members whose replicas differ from this one

	done     chan struct{} // closed when err is final
	err      error         // why some replica was not merged
	reported atomic.Bool   // the operator has seen err
}

// skipMerges holds the latest skipMerge of each publisher. The zero value is ready for use.
type skipMerges struct {
	mu      sync.Mutex
	latest  map[peer.ID]*skipMerge
	waiting []*skipMerge // the merges that have not started
}

// add queues m and returns it. If the operator has not yet seen the result of an earlier merge for the same gap, add queues nothing, and
// returns the earlier merge.
func (s *skipMerges) add(m *skipMerge) *skipMerge {
	s.mu.Lock()
	defer s.mu.Unlock()
	if earlier := s.latest[m.publisher]; earlier != nil && earlier.gap == m.gap && !earlier.reported.Load() {
		return earlier
	}
	if s.latest == nil {
		s.latest = make(map[peer.ID]*skipMerge)
	}
	s.latest[m.publisher] = m
	s.waiting = append(s.waiting, m)
	return m
}

// takeWaiting returns the merges that have not started. The caller must run each one, and then close its done channel.
func (s *skipMerges) takeWaiting() []*skipMerge {
	s.mu.Lock()
	defer s.mu.Unlock()
	waiting := s.waiting
	s.waiting = nil
	return waiting
}

func (s *skipMerges) forget(publisher peer.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.latest, publisher)
}

// MergeBeforeSkip merges the replicas of a chain that differ from this one, and returns nil once the gap may be skipped. It returns
// admin.ErrBusy if the merge takes longer than skipWaitsFor.
//
// It also returns admin.ErrBusy if a member does not respond or the merge fails, unless acceptLoss is true. That choice
// exists because the member may never return, and a publisher's new advertisements can interrupt every attempt to merge.
func (c *Copier) MergeBeforeSkip(ctx context.Context, publisher peer.ID, gap cid.Cid, acceptLoss bool) error {
	m, err := c.planSkipMerge(ctx, publisher, gap)
	if err != nil || m == nil {
		c.skipMerges.forget(publisher)
		return err
	}
	m = c.skipMerges.add(m)
	c.Wake()
	const risk = "another replica may have advertisements that are older than the gap"
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(skipWaitsFor):
		return fmt.Errorf("%w: %s, and the indexer has not finished merging it; repeat the command in a few minutes", admin.ErrBusy, risk)
	case <-m.done:
	}
	if m.err != nil && !acceptLoss {
		m.reported.Store(true)
		return fmt.Errorf("%w: %s, and merging it has failed: %v; try again later, or add --accept-loss to skip the gap anyway",
			admin.ErrBusy, risk, m.err)
	}
	c.skipMerges.forget(publisher)
	return nil
}

// planSkipMerge compares this replica of a chain with those of the other members. It returns nil if no merge is needed.
func (c *Copier) planSkipMerge(ctx context.Context, publisher peer.ID, gap cid.Cid) (*skipMerge, error) {
	view := c.cfg.PoolMap.View()
	if len(c.cfg.IndexSecret) == 0 || !view.MayHave(publisher) {
		return nil, nil
	}
	ours, keeps, err := c.cfg.Store.Merger.Summary(publisher)
	if err != nil || !keeps {
		return nil, err
	}
	differs := func(theirs store.ChainSummary) bool {
		level := theirs.Mark == ours.Mark && theirs.Above+theirs.Pending == ours.Above+ours.Pending
		return theirs.Publisher == publisher && !level && mayAdd(theirs, ours)
	}
	m := &skipMerge{publisher: publisher, gap: gap, sources: make(map[peer.ID]store.ChainSummary), done: make(chan struct{})}
	members, answers, errs := c.askSummaries(ctx, view.Members(), []peer.ID{publisher})
	for i, member := range members {
		if errs[i] != nil {
			m.err = fmt.Errorf("indexer %s does not respond: %w", member, errs[i])
		} else if j := slices.IndexFunc(answers[i], differs); j >= 0 {
			m.sources[member] = answers[i][j]
		}
	}
	isLevelWithAll := len(m.sources) == 0 && m.err == nil
	if ctx.Err() != nil || isLevelWithAll {
		return nil, ctx.Err()
	}
	if len(m.sources) > 0 && !c.cfg.Policy.Replicates(publisher) {
		m.sources, m.err = nil, errors.New("the policy blocks the publisher")
	}
	return m, nil
}

// mergeForSkips runs the merges that MergeBeforeSkip has requested.
func (c *Copier) mergeForSkips(ctx context.Context) {
	for _, m := range c.skipMerges.takeWaiting() {
		for member, theirs := range m.sources {
			if err := c.mergeNow(ctx, member, theirs); err != nil {
				m.err = fmt.Errorf("indexer %s: %w", member, err)
			}
		}
		close(m.done)
	}
}

// mergeNow merges one member's replica of a chain, without waiting for the chain to stall.
func (c *Copier) mergeNow(ctx context.Context, member peer.ID, theirs store.ChainSummary) error {
	ours, keeps, err := c.cfg.Store.Merger.Summary(theirs.Publisher)
	if err != nil || !keeps || !mayAdd(theirs, ours) {
		return err
	}
	s := &stall{summary: ours, since: time.Now()}
	c.merger.stalls[theirs.Publisher] = s
	if _, err := c.mergeFrom(ctx, member, c.cfg.PoolMap.Members()[member], []store.ChainSummary{theirs}); err != nil {
		return err
	}
	if _, merged := s.merged[member]; !merged {
		return errors.New("the merge was interrupted")
	}
	if s.obstacle != "" {
		return errors.New(s.obstacle)
	}
	return nil
}
