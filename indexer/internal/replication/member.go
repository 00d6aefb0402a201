package replication

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/indexer/internal/diskwatch"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/internal/replicas/verdicts"
	"github.com/signpost-index/signpost/store"
)

// Config holds the settings and components that a Member uses.
type Config struct {
	Self     peer.ID
	Zone     string
	Store    *store.Store
	Liveness *liveness.Tracker
	// Members returns the find URLs of the pool's other indexers, and MayKeep whether one of them may have a publisher.
	Members func() map[peer.ID]string
	MayKeep func(member, publisher peer.ID) bool
	// Migrating returns the find URLs of the other indexers that may have items of an older format, and an error if there are more.
	Migrating func() (map[peer.ID]string, error)
	// Replicas returns the pool's number of replicas, or 0 if that is unknown.
	Replicas func() int
	// MayRead reports whether the policy lets the indexer contact a publisher.
	MayRead      func(publisher peer.ID) bool
	IsUnwritable func() bool
	// IsDeleted reports whether the pool's policy deletes a provider.
	IsDeleted func(provider peer.ID) bool
	// IsDamaged reports whether the store may have lost postings. IsIncomplete is true if a scan would not notice that.
	IsDamaged, IsIncomplete func() bool
	HasDamagedRows          func() bool
	// IsRestored reports whether the indexer may have lost entries of a publisher in a restore, and has not caught up yet.
	IsRestored func(publisher peer.ID) bool
	Space      func() diskwatch.Space
	// Release ends the roles for publishers, and deletes what the store has of them.
	Release func(ctx context.Context, publishers []peer.ID) (map[peer.ID]error, error)
	// CopyItems limits the items in one scan, and thereby the memory of a copy.
	CopyItems int
	// HTTP must have no overall timeout.
	HTTP *http.Client
	// Secret is the index secret, with which the members authenticate to each other.
	Secret []byte
	Log    *slog.Logger
}

// Member is an indexer's part in a pool. It is safe for concurrent use. It implements ingest.Peers.
type Member struct {
	cfg      Config
	token    string // see tokenOf
	logs     *store.Logs
	ingester *ingest.Ingester
	copier   copier
	scans    chan struct{} // has an element for each scan that is being served
	// hasElected is true once the field chains has all publishers, so that the feeds can list them.
	hasElected  atomic.Bool
	hasResigned atomic.Bool
	hasScanned  atomic.Bool // see store.Migration.Scan

	// These channels wake the goroutines of Run.
	electSoon, linkSoon, copySoon, dropSoon, consultSoon chan struct{}

	// roleChanges serializes the changes of roles. It is held during writes to the store, and must be acquired before mu.
	roleChanges wait.Mutex

	mu          sync.Mutex // guards the fields below, and those of links and feeds; never held during I/O
	chains      map[peer.ID]*chain
	undecided   map[peer.ID]bool // the publishers whose standing must be computed again
	unadopted   map[peer.ID]bool // includes those whose chain.awaitsAdoption is true
	suspended   map[peer.ID]bool // see suspendElections
	outgrown    map[peer.ID]bool // see giveUpLog
	links       map[peer.ID]*link
	feeds       map[*feed]bool
	orders      map[peer.ID]roleops.Order
	ordersUntil time.Time
	finished    admin.Transfers
}

// chain is the state of a publisher for which the indexer has a role.
type chain struct {
	offer offer // the latest for other members; IsEnded is true at a holder
	// notBefore delays the first election of a new owner, until it can have heard of the others.
	notBefore time.Time
	// expectsOwnerUntil is the time until which a new owner keeps its items for another, even if it has not heard of that one.
	expectsOwnerUntil time.Time
	// awaitsAdoption is true until a new owner has made sure that the pool has no items that its log does not know.
	awaitsAdoption bool
	// hasCaughtUp is true once an owner has had all entries of the other owners. It stays true if it falls behind later.
	hasCaughtUp bool
	// migrated has the entries that a converted log needs before it can have caught up; see awaitMigratedEntries.
	migrated segment.Lengths
	// isJoining is true while a new owner catches up with a log that other members have had for some time. It takes no items until then.
	isJoining bool
	// wantsItems is that of the last cursor. declined lists the segments of which it had none when that became true.
	wantsItems  bool
	declined    map[segment.ID]bool
	isFollowed  bool      // see store.Stream.SetFollowed
	updated     time.Time // when the last update arrived
	replacement replacement
	// partlyUpdated is when the last update arrived that has left entries to get. It is zero once they have been applied.
	partlyUpdated time.Time
}

// New returns a Member that does nothing until Run is called.
func New(cfg Config) *Member {
	signal := func() chan struct{} { return make(chan struct{}, 1) }
	m := &Member{
		cfg: cfg, token: tokenOf(cfg.Secret), logs: cfg.Store.Reader.Logs, scans: make(chan struct{}, maxScans),
		electSoon: signal(), linkSoon: signal(), copySoon: signal(), dropSoon: signal(), consultSoon: signal(),
		chains: make(map[peer.ID]*chain), undecided: make(map[peer.ID]bool), unadopted: make(map[peer.ID]bool),
		suspended: make(map[peer.ID]bool), outgrown: make(map[peer.ID]bool),
		links: make(map[peer.ID]*link), feeds: make(map[*feed]bool),
	}
	m.copier.m = m
	return m
}

// SetIngester must be called before Run.
func (m *Member) SetIngester(ingester *ingest.Ingester) { m.ingester = ingester }

// Run works until ctx ends.
func (m *Member) Run(ctx context.Context) error {
	defer m.cfg.HTTP.CloseIdleConnections()
	if observer := verdicts.ObserverOf(ctx); observer != nil {
		observer.IndexerStarted(m.cfg.Store.Reader.ItemsOf)
	}
	var wg sync.WaitGroup
	m.cfg.Store.Stream.SetSegmentBytes(m.segmentBytes()) // migrated items are divided by it too
	m.updateLinks(ctx, &wg)                              // the first election must know which members to wait for
	for _, publisher := range m.allPublishers() {
		m.repairRole(publisher)
		m.elect(publisher)
	}
	m.hasElected.Store(true)
	m.mu.Lock()
	for f := range m.feeds {
		wait.Wake(f.sendSoon)
	}
	m.mu.Unlock()
	wg.Go(func() { m.runElections(ctx) })
	wg.Go(func() { m.watchStore(ctx) })
	wg.Go(func() { m.runNaming(ctx) })
	wg.Go(func() { m.copier.run(ctx) })
	wg.Go(func() { (&dropper{m: m}).run(ctx) })
	wg.Go(func() { (&consulter{m: m}).run(ctx) })
	for ok := true; ok; ok = wait.Or(ctx, wait.Aligned(heartbeat), m.linkSoon) {
		m.cfg.Store.Stream.SetSegmentBytes(m.segmentBytes())
		m.updateLinks(ctx, &wg)
	}
	wg.Wait()
	return nil
}

// MembersChanged tells the Member that the result of Config.Members may have changed.
func (m *Member) MembersChanged() { wait.Wake(m.linkSoon) }

// Resign leaves all chains to the other owners, because the indexer is about to stop. It keeps following them.
func (m *Member) Resign() {
	m.hasResigned.Store(true)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reconsiderAll()
}

// watchStore passes the publishers whose durable state has changed to the feeds and the elections.
func (m *Member) watchStore(ctx context.Context) {
	st := m.cfg.Store
	var next changetrack.Position
	var wasAccepting, wasDamaged bool
	recovered := st.Recovered()
	for ctx.Err() == nil {
		durable, changes := st.Durable(), st.ChangeLog.Since(next)
		next = changes.Next
		isAccepting := !st.Frozen() && !m.cfg.IsUnwritable()
		needsWants := isAccepting != wasAccepting
		wasAccepting = isAccepting
		select {
		case <-recovered: // it may have lost entries
			recovered, needsWants = st.Recovered(), true
		default:
		}
		isDamaged := m.cfg.HasDamagedRows()
		if changes.All || needsWants || isDamaged != wasDamaged {
			changes.Publishers = m.allPublishers()
		}
		wasDamaged = isDamaged
		m.noteChanges(changes.Publishers)
		if needsWants {
			m.renewWants(changes.Publishers...)
		}

		syncCtx, cancel := context.WithTimeout(ctx, time.Second)
		if err := st.WaitDurable(syncCtx, durable+1); err != nil {
			<-syncCtx.Done()
		}
		cancel()
	}
}

// allPublishers returns the publishers that have a role, or had one at their last election.
func (m *Member) allPublishers() (publishers []peer.ID) {
	for _, a := range m.cfg.Store.Assignments() {
		publishers = append(publishers, a.Publisher)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for publisher := range m.chains {
		publishers = append(publishers, publisher)
	}
	return publishers
}

func (m *Member) noteChanges(publishers []peer.ID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, publisher := range publishers {
		m.reconsider(publisher)
		for f := range m.feeds {
			f.noteChange(publisher)
		}
	}
}

// newOwnerPause is how long a new owner waits for the offers of the others that the assigner has chosen with it.
const newOwnerPause = 250 * time.Millisecond

// Own makes the indexer an owner of publishers. It returns an error or nil for each.
func (m *Member) Own(publishers []peer.ID) []error {
	m.roleChanges.Lock()
	defer m.roleChanges.Unlock()
	before := make([]store.Role, len(publishers))
	for i, publisher := range publishers {
		before[i] = m.role(publisher)
	}
	defer m.suspendElections(publishers)()
	errs := m.cfg.Store.Own(publishers)
	for i, publisher := range publishers {
		if errs[i] != nil {
			continue
		}
		if before[i] == store.RoleOwner { // it may have room for the publisher again; see role
			m.renewWants(publisher)
			m.ingester.DutyChanged(publisher)
			continue
		}
		c := &chain{offer: offer{Publisher: publisher, IsEnded: true}}
		c.awaitsAdoption = before[i] == store.RoleHolder || len(m.mayKeep(publisher)) > 0
		if m.cfg.Replicas() != 1 && len(m.cfg.Members()) > 0 {
			c.notBefore, c.expectsOwnerUntil = time.Now().Add(newOwnerPause), time.Now().Add(assignedWithin)
		}
		m.mu.Lock()
		c.isJoining = c.awaitsAdoption || m.hasEstablishedOwner(publisher)
		m.chains[publisher], m.unadopted[publisher] = c, true
		m.mu.Unlock()
		if before[i] == 0 {
			m.learnFromOwners(publisher)
		}
		m.restartWants(publisher)
	}
	wait.Wake(m.consultSoon)
	return errs
}

// assignedWithin is the time within which the owners of a new publisher get their roles.
const assignedWithin = 5 * time.Second

// hasEstablishedOwner reports whether another member has owned a publisher for some time. The caller must hold mu.
func (m *Member) hasEstablishedOwner(publisher peer.ID) bool {
	for _, l := range m.links {
		if log := l.logs[publisher]; log != nil && time.Since(log.offered)+log.offer.OwnedFor > assignedWithin {
			return true
		}
	}
	return false
}

// HasOtherOwner reports whether a connected member has a publisher's log.
func (m *Member) HasOtherOwner(publisher peer.ID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		if l.logs[publisher] != nil {
			return true
		}
	}
	return false
}

// role returns the indexer's role for a publisher, or 0. An indexer that has stopped storing the content of one publisher, because the
// rest of its space is for others, is a holder to the store. It still has the log, so here it is an owner without room.
func (m *Member) role(publisher peer.ID) store.Role {
	a, ok := m.cfg.Store.Assignment(publisher)
	switch {
	case !ok:
		return 0
	case a.Role == store.RoleHolder && m.logs.Exists(publisher) && !m.logs.Head(publisher).IsHolder:
		return store.RoleOwner
	}
	return a.Role
}

// mayKeep returns the other members that may have a publisher according to the pool map.
func (m *Member) mayKeep(publisher peer.ID) (members []peer.ID) {
	for member := range m.cfg.Members() {
		if m.cfg.MayKeep(member, publisher) {
			members = append(members, member)
		}
	}
	return members
}

// learnFromOwners gives a new role the addresses and the silence that the owners have observed.
func (m *Member) learnFromOwners(publisher peer.ID) {
	var best offer
	m.mu.Lock()
	for _, l := range m.links {
		if log := l.logs[publisher]; log != nil && (len(best.Addrs) == 0 || log.offer.Standing.Duty == placement.Read) {
			best = log.offer
			best.Silence = log.silence()
		}
	}
	m.mu.Unlock()
	m.cfg.Liveness.Assigned(publisher, best.Silence)
	m.takeAddrs(publisher, best.Addrs)
}

func (m *Member) takeAddrs(publisher peer.ID, addrs []string) {
	if len(addrs) == 0 {
		return
	}
	err := m.cfg.Store.SetPublisherAddrs(publisher, addrs[:min(len(addrs), maxAddrs)])
	if err != nil && !errors.Is(err, store.ErrFailed) && !errors.Is(err, store.ErrClosed) {
		m.cfg.Log.Warn("cannot store the addresses at which another member has reached a publisher", "publisher", publisher, "err", err)
	}
}

// SetOrders replaces the assigner's orders.
func (m *Member) SetOrders(orders []roleops.Order) {
	byPublisher := make(map[peer.ID]roleops.Order, len(orders))
	for _, order := range orders {
		byPublisher[order.Publisher] = order
	}
	m.mu.Lock()
	m.orders, m.ordersUntil = byPublisher, time.Now().Add(roleops.OrdersValidFor)
	for publisher, order := range byPublisher {
		c := m.chains[publisher]
		isDeclined := func(ordered roleops.Copy) bool { return c.declined[ordered.Segment] }
		if c != nil && slices.ContainsFunc(order.Copies, isDeclined) {
			m.renew(publisher) // the stream may still have the items
		}
	}
	m.mu.Unlock()
	wait.Wake(m.copySoon)
	wait.Wake(m.dropSoon)
	wait.Wake(m.consultSoon)
}

// currentOrders returns the orders unless they have expired. The caller must not modify the result.
func (m *Member) currentOrders() map[peer.ID]roleops.Order {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Now().After(m.ordersUntil) {
		return nil
	}
	return m.orders
}

// Describe adds the publisher's log to a role, and replaces the progress with what that log says.
func (m *Member) Describe(role *admin.PublisherRole) error {
	publisher, reader := role.Publisher, m.cfg.Store.Reader
	reading, work := reader.Reading(publisher), reader.Work(publisher)
	report, err := m.logs.Report(publisher)
	if role.Role == admin.RoleOwner && report.Role == segment.Holder && !m.logs.Exists(publisher) {
		report.Role = segment.Owner // storetheindex's assigner has given it the role, and nothing has been read yet
	}
	log := &admin.Log{Report: report}
	m.mu.Lock()
	if c := m.chains[publisher]; c != nil {
		log.Duty, log.Replaces, log.Superseded = c.offer.Standing.Duty, c.replacement.members, c.replacement.superseded
	}
	m.mu.Unlock()
	log.Remains = roleops.Remains{Checkpoint: apiform.CID(reading.Checkpoint), Unreadable: m.unreadable(publisher)}
	head := m.logs.Head(publisher)
	if err == nil && reading.Checkpoint == reading.Newest && !head.IsConverted && !head.IsHolder { // a holder does not know all items
		log.Remains.Digest, err = m.logs.LiveDigest(publisher)
	}
	if !work.IsDone() {
		log.Remains.Failing, _ = m.failingAds(publisher)
	}

	*role = admin.PublisherRole{
		Publisher: publisher, Role: role.Role, Since: role.Since, Log: log, Addr: role.Addr, Continued: role.Continued,
		Mark: apiform.CID(reading.Checkpoint), Height: reading.Height, Pending: int(work.Unstored), Gaps: role.Gaps,
		Multihashes: role.Multihashes, LastError: role.LastError, Awaited: role.Awaited,
	}
	if log.Duty == placement.Follow && !m.cfg.Liveness.IsFailing(publisher) {
		role.LastError = "" // it dates from when the indexer was reading
	}
	return err
}

// AwaitsItems reports whether the indexer has recent entries of a publisher whose items it does not have.
func (m *Member) AwaitsItems(publisher peer.ID, since time.Time) bool {
	if m.role(publisher) == store.RoleOwner && m.logs.Head(publisher).IsHolder {
		return true // its role is changing, and a holder does not know which items exist
	}
	for _, s := range m.logs.Segments(publisher) {
		if s.Have < s.Live.Last && s.LastTime >= segment.TimeOf(since) {
			return true
		}
	}
	return false
}

// Duty implements ingest.Peers.
func (m *Member) Duty(publisher peer.ID) placement.Duty {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.chains[publisher]; c != nil {
		return c.offer.Standing.Duty
	}
	return placement.Follow
}

// IsReceivingLog implements ingest.Peers. It has a time limit, because the other owner may be unable to send the rest.
func (m *Member) IsReceivingLog(publisher peer.ID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.chains[publisher]
	return c != nil && time.Since(c.partlyUpdated) < silenceLimit
}

// Forward implements ingest.Peers.
func (m *Member) Forward(info peer.AddrInfo, head cid.Cid) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		if log := l.logs[info.ID]; log != nil && log.offer.Standing.Duty == placement.Read {
			l.hints[info.ID] = hint{Publisher: info.ID, Addrs: text.All(info.Addrs), Head: head}
			wait.Wake(l.sendSoon)
		}
	}
}

// ActivityChanged implements ingest.Peers.
func (m *Member) ActivityChanged(publisher peer.ID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reconsider(publisher)
}
