package indexer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/signpost-index/signpost/indexer/internal/restore"
	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/features/filter"
	"github.com/signpost-index/signpost/store"
)

// localKeys adapts the store to filter.Source.
type localKeys struct {
	*store.Store
	restored *restore.Tracker
}

// OpenKeys implements filter.Source. It fails while the indexer is catching up after a restore from a snapshot, because
// a frontend would wrongly treat a missing fingerprint as proof that the content does not exist.
func (k localKeys) OpenKeys(ctx context.Context, follower string) (filter.Opened, error) {
	if err := k.restored.MissError(); err != nil {
		return filter.Opened{}, fmt.Errorf("%w: %w", filter.ErrGone, err)
	}
	o, err := k.Store.OpenKeys(ctx, follower)
	return filter.Opened(o), err
}

func (k localKeys) ResumeKeys(epoch, follower string, from uint64) (filter.Opened, error) {
	o, err := k.Store.ResumeKeys(epoch, follower, from)
	return filter.Opened(o), err
}

func (k localKeys) FollowKeys(ctx context.Context, epoch, follower string, from uint64) ([]uint64, time.Duration, error) {
	keys, lease, err := k.Store.FollowKeys(ctx, epoch, follower, from)
	if errors.Is(err, store.ErrKeysGone) {
		err = fmt.Errorf("%w: %w", filter.ErrGone, err)
	}
	return keys, lease, err
}

// keysToken returns the token with which frontends prove that they have the index secret. It returns "" if the indexer
// does not serve fingerprints.
func (ix *Indexer) keysToken() string {
	if len(ix.cfg.IndexSecret) == 0 || ix.cfg.NoFilter {
		return ""
	}
	return keyset.Token(ix.cfg.IndexSecret)
}
