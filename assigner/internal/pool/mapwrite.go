package pool

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// This file writes the pool map to the indexers.
//
// A map takes about 300 bytes per replica. A small pool sends it to every indexer. In a large pool, the traffic would
// grow with the product of publishers and indexers, so only mapKeepers indexers get the whole map, compressed. The
// other indexers get a summary that lists only the members. For both sizes of pool, a pause after each write keeps the
// mean traffic below mapBytesPerSecond.

const (
	// maxPlainTraffic limits the total bytes of one round of uncompressed maps. If sending the uncompressed map to
	// every indexer would take more, the map is compressed.
	maxPlainTraffic   = 16 << 20
	mapKeepers        = 3
	mapBytesPerSecond = 2 << 20

	// mapPause is the minimum interval between writes of the pool map when the members' state changes. Even without
	// such a change, the map is refreshed after mapAge, to record the progress of publishers.
	mapPause = time.Second
	mapAge   = time.Minute
	// finalMapTimeout bounds how long the shutdown waits for the last write.
	finalMapTimeout = 2 * time.Second
)

// MapWriter keeps the pool maps at the indexers current, with complete maps and with patches (mappatch.go).
type MapWriter struct {
	cfg       *Config
	registry  *Registry
	freshness *Freshness
	lost      *LostMembers
	mapReader *MapReader
	// roundDone is signalled after each round of Pool.Run.
	roundDone chan struct{}

	// writingMap is a semaphore that serializes writes of the pool map, and guards written. It is acquired before Registry.mu.
	writingMap chan struct{}
	written    writtenMap
}

func newMapWriter(cfg *Config, registry *Registry, freshness *Freshness, lost *LostMembers, mapReader *MapReader) *MapWriter {
	return &MapWriter{
		cfg: cfg, registry: registry, freshness: freshness, lost: lost, mapReader: mapReader,
		roundDone: make(chan struct{}, 1), writingMap: make(chan struct{}, 1),
	}
}

// mapWriteProgress tracks the writes of the pool map to one member.
type mapWriteProgress struct {
	sentRoster   string  // identifies the member list in the last pool map that was sent to the member
	storedRoster string  // the same for the last map that the member has accepted
	failure      failure // of the last write
}

// mapRecipient is a member to which the pool map is sent.
type mapRecipient struct {
	member *Member
	client Client
	roster string // identifies the member list in the map
}

// encodedMap is a pool map together with its JSON encoding, which all recipients share. The map is either uncompressed,
// compressed, or only a summary of the members.
type encodedMap struct {
	admin.PoolMap
	json string
	err  error
}

// encodedMapClient is a Client that can send a map without encoding it again.
type encodedMapClient interface {
	writeMap(ctx context.Context, json string) error
}

func encodeMap(m admin.PoolMap) *encodedMap {
	b, err := json.Marshal(m)
	return &encodedMap{m, string(b), err}
}

// sendable returns an error if indexers would refuse the map.
func (e *encodedMap) sendable() error {
	if e.err == nil && len(e.json) >= admin.MaxPoolMapBytes {
		return fmt.Errorf("the map's size is %d MiB, above the indexer's limit of %d MiB", len(e.json)>>20, admin.MaxPoolMapBytes>>20)
	}
	return e.err
}

// encodeMapFor returns the variant of the pool map to send to each recipient. A small pool sends the uncompressed map
// to all of them. In a large pool, the first mapKeepers recipients get the compressed map, and
// later ones get only a summary.
func encodeMapFor(m admin.PoolMap, recipients []mapRecipient) []*encodedMap {
	plain := encodeMap(m)
	forms := slices.Repeat([]*encodedMap{plain}, len(recipients))
	if plain.err != nil || len(plain.json)*len(recipients) <= maxPlainTraffic {
		return forms
	}
	for _, member := range m.Members {
		m.Summary = append(m.Summary, admin.MemberSummary{ID: member.ID, Find: member.Find, Plain: member.Plain})
	}
	m.Members = nil
	summary := encodeMap(m)
	m.Packed = poolmap.Pack(plain.json)
	packed := encodeMap(m)
	if len(plain.json) > poolmap.MaxUnpackedBytes {
		packed.err = fmt.Errorf("the map's uncompressed size is %d MiB, "+
			"above the limit of %d MiB", len(plain.json)>>20, poolmap.MaxUnpackedBytes>>20)
	}
	for i := range forms {
		forms[i] = summary
		if i < mapKeepers {
			forms[i] = packed
		}
	}
	return forms
}

// run writes the pool map whenever a write is due, and one last time when ctx is canceled.
func (mw *MapWriter) run(ctx context.Context) {
	var (
		version   uint64 // Registry.Version at the last write
		began     time.Time
		elapsed   time.Duration
		sent      int
		refreshed time.Time // when the stored maps were last known to be current
	)
	tick := time.Tick(mapPause)
	for {
		urgent := false
		select {
		case <-ctx.Done():
			if !began.IsZero() { // before the first write, the member list may be incomplete
				end, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalMapTimeout)
				defer cancel()
				mw.DistributeMap(end)
			}
			return
		case <-mw.lost.added:
			urgent = true
		case <-mw.roundDone:
		case <-tick:
			mw.lost.DropReplaced(time.Now())
		}
		now, current := time.Now(), mw.registry.Version()
		outdated, failed := mw.mapState()
		urgent = urgent || outdated && now.Sub(began) >= 2*elapsed
		pause := max(mapPause, min(20*elapsed, 10*time.Second), time.Duration(sent)*time.Second/mapBytesPerSecond)
		due := now.Sub(began) >= pause && (current != version || failed || now.Sub(refreshed) > mapAge)
		if !urgent && !due || !mw.freshness.mayPlan(now) {
			continue
		}
		if onlyOld := !urgent && !failed && current == version; onlyOld && mw.refreshMap(ctx) {
			refreshed = now
		} else if n, ok := mw.distributeMap(ctx, nil); ok {
			version, began, elapsed, sent = current, now, time.Since(now), n
			refreshed = now
		}
	}
}

// noteRound makes the writer check whether a write is due, because a round of Pool.Run has ended.
func (mw *MapWriter) noteRound() { wait.Wake(mw.roundDone) }

// memberListKey returns a string that identifies the current members. When the string changes, the indexers need a new
// pool map immediately. The caller holds Registry.mu.
func (mw *MapWriter) memberListKey() string {
	var b strings.Builder
	for _, n := range mw.registry.members {
		if n.facts != nil {
			b.WriteString(string(n.facts.ID) + n.listed().Find)
		}
	}
	return b.String()
}

// mapState reports whether the pool map must be sent again. The first result is true if a responding member has not
// been sent the current member list. The second is true if the last write to a responding member failed.
func (mw *MapWriter) mapState() (outdated, failed bool) {
	mw.registry.mu.Lock()
	defer mw.registry.mu.Unlock()
	roster := mw.memberListKey()
	for _, n := range mw.registry.members {
		if n.up() && !n.facts.Plain {
			outdated = outdated || n.mapWrite.sentRoster != roster
			failed = failed || n.mapWrite.failure.err != nil
		}
	}
	return outdated, failed
}

// introduce makes sure that a member has been sent the current member list, because it must know whom to ask for content. If the member
// has that list, introduce does not wait for a write in progress, which an unresponsive member can prolong.
func (mw *MapWriter) introduce(ctx context.Context, n *Member) {
	mw.registry.mu.Lock()
	isNeeded := n.facts != nil && !n.facts.Plain && n.mapWrite.storedRoster != mw.memberListKey()
	mw.registry.mu.Unlock()
	if !isNeeded {
		return
	}
	mw.distributeMap(ctx, func() bool {
		outdated, _ := mw.mapState()
		return outdated
	})
}

// DistributeMap writes the pool map to all responding indexers. A passive assigner writes none.
func (mw *MapWriter) DistributeMap(ctx context.Context) { mw.distributeMap(ctx, nil) }

// distributeMap implements DistributeMap. It first waits for any write in progress. It then calls the function needed,
// unless that is nil, and skips the write if the result is false. It returns the number of bytes sent, and whether it
// attempted a write.
func (mw *MapWriter) distributeMap(ctx context.Context, needed func() bool) (sent int, tried bool) {
	select {
	case mw.writingMap <- struct{}{}:
		defer func() { <-mw.writingMap }()
	case <-ctx.Done():
		return 0, false
	}
	if active, _ := mw.cfg.Active(); !active || !mw.mapReader.mapsRead(time.Now()) || needed != nil && !needed() {
		return 0, false
	}
	m, written, targets := mw.NewMap(time.Now())
	if len(targets) == 0 {
		return 0, false
	}
	var wg sync.WaitGroup
	largest := 0
	for i, form := range encodeMapFor(m, targets) {
		largest = max(largest, len(form.json))
		if form.sendable() == nil {
			sent += len(form.json)
		}
		wg.Go(func() { mw.writeMap(ctx, targets[i], form) })
	}
	wg.Wait()
	mw.cfg.Metrics.mapBytes.Set(float64(largest))
	mw.written = written
	return sent, true
}

// writeMap writes the map to one member, and records the result.
func (mw *MapWriter) writeMap(ctx context.Context, t mapRecipient, m *encodedMap) {
	call, cancel := context.WithTimeout(ctx, mw.cfg.CallTimeout+time.Duration(len(m.json))*time.Second/mapBytesPerSecond)
	defer cancel()
	err := m.sendable()
	if w, ok := t.client.(encodedMapClient); err == nil && ok {
		err = w.writeMap(call, m.json)
	} else if err == nil {
		err = t.client.SetPoolMap(call, m.PoolMap)
	}
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		err = fmt.Errorf("write pool map: %w", WithCause(err))
		mw.cfg.Metrics.mapFailures.Inc()
	}
	mw.registry.mu.Lock()
	defer mw.registry.mu.Unlock()
	t.member.mapWrite.failure.note(err)
	if err == nil {
		t.member.mapWrite.storedRoster = t.roster
	}
}

// NewMap returns a new pool map, its description, and the members to send it to. In a large pool, only the first few members get the
// complete map, so those are in different domains, and members whose last write failed come last.
//
// It returns no members while the assigner is still recovering a lost intents file from the members.
func (mw *MapWriter) NewMap(now time.Time) (m admin.PoolMap, written writtenMap, targets []mapRecipient) {
	mw.registry.mu.Lock()
	defer mw.registry.mu.Unlock()
	if !mw.mapReader.hasAllSettings(func(n *Member) bool { return n.awaited(now, mw.cfg.Grace) }) {
		return m, written, nil
	}
	m.Version, m.Time, m.Assigner = mw.mapReader.nextMapVersion(now), now, mw.cfg.ID
	written = writtenMap{base: m.Version, version: m.Version, facts: make(map[peer.ID]*Facts)}
	m.Replicas = mw.registry.replicas()
	for _, l := range mw.cfg.Requests.Current().Added {
		m.Added = append(m.Added, l.String())
	}
	roster := mw.memberListKey()
	var sameDomain, failing []mapRecipient
	domains := make(map[placement.Domain]bool)
	for _, n := range mw.registry.members {
		if n.facts == nil {
			if !n.isDuplicate() {
				m.Unread++
			}
			continue
		}
		m.Members = append(m.Members, mw.mapped(n, n.facts, now))
		written.facts[n.facts.ID] = n.facts
		written.patched = append(written.patched, mw.mapped(n, n.facts.only(nil), now))
		if !n.up() || n.facts.Plain {
			continue
		}
		n.mapWrite.sentRoster = roster
		t := mapRecipient{n, n.indexer, roster}
		switch {
		case n.mapWrite.failure.err != nil:
			failing = append(failing, t)
		case domains[n.facts.Domain()]:
			sameDomain = append(sameDomain, t)
		default:
			domains[n.facts.Domain()] = true
			targets = append(targets, t)
		}
	}
	return m, written, slices.Concat(targets, sameDomain, failing)
}

// mapped returns a member's entry in the pool map, with the roles in f. The caller holds Registry.mu.
func (mw *MapWriter) mapped(n *Member, f *Facts, now time.Time) admin.MappedMember {
	urls := n.listed()
	m := f.Mapped(urls.Admin)
	m.Find = urls.Find
	m.HeldUntil = wait.Rebase(m.HeldUntil, now)
	m.AwayUntil = wait.Rebase(m.AwayUntil, now)
	m.Draining = mw.cfg.Requests.Current().Drained(m.ID)
	return m
}
