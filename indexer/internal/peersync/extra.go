package peersync

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store"
)

// A holder may have applied advertisements beyond its ranges, because they finish out of order. An owner normally replaces that holder
// once its checkpoint has passed them. An owner that is stuck before them never gets there, although it may have applied all of them.
// When a member reports that it is stuck, the holder therefore lists its extra advertisements, and the owners look them up in their
// ledgers. Both report the digest of the list, which holdings.Compare then matches. An empty list is useful too: it shows that the
// holder's checkpoint has passed the owner's only because it needs no entries.

// extraList is the list of a holder's extra advertisements. It cannot change while the indexer keeps its role.
type extraList struct {
	role   time.Time
	digest string // empty if the advertisements cannot be listed
	ads    store.ExtraAds
}

// extraCheck is the result of looking up another member's extra advertisements.
type extraCheck struct {
	digest string
	ads    store.ExtraAds
	ours   applied
	has    bool
}

// extraMatches holds the digests of the lists whose advertisements this indexer has. They are valid while it keeps its role.
type extraMatches struct {
	role    time.Time
	digests []string
}

// ExtraAds returns the values of admin.PublisherRole.ExtraAds and HasExtraAds. The caller must not modify the slice. The receiver may
// be nil.
func (r *Repairer) ExtraAds(role store.Assignment) (own string, has []string) {
	if r == nil {
		return "", nil
	}
	if all := r.matches.Load(); all != nil && (*all)[role.Publisher].role.Equal(role.Time) {
		has = (*all)[role.Publisher].digests
	}
	return r.failed.extraOf(role).digest, has
}

// compareExtraAds lists this indexer's extra advertisements and looks up those of the other members, until ctx ends. It is separate
// from compareFailures, because other members rely on the duration of that loop, and a list requires a scan of the ledger.
func (r *Repairer) compareExtraAds(ctx context.Context) {
	var errs wait.Streak
	var checks map[pair]extraCheck
	for wait.For(ctx, compareEvery) {
		start := time.Now()
		var err error
		if checks, err = r.checkExtraAds(ctx, checks); err == nil {
			err = r.listExtraAds(ctx)
		}
		level := errs.Level(err, slog.LevelWarn)
		if err != nil && ctx.Err() == nil {
			r.cfg.Log.Log(ctx, level, "cannot compare the ads that holders have beyond their ranges; will retry", "err", err)
		}
		if !wait.For(ctx, min(20*time.Since(start), maxPause)) {
			return
		}
	}
}

// listExtraAds lists the extra advertisements of the chains at which another member is stuck, unless they are listed already.
func (r *Repairer) listExtraAds(ctx context.Context) error {
	roles := make(map[peer.ID]time.Time)
	for _, m := range r.currentMembers() {
		for _, theirs := range m.failed().Publishers {
			if !theirs.Stuck {
				continue
			}
			role, _ := r.cfg.Store.Assignment(theirs.Publisher)
			if role.Role == store.RoleHolder && r.failed.extraOf(role).role.IsZero() {
				roles[theirs.Publisher] = role.Time
			}
		}
	}
	if len(roles) == 0 {
		return nil
	}
	lists, err := r.cfg.Store.Merger.ListExtraAds(ctx, slices.Collect(maps.Keys(roles)), ctx.Err)
	if err != nil {
		return err
	}
	for publisher, since := range roles {
		list := extraList{role: since}
		if ads, ok := lists[publisher]; ok {
			list.ads, list.digest = ads, digestOfExtra(ads)
		}
		r.failed.setExtra(publisher, list)
		r.cfg.Store.ChangeLog.Note(publisher)
	}
	return nil
}

func digestOfExtra(ads store.ExtraAds) string {
	return digestOf(slices.Concat([][]byte{ads.After.Bytes()}, ads.Keys))
}

// checkExtraAds looks up the extra advertisements that the other members have listed. It skips a member after an error, and returns
// the last error.
func (r *Repairer) checkExtraAds(ctx context.Context, previous map[pair]extraCheck) (_ map[pair]extraCheck, lastErr error) {
	current := make(map[pair]extraCheck)
	matches := make(map[peer.ID]extraMatches)
	for id, m := range r.currentMembers() {
		var err error
		for _, theirs := range m.failed().Publishers {
			if theirs.Extra == "" {
				continue
			}
			ours, keeps := r.appliedOf(theirs.Publisher)
			if !keeps || ours.holds {
				continue
			}
			p := pair{id, theirs.Publisher}
			check := previous[p]
			if err == nil {
				if check, err = r.checkExtra(ctx, m, theirs, ours, check); err != nil {
					lastErr = err
				}
			}
			current[p] = check
			if check.has && check.ours == ours {
				matches[p.publisher] = extraMatches{ours.role, append(matches[p.publisher].digests, check.digest)}
			}
		}
	}
	r.setMatches(matches)
	return current, lastErr
}

// checkExtra brings the check of one list up to date. It keeps the list, so that it can repeat the check while the holder is down.
// After an error, it returns the previous check.
func (r *Repairer) checkExtra(ctx context.Context, m *member, theirs failure, ours applied, previous extraCheck) (extraCheck, error) {
	check := extraCheck{digest: previous.digest, ads: previous.ads, ours: ours}
	if check.digest != theirs.Extra && m.responds() {
		list, err := m.failedAds(ctx, theirs.Publisher)
		if err != nil || list.Extra == nil {
			return previous, err
		}
		if len(list.Extra.Keys) > store.MaxExtraAds {
			return previous, fmt.Errorf("indexer %s has listed more than %d ads", m.id, store.MaxExtraAds)
		}
		check.ads, check.digest = *list.Extra, digestOfExtra(*list.Extra)
	}
	if check.digest == "" || check.digest == previous.digest && ours == previous.ours {
		return previous, nil
	}
	var err error
	if check.has, err = r.cfg.Store.Merger.HasExtraAds(theirs.Publisher, check.ads); err != nil {
		return previous, err
	}
	return check, nil
}

// setMatches replaces the matches that ExtraAds returns, and notes the differences in the change log.
func (r *Repairer) setMatches(matches map[peer.ID]extraMatches) {
	for _, m := range matches {
		slices.Sort(m.digests)
	}
	var before map[peer.ID]extraMatches
	if old := r.matches.Swap(&matches); old != nil {
		before = *old
	}
	for _, changed := range []map[peer.ID]extraMatches{before, matches} {
		for publisher := range changed {
			if a, b := before[publisher], matches[publisher]; !a.role.Equal(b.role) || !slices.Equal(a.digests, b.digests) {
				r.cfg.Store.ChangeLog.Note(publisher)
			}
		}
	}
}
