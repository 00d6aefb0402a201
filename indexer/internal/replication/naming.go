package replication

// This file is a member's part in the migration of a pool (doc/engineers/migration.md). While its store has unnamed items, it asks the
// other members which of its publishers they list too. For each publisher, the member with the lowest lot calls store.NameMigrated.

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store"
)

const (
	namingPause = 500 * time.Millisecond
	// maxNamings limits the publishers that a member names concurrently. A small one mostly waits for disks to sync.
	maxNamings = 8
	// maxAsked limits the members that are asked concurrently.
	maxAsked = 64
	// namingPatience is how long a member waits for the others before it warns, and between its warnings.
	namingPatience = 15 * time.Second
	// migratedEntriesWait is how long a member waits for the offers of those with which it has named its items.
	migratedEntriesWait = time.Minute
)

var errOtherMember = errors.New("another indexer responds at its address")

// runNaming returns when all of the store's migrated items have names, or ctx ends.
func (m *Member) runNaming(ctx context.Context) {
	local, log := m.cfg.Store.Migration, m.cfg.Log
	start, publishers := time.Now(), len(local.Unnamed())
	if publishers == 0 {
		return
	}
	log.Info("migrating the pool: lookups work, but new advertisements wait until the members have compared their records",
		"publishers", publishers)
	warned := start
	for ok := true; ok; ok = wait.For(ctx, namingPause) {
		err := local.Scan(ctx)
		if err == nil {
			m.hasScanned.Store(true)
			err = m.nameAll(ctx)
		}
		left := len(local.Unnamed())
		if left == 0 {
			log.Info("migrated this indexer's part of the pool", "publishers", publishers, "elapsed", time.Since(start))
			return
		}
		level := slog.LevelDebug
		if err != nil && time.Since(warned) >= namingPatience {
			level, warned = slog.LevelWarn, time.Now()
		}
		if err != nil && ctx.Err() == nil {
			log.Log(ctx, level, "the migration of the pool is waiting", "publishers", left, "err", err)
		}
	}
}

func (m *Member) listUnnamed() unnamedList {
	publishers := m.cfg.Store.Migration.Unnamed()
	if len(publishers) > 0 && !m.hasScanned.Load() {
		return unnamedList{IsScanning: true}
	}
	slices.Sort(publishers) // the members' lists must overlap even if they are cut short
	return unnamedList{Publishers: publishers[:min(len(publishers), maxPublishers)]}
}

// nameAll names the items of the publishers for which this member has the lowest lot. Its error also says whom the others wait for.
func (m *Member) nameAll(ctx context.Context) error {
	listers, absence := m.findUnnamed(ctx)
	var group errgroup.Group
	group.SetLimit(maxNamings)
	for _, publisher := range m.listUnnamed().Publishers {
		// An absent member's items would be stored twice. That is so anyway once the pool has named the others.
		if absence != nil && !m.hasNamedOwner(publisher) || !drawsLowest(publisher, m.cfg.Self, listers[publisher]) {
			continue
		}
		members := []store.MigratingMember{localStore{m.cfg.Store.Migration, m}}
		for _, other := range listers[publisher] {
			members = append(members, other)
		}
		group.Go(func() error { return store.NameMigrated(ctx, publisher, members) })
	}
	return errors.Join(group.Wait(), absence)
}

// findUnnamed returns the other members that are ready to name items, by publisher and ID. The error names one that may have further items.
func (m *Member) findUnnamed(ctx context.Context) (listers map[peer.ID]map[peer.ID]remoteStore, absence error) {
	members, absence := m.cfg.Migrating()
	listers = make(map[peer.ID]map[peer.ID]remoteStore)
	var mu sync.Mutex
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(members)), func(id peer.ID) bool { return lost.IsURL(members[id]) })
	_, errs := fetch.All(ids, maxAsked, func(id peer.ID) (list unnamedList, err error) {
		other := remoteStore{m: m, url: members[id]}
		if route := m.routeTo(id); route != "" && m.cfg.Members()[id] == other.url {
			other.url = route
		}
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if err := m.call(ctx, other.url+unnamedPath, id, &list); err != nil {
			return list, fmt.Errorf("indexer %s does not respond; start it, or remove it from the pool if it is gone for good: %w", id, err)
		}
		if list.IsScanning {
			return list, fmt.Errorf("indexer %s is still reading its records; its log shows the progress", id)
		}
		mu.Lock()
		defer mu.Unlock()
		for _, publisher := range list.Publishers {
			if listers[publisher] == nil {
				listers[publisher] = make(map[peer.ID]remoteStore)
			}
			listers[publisher][id] = other
		}
		return list, nil
	})
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		absence = errs[i]
	}
	return listers, absence
}

// awaitMigratedEntries keeps the member from reading a chain until its log has the given entries. The members can name their items before
// they have connected to each other's streams, and a reader that does not know of a migrated item fetches its content again.
func (m *Member) awaitMigratedEntries(publisher peer.ID, lengths segment.Lengths) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.chains[publisher]
	if c == nil {
		return
	}
	c.migrated = lengths
	time.AfterFunc(migratedEntriesWait, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		c.migrated = nil
		m.reconsider(publisher)
	})
}

// noteMigratedEntries ends that wait if the entries have arrived.
func (m *Member) noteMigratedEntries(publisher peer.ID) {
	m.mu.Lock()
	c := m.chains[publisher]
	var awaited segment.Lengths
	if c != nil {
		awaited = c.migrated
	}
	m.mu.Unlock()
	if awaited == nil {
		return
	}
	own := m.logs.Lengths(publisher)
	for id, length := range awaited {
		if own[id] < length {
			return
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	c.migrated = nil
}

// hasNamedOwner reports whether a connected member has a publisher's log, and is not waiting for names.
func (m *Member) hasNamedOwner(publisher peer.ID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		if log := l.logs[publisher]; log != nil && !log.offer.IsUnnamed {
			return true
		}
	}
	return false
}

// drawsLowest reports whether self has a lower lot for a publisher than all others. The lots spread the work over the members.
func drawsLowest(publisher, self peer.ID, others map[peer.ID]remoteStore) bool {
	own := sha256.Sum256([]byte(publisher + self))
	for id := range others {
		if lot := sha256.Sum256([]byte(publisher + id)); slices.Compare(lot[:], own[:]) < 0 {
			return false
		}
	}
	return true
}
