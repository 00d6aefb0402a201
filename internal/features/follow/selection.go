package follow

// This file applies Config.Only to the publishers that the local index already has.
//
// Not announcing such a publisher is not enough, because indexers resume and poll the chains that they have. A selector therefore stops
// each stored publisher that a followed index lists and Config.Only does not select. The stop ends when the publisher is selected, or
// announces to the local index itself. It does not end when the local index stops following. The decisions are stored as described at
// poolpolicy.UnselectedPrefix.

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
)

const (
	maxDecisions  = 50_000
	maxAnnouncers = 10_000 // publishers whose announces are remembered before there is a decision about them
	maxRemovable  = 10_000 // length of admin.FollowSelection.Removable
	maxNamedIDs   = 5      // IDs in a message
)

// Enforcer is the part of the local index that stops publishers. Its methods must be safe for concurrent use.
type Enforcer interface {
	// ChangeDecisions lets change edit the values with poolpolicy.UnselectedPrefix. It then stores and applies them.
	ChangeDecisions(change func(values map[string]string)) error
	// Stops reports whether the decisions stop a publisher.
	Stops(publisher peer.ID) bool
	// HasPublisher reports whether the local index has a publisher's chain. It may miss some while KnowsPublishers returns false.
	HasPublisher(publisher peer.ID) bool
	KnowsPublishers() bool
	// MayHaveProvider returns false if the local index is known to have no content of a provider.
	MayHaveProvider(provider peer.ID) bool
}

// selector maintains the stored decisions. In this file, it decides which publishers are stopped.
type selector struct {
	only       []peer.ID
	enforcer   Enforcer
	log        *slog.Logger
	announcers *lru.Cache[peer.ID, struct{}]
	status     atomic.Pointer[admin.FollowSelection] // never nil
	failures   wait.Streak

	// See own.go.
	keepsShare bool
	site       Site
	direct     *lru.Cache[peer.ID, struct{}]
	storedOwn  atomic.Pointer[map[peer.ID]bool] // never nil

	changing wait.Mutex                                // serializes the method change, including its write to disk
	relays   atomic.Pointer[map[poolpolicy.Relay]bool] // the stored ones (relay.go); never nil

	// See lacks.go.
	caughtUpValue string
	wasCaughtUp   atomic.Bool // poolpolicy.SyncKey has that value
	syncFailures  wait.Streak
}

func newSelector(cfg Config) *selector {
	s := &selector{only: cfg.Only, enforcer: cfg.Enforcer, log: cfg.Logger, keepsShare: cfg.KeepsShare, site: cfg.Site}
	s.announcers, _ = lru.New[peer.ID, struct{}](maxAnnouncers) // it fails only for an invalid size
	s.direct, _ = lru.New[peer.ID, struct{}](maxAnnouncers)
	s.storedOwn.Store(new(map[peer.ID]bool))
	s.relays.Store(new(map[poolpolicy.Relay]bool))
	s.caughtUpValue = caughtUpValue(cfg)
	s.status.Store(new(admin.FollowSelection))
	return s
}

// change is like Enforcer.ChangeDecisions, and also updates the selector's view of the relays and of poolpolicy.SyncKey.
func (s *selector) change(edit func(values map[string]string)) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	var stored map[string]string
	err := s.enforcer.ChangeDecisions(func(values map[string]string) {
		edit(values)
		stored = maps.Clone(values)
	})
	if err == nil {
		s.relays.Store(new(poolpolicy.RelaysIn(stored)))
		s.wasCaughtUp.Store(stored[poolpolicy.SyncKey] == s.caughtUpValue)
	}
	return err
}

// providersByPublisher has the providers of each publisher that a followed index lists.
type providersByPublisher map[peer.ID][]peer.ID

// runSelector updates the decisions until ctx ends.
func (f *Follower) runSelector(ctx context.Context) {
	// The first update is immediate, so that the indexers keep their share before the first followed content arrives.
	for pause := time.Duration(0); wait.For(ctx, pause); {
		pause = surveyInterval
		if !f.site.Active() {
			continue
		}
		start := time.Now()
		listed, complete := make(providersByPublisher), true
		for _, t := range f.trackers {
			status := t.status.Load()
			complete = complete && !status.LastRead.IsZero() && status.Error == ""
			if len(f.selector.only) > 0 || f.selector.status.Load().Stopped > 0 {
				t.directory.addTo(listed)
			}
		}
		f.recordSync(complete)
		f.selector.update(listed, complete)
		pause = max(surveyInterval, surveyPauseFactor*min(time.Since(start), surveyInterval))
	}
}

// NoteAnnounce must be called before the local index checks its policy for an announce. It resumes a stopped publisher.
func (f *Follower) NoteAnnounce(a message.Announce) {
	s, publisher := f.selector, a.Publisher.ID
	if s.keepsShare && a.Direct {
		s.direct.Add(publisher, struct{}{})
	}
	if len(s.only) > 0 {
		s.announcers.Add(publisher, struct{}{})
	}
	if s.stops(publisher) {
		// After an error, the next update tries again and logs it.
		_ = s.enforcer.ChangeDecisions(func(values map[string]string) { values[decisionKey(publisher)] = poolpolicy.Announces })
	}
}

func decisionKey(publisher peer.ID) string { return poolpolicy.UnselectedPrefix + publisher.String() }

func (s *selector) stops(publisher peer.ID) bool {
	return s.enforcer != nil && s.enforcer.Stops(publisher)
}

func (s *selector) isNamed(id peer.ID) bool { return slices.Contains(s.only, id) }

// update stores the decisions for the current lists, and publishes the status. complete is false if a list is unavailable.
func (s *selector) update(listed providersByPublisher, complete bool) {
	final := complete && len(s.only) > 0 && s.enforcer.KnowsPublishers()
	selected, unselected := slices.Clone(s.only), []peer.ID(nil)
	for publisher, providers := range listed {
		if len(s.only) == 0 || s.isNamed(publisher) || slices.ContainsFunc(providers, s.isNamed) {
			selected = append(selected, publisher)
		} else if s.enforcer.HasPublisher(publisher) {
			unselected = append(unselected, publisher)
		}
	}
	var stopped, storedOwn []peer.ID
	own := s.ownToStore()
	err := s.enforcer.ChangeDecisions(func(values map[string]string) {
		s.decide(values, selected, unselected)
		if s.keepsShare {
			decideOwn(values, own)
			storedOwn = publishersWith(values, poolpolicy.Own)
		}
		if final {
			values[poolpolicy.SelectionKey] = poolpolicy.SelectionDigest(s.only)
		}
		stopped = StoppedIn(values)
	})
	if level := s.failures.Level(err, slog.LevelWarn); err != nil {
		s.log.Log(context.Background(), level, "cannot apply --follow-only; will retry", "err", err)
		return
	}
	ownSet := make(map[peer.ID]bool, len(storedOwn))
	for _, publisher := range storedOwn {
		ownSet[publisher] = true
	}
	s.storedOwn.Store(&ownSet)
	status := &admin.FollowSelection{Complete: final, Stopped: len(stopped)}
	if complete && len(listed) > 0 {
		status.Unmatched = s.unmatched(listed)
	}
	if final && len(listed) > 0 {
		status.Removable = s.removable(listed, stopped)
	}
	before := s.status.Swap(status)
	if len(status.Unmatched) > 0 && !slices.Equal(before.Unmatched, status.Unmatched) {
		s.log.Warn("--follow-only has IDs that no followed index lists as a publisher or provider", "ids", text.All(status.Unmatched))
	}
	if len(status.Removable) > 0 && len(before.Removable) == 0 {
		s.log.Info("--follow-only has stopped publishers", "publishers", status.Stopped,
			"remedy", advice.Textf("to free their space, run %s", advice.StoreRemoveUnfollowed.With()))
	}
}

// decide edits the decisions. It keeps those about other publishers, so that an unavailable list resumes nothing.
func (s *selector) decide(values map[string]string, selected, unselected []peer.ID) {
	if len(s.only) == 0 {
		maps.DeleteFunc(values, func(key, value string) bool {
			return key == poolpolicy.SelectionKey || value == poolpolicy.Announces || value == poolpolicy.Own && !s.keepsShare
		})
	}
	for _, publisher := range selected {
		if key := decisionKey(publisher); values[key] != poolpolicy.Own {
			delete(values, key)
		}
	}
	for _, publisher := range unselected {
		key := decisionKey(publisher)
		switch {
		case values[key] == poolpolicy.Own, values[key] == "" && len(values) >= maxDecisions:
		case s.announcers.Contains(publisher):
			values[key] = poolpolicy.Announces
		case values[key] == "":
			values[key] = poolpolicy.Stopped
		}
	}
}

// StoppedIn returns the publishers that the given decisions stop.
func StoppedIn(values map[string]string) []peer.ID { return publishersWith(values, poolpolicy.Stopped) }

// unmatched returns the IDs in Config.Only that select no publisher.
func (s *selector) unmatched(listed providersByPublisher) []peer.ID {
	ids := slices.Clone(s.only)
	for publisher, providers := range listed {
		ids = slices.DeleteFunc(ids, func(id peer.ID) bool { return id == publisher || slices.Contains(providers, id) })
	}
	return ids
}

// removable returns the providers of the stopped publishers, except those that have another publisher or are one.
func (s *selector) removable(listed providersByPublisher, stopped []peer.ID) []peer.ID {
	candidates := make(map[peer.ID]bool)
	for _, publisher := range stopped {
		for _, provider := range listed[publisher] {
			candidates[provider] = true
		}
		if listed[publisher] == nil {
			candidates[publisher] = true
		}
	}
	for publisher, providers := range listed {
		if !s.enforcer.Stops(publisher) {
			for _, provider := range providers {
				delete(candidates, provider)
			}
		}
	}
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(candidates)), func(id peer.ID) bool {
		return !s.enforcer.MayHaveProvider(id) || s.enforcer.HasPublisher(id) && !s.enforcer.Stops(id)
	})
	return ids[:min(len(ids), maxRemovable)]
}

// DescribeUnmatched names the IDs in --follow-only that match nothing. It returns "" if there are none.
func DescribeUnmatched(s *admin.FollowSelection) string {
	if s == nil || len(s.Unmatched) == 0 {
		return ""
	}
	return "--follow-only " + text.Some(text.All(s.Unmatched), maxNamedIDs, ", ") + " matches no listed publisher or provider"
}
