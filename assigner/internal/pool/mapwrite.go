package pool

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/internal/wait"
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

// mapRecipient is a member to which the pool map is sent.
type mapRecipient struct {
	member     *Member
	client     Client
	oldRelease bool // the member runs an older release, which accepts only complete, uncompressed maps
}

// encodedMap is a pool map together with its JSON encoding, which all recipients share. The map is either uncompressed,
// compressed, or only a summary of the members.
type encodedMap struct {
	admin.PoolMap
	json string
	err  error
}

// mapWriter is a Client that can send a map without encoding it again.
type mapWriter interface {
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
// to all of them. In a large pool, the first mapKeepers recipients that support compression get the compressed map, and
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
	keepers := 0
	for i, t := range recipients {
		switch {
		case t.oldRelease:
		case keepers < mapKeepers:
			forms[i] = packed
			keepers++
		default:
			forms[i] = summary
		}
	}
	return forms
}

// distributeMaps writes the pool map whenever a write is due, and one last time when ctx is canceled.
func (p *Pool) distributeMaps(ctx context.Context) {
	var (
		version   uint64 // Pool.Version at the last write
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
				p.DistributeMap(end)
			}
			return
		case <-p.lostMemberAdded:
			urgent = true
		case <-p.roundDone:
		case <-tick:
			p.DropReplaced(time.Now())
		}
		now, current := time.Now(), p.Version()
		outdated, failed := p.mapState()
		urgent = urgent || outdated && now.Sub(began) >= 2*elapsed
		pause := max(mapPause, min(20*elapsed, 10*time.Second), time.Duration(sent)*time.Second/mapBytesPerSecond)
		due := now.Sub(began) >= pause && (current != version || failed || now.Sub(refreshed) > mapAge)
		if !urgent && !due || !p.mayPlan(now) {
			continue
		}
		if onlyOld := !urgent && !failed && current == version; onlyOld && p.refreshMap(ctx) {
			refreshed = now
		} else if n, ok := p.distributeMap(ctx, nil); ok {
			version, began, elapsed, sent = current, now, time.Since(now), n
			refreshed = now
		}
	}
}

// memberListKey returns a string that identifies the current members. When the string changes, the indexers need a new
// pool map immediately. The caller holds mu.
func (p *Pool) memberListKey() string {
	var b strings.Builder
	for _, n := range p.members {
		if n.facts != nil {
			b.WriteString(string(n.facts.ID) + n.listed().Find)
		}
	}
	return b.String()
}

// mapState reports whether the pool map must be sent again. The first result is true if a responding member has not
// been sent the current member list. The second is true if the last write to a responding member failed.
func (p *Pool) mapState() (outdated, failed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	roster := p.memberListKey()
	for _, n := range p.members {
		if n.up() && !n.facts.Plain {
			outdated = outdated || n.poolMap.sentRoster != roster
			failed = failed || n.poolMap.failure.err != nil
		}
	}
	return outdated, failed
}

// DistributeMap writes the pool map to all responding indexers. A passive assigner writes none.
func (p *Pool) DistributeMap(ctx context.Context) { p.distributeMap(ctx, nil) }

// distributeMap implements DistributeMap. It first waits for any write in progress. It then calls the function needed,
// unless that is nil, and skips the write if the result is false. It returns the number of bytes sent, and whether it
// attempted a write.
func (p *Pool) distributeMap(ctx context.Context, needed func() bool) (sent int, tried bool) {
	select {
	case p.writingMap <- struct{}{}:
		defer func() { <-p.writingMap }()
	case <-ctx.Done():
		return 0, false
	}
	if active, _ := p.cfg.Active(); !active || !p.mapsRead(time.Now()) || needed != nil && !needed() {
		return 0, false
	}
	members := p.Members(time.Now())
	m, written, targets := p.newMap(time.Now())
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
		wg.Go(func() { p.writeMap(ctx, targets[i], form) })
	}
	wg.Wait()
	p.cfg.Metrics.mapBytes.Set(float64(largest))
	p.noteMapped(members)
	p.written = written
	return sent, true
}

// mapsRead reports whether the pool maps stored at the responding members have been read and merged. Until then, the
// assigner must not overwrite them with a new map.
func (p *Pool) mapsRead(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	unread := func(n *Member) bool { return n.poolMap.oldUnread && n.acceptsSteps(now) && !n.facts.Plain }
	return p.mapMerged && p.unmergedMap == nil && !slices.ContainsFunc(p.members, unread)
}

// writeMap writes the map to one member, and records the result.
func (p *Pool) writeMap(ctx context.Context, t mapRecipient, m *encodedMap) {
	call, cancel := context.WithTimeout(ctx, p.cfg.CallTimeout+time.Duration(len(m.json))*time.Second/mapBytesPerSecond)
	defer cancel()
	err := m.sendable()
	if w, ok := t.client.(mapWriter); err == nil && ok {
		err = w.writeMap(call, m.json)
	} else if err == nil {
		err = t.client.SetPoolMap(call, m.PoolMap)
	}
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		err = fmt.Errorf("write pool map: %w", WithCause(err))
		p.cfg.Metrics.mapFailures.Inc()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t.member.poolMap.failure.note(err)
}

// newMap returns a new pool map, its description, and the members to send it to. In a large pool, only the first few members get the
// complete map, so those are in different domains, and members whose last write failed come last.
//
// It returns no members while the assigner is still recovering a lost intents file from the members.
func (p *Pool) newMap(now time.Time) (m admin.PoolMap, written writtenMap, targets []mapRecipient) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.hasAllSettings(func(n *Member) bool { return n.awaited(now, p.cfg.Grace) }) {
		return m, written, nil
	}
	m.Version, m.Time, m.Assigner = p.nextMapVersion(now), now, p.cfg.ID
	written = writtenMap{base: m.Version, version: m.Version, facts: make(map[peer.ID]*Facts)}
	m.Replicas = p.cfg.Replication
	for _, l := range p.requests().Added {
		m.Added = append(m.Added, l.String())
	}
	roster := p.memberListKey()
	var sameDomain, failing []mapRecipient
	domains := make(map[holdings.Domain]bool)
	for _, n := range p.members {
		if n.facts == nil {
			continue
		}
		m.Members = append(m.Members, p.mapped(n, n.facts, now))
		written.facts[n.facts.ID] = n.facts
		written.patched = append(written.patched, p.mapped(n, n.facts.only(nil), now))
		if !n.up() || n.facts.Plain {
			continue
		}
		n.poolMap.sentRoster = roster
		t := mapRecipient{n, n.indexer, errors.Is(n.intents.err, errNoIntentStore)}
		switch {
		case n.poolMap.failure.err != nil:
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

// nextMapVersion returns the version for a new map or patch. The caller holds mu.
func (p *Pool) nextMapVersion(now time.Time) uint64 {
	for _, n := range p.members {
		// An indexer ignores a map with a lower version than the one it stores. Versions are timestamps, and the stored
		// map may come from an assigner whose clock is ahead, so continue from the highest version.
		if n.facts != nil && n.facts.Node.PoolMapVersion < maxMapVersion {
			p.version = max(p.version, n.facts.Node.PoolMapVersion)
		}
	}
	p.version = max(p.version+1, uint64(now.UnixMilli()))
	return p.version
}

// mapped returns a member's entry in the pool map, with the roles in f. The caller holds mu.
func (p *Pool) mapped(n *Member, f *Facts, now time.Time) admin.MappedMember {
	urls := n.listed()
	m := f.Mapped(urls.Admin)
	m.Find = urls.Find
	m.HeldUntil = wait.Rebase(m.HeldUntil, now)
	m.AwayUntil = wait.Rebase(m.AwayUntil, now)
	m.Draining = p.requests().Drained(m.ID)
	return m
}

// failure records the latest error of an operation, and since when it has been failing. The zero value means success.
type failure struct {
	err   error
	since time.Time
}

func (f *failure) note(err error) {
	if err == nil {
		*f = failure{}
		return
	}
	f.err, f.since = err, cmp.Or(f.since, time.Now())
}

// WriteFailures describes the members that respond to polls but fail to store the pool map or the operator settings. It
// returns "" if there are none. It omits a member whose write failed only because the member has just gone down.
func (p *Pool) WriteFailures(time.Time) string {
	active, _ := p.cfg.Active()
	p.mu.Lock()
	defer p.mu.Unlock()
	var details []string
	for _, n := range p.members {
		failures := []failure{n.intentsFailure}
		if active {
			failures = append(failures, n.poolMap.failure)
		}
		for _, f := range failures {
			if f.err != nil && n.up() && n.poll.lastStart.Sub(f.since) > contactSlack {
				details = append(details, fmt.Sprintf("%s: %v", n.Admin, f.err))
			}
		}
	}
	return text.Some(details, 3, "; ")
}
