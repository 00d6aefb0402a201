package assigner

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"go.uber.org/goleak"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/assigner/internal/announcetest"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// mode selects how a fake indexer responds to calls.
type mode string

const (
	up        mode = "up"
	isDown    mode = "down" // connection refused
	hung      mode = "hung" // accepts calls but never responds
	hungSteps mode = "hung-steps"
	locked    mode = "locked"     // rejects every token
	alone     mode = "standalone" // simulates an indexer that was started without --assigned-only
)

// fakeIndexer is an in-memory admin.Indexer with an announce endpoint. It behaves like storetheindex. In particular, a handoff succeeds
// without any effect if the frozen indexer has no content for the publisher.
type fakeIndexer struct {
	noRoles
	id    peer.ID
	fakes func(findURL string) *fakeIndexer // returns the fake at a find URL; Handoff uses it to reach the frozen indexer
	head  func(publisher peer.ID) cid.Cid   // returns the head that a publisher serves; may be nil
	takes time.Duration                     // latency of each call; must not be changed after the first call

	mu          sync.Mutex
	mode        mode
	frozen      bool
	strict      bool                // if set, a handoff fails when the frozen indexer has no content for the publisher
	assigned    map[peer.ID]peer.ID // maps each assigned publisher to the indexer it was taken over from, or to ""
	preferred   []peer.ID
	refuses     map[peer.ID]bool
	content     map[peer.ID]bool    // publishers for which the indexer has ads
	heads       map[peer.ID]cid.Cid // head of each publisher's last accepted announce
	slow        map[peer.ID]bool    // publishers whose ads are not applied yet
	failed      map[peer.ID]string  // last error of each publisher; a sync with an address clears it
	asked       int                 // number of Status calls
	announces   int                 // number of accepted announces
	synced      []peer.ID           // publishers passed to Sync
	syncTakes   time.Duration       // duration of a Sync call
	syncFails   int                 // number of upcoming Sync calls that fail
	syncErr     error               // returned by the Sync calls that syncFails does not affect
	syncing     int                 // number of Sync calls in progress
	mostSyncing int
	did         []string      // log of the changes that the assigner has made, such as handoffs
	acted       chan struct{} // signalled after each such change, announce or sync; may be nil
}

var _ pool.Client = (*fakeIndexer)(nil)

// noRoles provides stubs for Signpost's extensions of the admin API. It is embedded in fake indexers that do not support them.
type noRoles struct{}

func (noRoles) Node(context.Context) (admin.NodeStatus, error) {
	return admin.NodeStatus{}, admin.ErrNotFound
}
func (noRoles) Hold(context.Context, time.Duration, string) error { return admin.ErrNotSupported }
func (noRoles) Unfreeze(context.Context) error                    { return admin.ErrNotSupported }
func (noRoles) Roles(context.Context, string) (*admin.Roles, error) {
	return nil, admin.ErrNotSupported
}
func (noRoles) Open(context.Context, []peer.ID) ([]admin.Outcome, error) {
	return nil, admin.ErrNotSupported
}
func (noRoles) AnnounceRelease(context.Context, []peer.ID) ([]admin.Outcome, error) {
	return nil, admin.ErrNotSupported
}
func (noRoles) UseOwnShare(context.Context, []peer.ID) ([]admin.Outcome, error) {
	return nil, admin.ErrNotSupported
}
func (noRoles) Forget(context.Context, []roleops.Forget) ([]admin.Outcome, error) {
	return nil, admin.ErrNotSupported
}
func (noRoles) SetOrders(context.Context, []roleops.Order) error { return admin.ErrNotSupported }
func (noRoles) Release(context.Context, []peer.ID) ([]admin.Outcome, error) {
	return nil, admin.ErrNotSupported
}
func (noRoles) Coverage(context.Context) (admin.Coverage, error) {
	return admin.Coverage{}, admin.ErrNotSupported
}
func (noRoles) PoolMap(context.Context) (admin.PoolMap, error) {
	return admin.PoolMap{}, admin.ErrNotSupported
}
func (noRoles) Reindex(context.Context) (admin.Reindexed, error) {
	return admin.Reindexed{}, admin.ErrNotSupported
}
func (noRoles) MarkWhole(context.Context, bool) error           { return admin.ErrNotSupported }
func (noRoles) SetPoolMap(context.Context, admin.PoolMap) error { return admin.ErrNotSupported }

func newFake(id peer.ID) *fakeIndexer {
	return &fakeIndexer{
		id: id, mode: up,
		assigned: make(map[peer.ID]peer.ID), refuses: make(map[peer.ID]bool),
		content: make(map[peer.ID]bool), heads: make(map[peer.ID]cid.Cid), slow: make(map[peer.ID]bool), failed: make(map[peer.ID]string),
		acted: make(chan struct{}, 1000),
	}
}

// lock simulates the latency and the failure mode of a call. It returns nil with f.mu held, or an error with f.mu released.
func (f *fakeIndexer) lock(ctx context.Context, isStep bool) error {
	if f.takes > 0 {
		time.Sleep(f.takes)
	}
	f.mu.Lock()
	switch m := f.mode; {
	case m == isDown:
		f.mu.Unlock()
		return fmt.Errorf("%w: %w", admin.ErrUnavailable, syscall.ECONNREFUSED)
	case m == locked:
		f.mu.Unlock()
		return admin.ErrUnauthorized
	case m == hung, m == hungSteps && isStep:
		f.mu.Unlock()
		<-ctx.Done()
		return fmt.Errorf("%w: %w", admin.ErrUnavailable, ctx.Err())
	}
	return nil
}

func (f *fakeIndexer) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fakeIndexer) Status(ctx context.Context) (admin.Status, error) {
	if err := f.lock(ctx, false); err != nil {
		return admin.Status{}, err
	}
	defer f.mu.Unlock()
	f.asked++
	return admin.Status{ID: f.id, Frozen: f.frozen, Usage: 12.5}, nil
}

func (f *fakeIndexer) Assigned(ctx context.Context) ([]admin.Assignment, error) {
	if err := f.lock(ctx, false); err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	if f.mode == alone {
		return nil, admin.ErrNotAssigner
	}
	var as []admin.Assignment
	for publisher, continued := range f.assigned {
		as = append(as, admin.Assignment{Publisher: publisher, Continued: continued})
	}
	return as, nil
}

func (f *fakeIndexer) Preferred(ctx context.Context) ([]peer.ID, error) {
	if err := f.lock(ctx, false); err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	return slices.Clone(f.preferred), nil
}

func (f *fakeIndexer) Assign(ctx context.Context, publisher peer.ID) error {
	if err := f.lock(ctx, true); err != nil {
		return err
	}
	defer f.mu.Unlock()
	return f.take(publisher, "", "assign "+string(publisher))
}

func (f *fakeIndexer) Handoff(ctx context.Context, publisher peer.ID, h admin.Handoff) error {
	frozen := f.fakes(h.FrozenURL)
	if frozen == nil || frozen.id != h.FrozenID {
		return admin.ErrUnavailable
	}
	if err := frozen.lock(ctx, false); err != nil {
		return err
	}
	known := frozen.content[publisher]
	frozen.mu.Unlock()
	if err := f.lock(ctx, true); err != nil {
		return err
	}
	defer f.mu.Unlock()
	if !known && f.strict {
		f.done("handoff " + string(publisher) + " from " + string(h.FrozenID) + ": not found")
		return admin.ErrNotFound
	}
	if !known {
		f.done("handoff " + string(publisher) + " from " + string(h.FrozenID) + ": nothing")
		return nil
	}
	err := f.take(publisher, h.FrozenID, "handoff "+string(publisher)+" from "+string(h.FrozenID))
	if err == nil {
		f.content[publisher] = true // the new owner lists the provider from now on
	}
	return err
}

func (f *fakeIndexer) take(publisher, continued peer.ID, what string) error {
	_, twice := f.assigned[publisher]
	switch {
	case twice:
		return admin.ErrAlreadyAssigned
	case f.refuses[publisher]:
		return admin.ErrNotAllowed
	case f.frozen:
		return admin.ErrFrozen
	}
	f.assigned[publisher] = continued
	f.done(what)
	return nil
}

func (f *fakeIndexer) done(what string) {
	f.did = append(f.did, what)
	f.signal()
}

func (f *fakeIndexer) signal() {
	select {
	case f.acted <- struct{}{}:
	default:
	}
}

// announced implements the announce endpoint.
func (f *fakeIndexer) announced(ctx context.Context, a message.Announce) error {
	if err := f.lock(ctx, false); err != nil {
		return err
	}
	defer f.mu.Unlock()
	if _, ok := f.assigned[a.Publisher.ID]; !ok {
		return message.ErrNotAllowed
	}
	f.heads[a.Publisher.ID] = a.Head
	f.announces++
	if !f.frozen {
		f.content[a.Publisher.ID] = true
	}
	f.signal()
	return nil
}

// Providers returns one provider for each assigned publisher. The provider has the same peer ID as the publisher.
func (f *fakeIndexer) Providers(ctx context.Context) ([]find.ProviderInfo, error) {
	if err := f.lock(ctx, false); err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	var infos []find.ProviderInfo
	for publisher := range f.assigned {
		info := find.ProviderInfo{AddrInfo: peer.AddrInfo{ID: publisher}, LastAdvertisement: f.heads[publisher]}
		if info.LastAdvertisement.Defined() { // the indexer knows the publisher's address only after it has received an ad
			at := announceOf(publisher, "").Publisher
			info.Publisher = &at
		}
		info.LastError = f.failed[publisher]
		if f.slow[publisher] {
			info.LastAdvertisement, info.Lag = head("0"), 1
		}
		infos = append(infos, info)
	}
	return infos, nil
}

func (f *fakeIndexer) Unassign(ctx context.Context, publisher peer.ID) error {
	if err := f.lock(ctx, true); err != nil {
		return err
	}
	defer f.mu.Unlock()
	if _, ok := f.assigned[publisher]; !ok {
		return admin.ErrNotFound
	}
	delete(f.assigned, publisher)
	f.done("unassign " + string(publisher))
	return nil
}

var errNotUsed = errors.New("the assigner does not call this")

func (f *fakeIndexer) Freeze(context.Context) error             { return errNotUsed }
func (f *fakeIndexer) Syncs(context.Context) ([]peer.ID, error) { return nil, errNotUsed }

// poll records a sync request for the publisher. If syncFails is positive, poll decrements it and fails instead.
func (f *fakeIndexer) poll(ctx context.Context, publisher peer.ID, o admin.SyncOptions) error {
	if err := f.lock(ctx, false); err != nil {
		return err
	}
	defer f.mu.Unlock()
	f.syncing++
	f.mostSyncing = max(f.mostSyncing, f.syncing)
	defer func() { f.syncing-- }()
	if d := f.syncTakes; d > 0 {
		f.mu.Unlock()
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-ctx.Done():
		case <-timer.C:
		}
		f.mu.Lock()
	}
	if f.syncFails > 0 {
		f.syncFails--
		return admin.ErrUnavailable
	}
	f.synced = append(f.synced, publisher)
	if f.failed[publisher] != "" && o.Addr != nil {
		delete(f.failed, publisher)
	}
	f.signal()
	return f.syncErr
}

// polled records a sync request, as poll does. If the request has an address and the publisher serves a head, polled also calls take with
// an announce of that head.
func (f *fakeIndexer) polled(ctx context.Context, publisher peer.ID, o admin.SyncOptions, take func(context.Context, message.Announce) error) error {
	err := f.poll(ctx, publisher, o)
	if err != nil || o.Addr == nil || f.head == nil || !f.head(publisher).Defined() {
		return err
	}
	return take(ctx, message.Announce{Head: f.head(publisher), Publisher: peer.AddrInfo{ID: publisher}})
}

func (f *fakeIndexer) Sync(ctx context.Context, publisher peer.ID, o admin.SyncOptions) error {
	return f.polled(ctx, publisher, o, f.announced)
}

// String formats each assignment as "publisher<predecessor@head".
func (f *fakeIndexer) String() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	words := []string{string(f.id)}
	if f.frozen {
		words = append(words, "(frozen)")
	}
	for _, publisher := range slices.Sorted(maps.Keys(f.assigned)) {
		w := string(publisher)
		if continued := f.assigned[publisher]; continued != "" {
			w += "<" + string(continued)
		}
		if head, ok := f.heads[publisher]; ok {
			w += "@" + headWord(head)
		}
		words = append(words, w)
	}
	return strings.Join(words, " ")
}

// These are short names for helpers that most tests use.
var (
	head       = announcetest.Head
	headWord   = announcetest.Word
	announceOf = announcetest.Of
	madeUp     = announcetest.Publisher
)

// idleListener is a listener that never receives a connection. Unlike a real listener, it lets a synctest bubble become idle.
type idleListener struct {
	once   sync.Once
	closed chan struct{}
}

func newIdleListener() *idleListener { return &idleListener{closed: make(chan struct{})} }

func (l *idleListener) Accept() (net.Conn, error) {
	<-l.closed
	return nil, net.ErrClosed
}

func (l *idleListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *idleListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }
