// Package liveness polls publishers that have stopped announcing, and hides and eventually removes the content of those
// that stay unresponsive.
//
// An unresponsive publisher goes from the active phase to inactive (hidden from lookups), and then to removed. Its silence counts only
// while other publishers respond, because the fault may otherwise be in the indexer's own network (evidence.go). An inactive publisher
// that responds is active again immediately.
//
// A removal deletes the publisher's content together with its progress and role (remove.go), so a publisher that returns is new. A
// standalone indexer decides on a removal itself. A member of a pool only votes for it; see roleops.Forget. The addresses of a removed
// publisher are polled for another month (returns.go), and its last rows are then deleted (purge.go).
//
// A [Tracker] keeps the state in memory and saves it as the store's publisher states. The schedule is a pure function, nextPoll.
package liveness

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/store"
)

const (
	// maxPolls limits the concurrent polls.
	maxPolls = 32
	// pollTimeout is how long a poll without a result counts toward maxPolls. By then, ingest has probably moved on to
	// syncing the publisher's chain. After twice pollTimeout, the publisher may be polled again.
	pollTimeout = 2 * time.Minute
	// maxSyncFailures is the number of consecutive failures after which the sync of an unresponsive publisher is
	// stopped. Polling then takes over, which is cheaper: it retries every PollConfig.Retry, whereas a sync retries
	// every few minutes.
	maxSyncFailures = 4
	// retryAnnounceFor is how long a failing sync keeps retrying after an announce, regardless of maxSyncFailures.
	retryAnnounceFor = time.Hour
	// minPassInterval is the minimum interval between passes. maxPassInterval is the interval between passes over all publishers.
	minPassInterval = time.Second
	maxPassInterval = time.Minute
	// pausePerPublisher sets the minimum pause between two passes, in proportion to the number of publishers that are due.
	// It matters only above 20,000 publishers, where the pause exceeds minPassInterval.
	pausePerPublisher = 50 * time.Microsecond
	// maxRemovals limits the removals in one pass.
	maxRemovals = 256
)

// Syncer is the part of ingest.Ingester that Tracker uses.
type Syncer interface {
	Notify(info peer.AddrInfo, head cid.Cid) error
	Syncing() []peer.ID
	Forget(publisher peer.ID)
}

// Pool is what a Tracker knows about the pool of which its indexer is a member.
type Pool interface {
	// Fetches reports whether the policy allows requests to a publisher, regardless of its assignment.
	Fetches(peer.ID) bool
	// PublisherAddrs returns an address for publishers of the other members.
	PublisherAddrs() map[peer.ID]string
}

// Config configures a Tracker.
type Config struct {
	Store *store.Store
	Admit func(peer.ID) error // a publisher that it rejects is neither synced nor removed
	Pool  Pool                // nil for a standalone indexer
	// Head fetches and verifies a publisher's head, and returns the address that has served it.
	Head func(context.Context, peer.AddrInfo) (cid.Cid, multiaddr.Multiaddr, error)
	// Resolver is nil unless the indexer connects to names that resolve to private addresses.
	Resolver   Resolver
	Polling    PollConfig
	Log        *slog.Logger
	Registerer prometheus.Registerer
}

// Tracker tracks the liveness of all publishers of one indexer. It is safe for concurrent use. mu is never held during
// a call to the store or to the Syncer.
type Tracker struct {
	store    *store.Store
	changes  *changetrack.Log
	syncs    Syncer
	allow    func(peer.ID) error
	pool     Pool
	head     func(context.Context, peer.AddrInfo) (cid.Cid, multiaddr.Multiaddr, error)
	resolver Resolver
	cfg      PollConfig
	log      *slog.Logger
	metrics  *pollMetrics
	now      func() time.Time
	started  time.Time
	wake     chan struct{} // capacity 1; triggers another pass

	// background tracks the purges, and the requests that do not go through ingest. Run waits for them.
	background sync.WaitGroup

	// inactive is the set of publishers whose content is hidden. failing is the set of publishers that did not respond
	// to the last attempt. Lookups read both sets without locking mu.
	inactive, failing sync.Map

	mu      sync.Mutex
	entries map[peer.ID]*publisherEntry
	changed map[peer.ID]bool    // entries that need to be saved
	phases  map[store.Phase]int // counts the entries by publisherEntry.counted

	evidence evidenceSchedule
	returned map[peer.ID]returnedPublisher

	schedule schedule // only Run uses it

	// These failure streaks are safe for concurrent use, so mu does not guard them.
	loadFailures, saveFailures, removeFailures wait.Streak
	missingWitnesses                           [numNetworks]wait.Streak
}

// publisherEntry is the in-memory state of one publisher.
type publisherEntry struct {
	st          store.PublisherState
	counted     store.Phase   // the phase under which Tracker.phases counts it
	failures    int           // consecutive failed attempts
	unconfirmed time.Duration // silence that is not part of st.Silent yet; see evidence.go
	pollStart   time.Time     // start of the poll in progress; zero if there is none
	notBefore   time.Time     // no action is started before this time

	// contactAssumed is true if st.Contact is not the time of a real contact, but that of an assignment, a restore or the creation of
	// the entry.
	contactAssumed bool

	// leftover is true if an older release has removed the publisher's content, but has kept its progress or role. The removal must be
	// completed before the publisher can be indexed again. If the publisher responds first, it waits for that in store.PhaseReturning.
	leftover bool

	// announcedAddrs and announcedAt describe the last announce since the publisher was last reached.
	announcedAddrs []string
	announcedAt    time.Time
}

// responds reports whether the publisher is active, and no attempt has failed since the last contact.
func (e *publisherEntry) responds() bool { return e.st.Phase == store.PhaseActive && !Unanswered(e.st) }

// hasUntriedAnnounce reports whether the publisher has announced since the last attempt to reach it.
func (e *publisherEntry) hasUntriedAnnounce() bool { return e.announcedAt.After(e.st.Tried) }

// Open loads the publisher states from the store. The caller must call SetSyncer before Run, Sync or Forget.
func Open(cfg Config) (*Tracker, error) { return open(cfg, time.Now) }

func open(cfg Config, now func() time.Time) (*Tracker, error) {
	t := &Tracker{
		store:    cfg.Store,
		changes:  cfg.Store.ChangeLog,
		allow:    cfg.Admit,
		pool:     cfg.Pool,
		head:     cfg.Head,
		resolver: cfg.Resolver,
		cfg:      cfg.Polling.withDefaults(),
		log:      cfg.Log,
		metrics:  newMetrics(cfg.Registerer),
		now:      now,
		started:  now(),
		wake:     make(chan struct{}, 1),
		changed:  make(map[peer.ID]bool),
		returned: make(map[peer.ID]returnedPublisher),
	}
	t.cfg.pooled = cfg.Pool != nil
	return t, t.load()
}

// wakeUp triggers another pass. It does not block, and does not require mu.
func (t *Tracker) wakeUp() { wait.Wake(t.wake) }

// SetSyncer connects the Tracker to the ingester. That is a separate step because the ingester is opened later, with
// Reached as its callback.
func (t *Tracker) SetSyncer(syncer Syncer) { t.syncs = syncer }

// entry returns a publisher's entry. For an unknown publisher, it creates an entry, and assumes a contact at the given
// time. The caller holds mu.
func (t *Tracker) entry(id peer.ID, now time.Time) *publisherEntry {
	e := t.entries[id]
	if e == nil {
		e = &publisherEntry{st: store.PublisherState{Contact: now}, contactAssumed: true}
		t.entries[id] = e
		t.phases[e.counted]++
		t.changes.Note(id)
	}
	return e
}

// Reached records the result of fetching a publisher's head. Failures of unknown publishers are ignored, because an
// attacker can announce any peer ID.
func (t *Tracker) Reached(id peer.ID, err error) {
	if errors.Is(err, context.Canceled) || errors.Is(err, store.ErrFailed) {
		return // not the publisher's fault
	}
	now := t.now()
	wasRemoved := false
	t.mu.Lock()
	if err == nil {
		e := t.entry(id, now)
		wasRemoved = e.st.Phase == store.PhaseRemoved
		t.recordContact(id, e, now)
	} else if e := t.entries[id]; e != nil {
		t.recordFailure(id, e, now)
	}
	t.mu.Unlock()
	if wasRemoved {
		// The new phase must precede the chain in the store's log, or a crash would make the chain look like a leftover.
		_ = t.saveOne(id) // the next pass retries, and reports the error
	}
	t.wakeUp()
}

// ReachedByMember records that another member of the pool has fetched a new head, which ends the publisher's silence. If this indexer's
// own last attempt has failed, that stays so: health must show an indexer that could not take over the chain.
func (t *Tracker) ReachedByMember(id peer.ID) {
	t.mu.Lock()
	e := t.entries[id]
	isCutOff := e != nil && e.st.Phase == store.PhaseActive && Unanswered(e.st)
	if isCutOff {
		e.st.Silent, e.unconfirmed = 0, 0
		t.changed[id] = true
		t.publish(id, e)
	}
	t.mu.Unlock()
	if !isCutOff {
		t.Reached(id, nil)
	}
}

// recordFailure records a failed attempt to reach a publisher. The caller holds mu.
func (t *Tracker) recordFailure(id peer.ID, e *publisherEntry, now time.Time) {
	c := t.cfg.withOverrides(e.st)
	if !isGone(e.st.Phase) && c.Interval > 0 {
		e.unconfirmed += silenceUntil(e.st, c, t.started, now)
		// The frequent retries after an announce need no check of their own.
		t.evidence.wanted = t.evidence.wanted || e.unconfirmed >= min(c.Interval, c.Retry)/2
	}
	e.pollStart, e.st.Tried = time.Time{}, now
	e.failures++
	t.changed[id] = true
	t.publish(id, e)
}

// recordContact records a successful contact, and revives an inactive or removed publisher. The caller holds mu.
func (t *Tracker) recordContact(id peer.ID, e *publisherEntry, now time.Time) {
	e.pollStart, e.failures = time.Time{}, 0
	e.contactAssumed = false
	e.announcedAddrs = nil
	e.announcedAt = time.Time{}
	e.st.Contact, e.st.Silent, e.unconfirmed = now, 0, 0
	t.changed[id] = true
	switch {
	case e.leftover:
		e.st.Phase = store.PhaseReturning
	case e.st.Phase == store.PhaseInactive:
		e.st.Phase, e.st.Addrs = store.PhaseActive, nil
		t.log.Info("inactive publisher is responding again", "publisher", id)
	case isGone(e.st.Phase):
		e.st.Phase, e.st.Addrs = store.PhaseActive, nil
		t.log.Info("removed publisher has returned; re-indexing its chain", "publisher", id)
	default:
		e.st.Addrs = nil
	}
	t.publish(id, e)
}

// publish updates the sets that lookups read, the counts of the phases and the change log. It must be called after a publisher's phase,
// or the time of its last contact or failure, has changed. The caller holds mu.
func (t *Tracker) publish(id peer.ID, e *publisherEntry) {
	setMember(&t.inactive, id, e.st.Phase == store.PhaseInactive)
	setMember(&t.failing, id, Unanswered(e.st))
	t.phases[e.counted]--
	e.counted = e.st.Phase
	t.phases[e.counted]++
	t.changes.Note(id)
}

func setMember(set *sync.Map, id peer.ID, member bool) {
	if member {
		set.Store(id, true)
	} else {
		set.Delete(id)
	}
}

// Announced remembers the addresses in a known publisher's announce, until the publisher is reached. Polls also try
// these addresses, because a new address may start to work only some time after it is announced.
func (t *Tracker) Announced(info peer.AddrInfo) {
	var addrs []string
	for _, addr := range info.Addrs[:min(len(info.Addrs), store.MaxAnnouncedAddrs)] {
		if text := addr.String(); len(text) <= store.MaxAnnouncedAddrBytes {
			addrs = append(addrs, text)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[info.ID]; e != nil {
		e.announcedAddrs = addrs
		e.announcedAt = t.now()
		t.changes.Note(info.ID) // the announce suspends a vote for the removal
	}
}

// Assigned starts to track a publisher whose chain is new to the indexer. silent is the silence that the member from which it gets the
// chain has measured, or 0. The indexer inherits that silence, so copied content is hidden and expires when the original does.
func (t *Tracker) Assigned(id peer.ID, silent time.Duration) {
	now := t.now()
	t.mu.Lock()
	e := t.entry(id, now)
	before := e.st.Phase
	e.st.Phase, e.st.Contact, e.st.Silent = store.PhaseActive, now, silent
	e.unconfirmed, e.leftover, e.notBefore = 0, false, time.Time{}
	e.contactAssumed = true
	if silent > 0 {
		e.st.Contact, e.st.Tried = now.Add(-silent), now
	}
	delete(t.returned, id)
	t.changed[id] = true
	t.publish(id, e)
	if t.cfg.withOverrides(e.st).hides(e.st) {
		t.deactivate(id, e)
	}
	t.mu.Unlock()
	if silent > 0 || before != store.PhaseActive {
		// The state must precede the content in the store's log.
		_ = t.saveOne(id) // the next pass retries, and reports the error
	}
	t.wakeUp()
}

// Inherit raises the silence of a publisher that does not respond to the silence that another member has measured. The indexer calls it
// before it gets that member's content, so that hidden content does not return to lookups.
//
// The last contacts of two members with a dead publisher are at most one polling interval apart. Any further silence at the other member
// is that member's own fault, and is not inherited. An indexer that has not reached the publisher since its assignment, a restore
// or the loss of its state inherits all of it.
func (t *Tracker) Inherit(id peer.ID, silent time.Duration) {
	t.mu.Lock()
	raised := t.raiseSilence(id, silent)
	t.mu.Unlock()
	if raised {
		// The state must precede the content in the store's log.
		_ = t.saveOne(id) // the next pass retries, and reports the error
		t.wakeUp()
	}
}

// raiseSilence implements Inherit, and reports whether it has changed the publisher's state. The caller holds mu.
func (t *Tracker) raiseSilence(id peer.ID, silent time.Duration) bool {
	e := t.entries[id]
	if e == nil || isGone(e.st.Phase) {
		return false
	}
	isUntried := e.contactAssumed && !Unanswered(e.st) // the content can arrive before the first attempt has ended
	if !isUntried && (!Unanswered(e.st) || e.hasUntriedAnnounce()) {
		return false
	}
	c := t.cfg.withOverrides(e.st)
	if !e.contactAssumed {
		silent = min(silent, t.now().Sub(e.st.Contact)+c.Interval)
	}
	if silent <= e.st.Silent {
		return false
	}
	if isUntried {
		e.st.Contact = t.now().Add(-silent)
	}
	// The inherited silence includes the time that is still unconfirmed here, and the time since the last attempt.
	e.st.Silent, e.st.Tried, e.unconfirmed = silent, t.now(), 0
	t.changed[id] = true
	t.publish(id, e)
	if e.st.Phase == store.PhaseActive && c.hides(e.st) {
		t.deactivate(id, e)
	}
	return true
}

// SetSilence sets how long a publisher is considered to have been unresponsive. Later failures add only time that
// passes after this call.
func (t *Tracker) SetSilence(id peer.ID, silent time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	e := t.entry(id, now)
	e.st.Contact, e.st.Silent, e.unconfirmed = now, silent, 0
	e.contactAssumed = true
	t.changed[id] = true
	t.publish(id, e)
	t.wakeUp()
}

// Forget cancels a publisher's sync and poll.
func (t *Tracker) Forget(id peer.ID) {
	t.mu.Lock()
	if e := t.entries[id]; e != nil {
		e.pollStart = time.Time{}
		t.changes.Note(id)
	}
	t.mu.Unlock()
	t.syncs.Forget(id)
}

// poll tells ingest to fetch a publisher's head. Ingest reports the result by calling Reached.
func (t *Tracker) poll(info peer.AddrInfo) error {
	if len(info.Addrs) == 0 && len(t.store.PublisherAddrs(info.ID)) == 0 {
		return ingest.ErrUnknownPublisher
	}
	return t.syncs.Notify(info, cid.Undef)
}

// Sync starts a sync of a publisher if an address is known.
func (t *Tracker) Sync(info peer.AddrInfo) {
	if err := t.poll(info); err != nil {
		t.log.Debug("sync not started; the next announce starts it", "publisher", info.ID, "err", err)
	}
}

// SetPolling sets one publisher's poll and retry intervals. The change is durable if err is nil. known is false if
// there is no such publisher.
func (t *Tracker) SetPolling(id peer.ID, interval, retry time.Duration) (known bool, err error) {
	t.addNewPublishers(t.now())
	t.mu.Lock()
	e := t.entries[id]
	if e != nil {
		e.st.PollInterval, e.st.PollRetry = interval, retry
		t.changes.Note(id)
	}
	t.mu.Unlock()
	if e == nil {
		return false, nil
	}
	_, err = t.store.UpdatePublisherState(id, func(st *store.PublisherState) {
		st.PollInterval, st.PollRetry = interval, retry // only Run writes the other fields
	})
	if err == nil {
		err = t.store.Sync()
	}
	t.wakeUp()
	return true, err
}

// addNewPublishers creates entries for the publishers that are new in the store.
func (t *Tracker) addNewPublishers(now time.Time) {
	publishers := t.store.Publishers()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range publishers {
		t.entry(id, now)
	}
}

// Run reviews the publishers and saves their states until ctx is canceled.
func (t *Tracker) Run(ctx context.Context) error {
	recovered := t.store.Recovered()
	t.background.Go(func() { t.runPurges(ctx) })
	for {
		next := t.reviewChanged(ctx, t.now())
		t.save()
		least := t.minPause()
		rest := min(max(next.Sub(t.now()), least), maxPassInterval)
		if !wait.For(ctx, least) || !wait.Or(ctx, rest-least, t.wake) {
			t.background.Wait()
			t.save()
			return nil
		}
		select {
		case <-recovered:
			again := t.store.Recovered()
			err := t.load() // the recovery discarded changes that were not durable
			level := t.loadFailures.Level(err, slog.LevelError)
			if err != nil {
				t.log.Log(ctx, level, "cannot read the publishers after a store recovery; will retry", "err", err)
				continue
			}
			recovered = again
		default:
		}
	}
}

// minPause returns the minimum time between two passes, even if the wake channel is signaled. The pause grows with the number of
// publishers that are due. Each contact with one of them triggers a pass, so a constant pause would make the total cost quadratic.
func (t *Tracker) minPause() time.Duration {
	return min(max(time.Duration(len(t.schedule.soon))*pausePerPublisher, minPassInterval), maxPassInterval)
}
