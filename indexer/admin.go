package indexer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/indexer/internal/operator"
	"github.com/signpost-index/signpost/indexer/internal/registry"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/store"
)

// handoffTimeout is the timeout for fetching the frozen indexer's providers.
const handoffTimeout = 30 * time.Second

// local implements the interfaces of package admin for an Indexer.
type local struct {
	*operator.Operator
	*registry.Registry
	ix *Indexer
}

// Admin returns the part of the admin API that storetheindex also has.
func (ix *Indexer) Admin() admin.Indexer { return ix.admin }

// Roles returns the API through which the assigner assigns and withdraws publishers.
func (ix *Indexer) Roles() admin.RoleKeeper { return ix.admin }

// Node returns the API that reports the indexer's overall state, starts a maintenance hold, and unfreezes the indexer.
func (ix *Indexer) Node() admin.Node { return ix.admin }

// Operator returns the API for maintaining the indexer's store.
func (ix *Indexer) Operator() admin.Operator { return ix.admin }

// Registry returns the API for the indexer's publishers, providers and policy.
func (ix *Indexer) Registry() admin.Registry { return ix.admin }

// IngestOperator returns the API for inspecting and controlling the progress of each chain.
func (ix *Indexer) IngestOperator() admin.IngestOperator { return ix.admin }

func (a local) Status(context.Context) (admin.Status, error) {
	return admin.Status{Frozen: a.ix.store.Frozen(), ID: a.ix.id, Usage: a.ix.disk.Percent()}, nil
}

// assignerMode returns ErrNotAssigner unless the indexer accepts assignments.
func (a local) assignerMode() error {
	if !a.ix.cfg.AssignedOnly {
		return admin.ErrNotAssigner
	}
	return nil
}

// Assigned lists the publishers that are assigned to the indexer. Like a frozen storetheindex, it also lists publishers
// whose older content it keeps although it no longer ingests from them.
func (a local) Assigned(context.Context) ([]admin.Assignment, error) {
	if err := a.assignerMode(); err != nil {
		return nil, err
	}
	var out []admin.Assignment
	for _, s := range a.ix.store.Assignments() {
		out = append(out, admin.Assignment{Publisher: s.Publisher, Continued: s.Continued})
	}
	return out, nil
}

// Preferred lists the unassigned publishers from which the indexer has ingested ads. It omits publishers that Unassign
// has removed since the process started.
func (a local) Preferred(context.Context) ([]peer.ID, error) {
	if err := a.assignerMode(); err != nil {
		return nil, err
	}
	var out []peer.ID
	for _, p := range a.ix.store.Publishers() {
		if _, given := a.ix.unassigned.Load(p); !given && !a.ix.isAssigned(p) && a.ix.store.ProgressSummary(p).Mark.Ad.Defined() {
			out = append(out, p)
		}
	}
	slices.Sort(out)
	return out, nil
}

func (a local) Assign(ctx context.Context, publisher peer.ID) error {
	if err := a.assignerMode(); err != nil {
		return err
	}
	if a.ix.isAssigned(publisher) {
		return admin.ErrAlreadyAssigned
	}
	return frozenKind(a.open(ctx, []peer.ID{publisher})[publisher])
}

// frozenKind converts store.ErrFrozen, which occurs if the indexer freezes during a call, to admin.ErrFrozen.
func frozenKind(err error) error {
	if errors.Is(err, store.ErrFrozen) {
		return admin.ErrFrozen
	}
	return err
}

func (a local) Unassign(_ context.Context, publisher peer.ID) error {
	if err := a.assignerMode(); err != nil {
		return err
	}
	if !a.ix.isAssigned(publisher) {
		return admin.ErrNotAssigned
	}
	if err := a.ix.store.Unassign(publisher); err != nil {
		return err
	}
	a.ix.unassigned.Store(publisher, true)
	a.ix.liveness.Forget(publisher)
	a.ix.log.Info("publisher unassigned", "publisher", publisher)
	return nil
}

// Handoff takes over publisher from a frozen indexer. It atomically stores the frozen indexer's provider records, the
// ad at which that indexer stopped, and the assignment. It then syncs the chain from that ad onward.
func (a local) Handoff(ctx context.Context, publisher peer.ID, h admin.Handoff) error {
	if err := a.assignerMode(); err != nil {
		return err
	}
	if as, ok := a.ix.store.Assignment(publisher); ok && as.Role == store.RoleOwner {
		return admin.ErrAlreadyAssigned
	}
	if a.ix.store.Frozen() {
		return admin.ErrFrozen
	}
	if !a.ix.policy.Allowed(publisher) {
		return admin.ErrNotAllowed
	}
	ctx, cancel := context.WithTimeout(ctx, handoffTimeout)
	defer cancel()
	infos, err := frozenProviders(ctx, h.FrozenURL, publisher)
	if err != nil {
		return err
	}
	if len(infos) == 0 {
		return fmt.Errorf("%w: frozen indexer %s knows no provider of publisher %s", admin.ErrNotFound, h.FrozenID, publisher)
	}
	t := store.Takeover{Publisher: publisher, From: h.FrozenID, Time: time.Now()}
	var addrs []multiaddr.Multiaddr
	if t.Providers, t.Mark, addrs, err = a.ix.handover.ConvertProviders(publisher, infos); err != nil {
		return err
	}
	return frozenKind(a.ix.handover.TakeOver([]store.Takeover{t}, []peer.AddrInfo{{ID: publisher, Addrs: addrs}})[0])
}

// frozenProviders fetches the providers of publisher from a frozen indexer. The handoff protocol uses only the scheme
// and host of frozenURL.
func frozenProviders(ctx context.Context, frozenURL string, publisher peer.ID) ([]find.ProviderInfo, error) {
	u, err := api.ParseBaseURL(frozenURL)
	if err != nil {
		return nil, fmt.Errorf("%w: frozen URL %q", admin.ErrBadRequest, frozenURL)
	}
	client, err := find.NewClient((&url.URL{Scheme: u.Scheme, Host: u.Host}).String(), nil)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", admin.ErrBadRequest, err)
	}
	all, err := client.Providers(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: providers of the frozen indexer: %w", admin.ErrUnavailable, err)
	}
	return slices.DeleteFunc(all, func(p find.ProviderInfo) bool {
		return p.Publisher == nil || p.Publisher.ID != publisher
	}), nil
}

func (a local) Freeze(context.Context) error {
	return a.ix.disk.Freeze()
}

func (a local) Sync(_ context.Context, publisher peer.ID, o admin.SyncOptions) error {
	opts := ingest.SyncOptions{Depth: o.Depth, DepthFrom: o.Ad, Resync: o.Resync}
	if o.Addr != nil {
		opts.Addrs = []multiaddr.Multiaddr{o.Addr}
	}
	err := a.ix.ingester.Sync(publisher, opts)
	if err == nil && o.Ad.Defined() {
		err = a.ix.ingester.Notify(peer.AddrInfo{ID: publisher, Addrs: opts.Addrs}, o.Ad)
	}
	if errors.Is(err, ingest.ErrBusy) {
		return fmt.Errorf("%w: %s", admin.ErrSyncRunning, publisher)
	}
	if errors.Is(err, message.ErrNotAllowed) {
		return admin.ErrNotAllowed
	}
	if errors.Is(err, ingest.ErrUnknownPublisher) {
		return fmt.Errorf("%w: publisher %s has no known address; give one as the body", admin.ErrNotFound, publisher)
	}
	return err
}

func (a local) Syncs(context.Context) ([]peer.ID, error) {
	ids := a.ix.ingester.Syncing()
	slices.SortFunc(ids, func(x, y peer.ID) int { return cmp.Compare(x.String(), y.String()) })
	return ids, nil
}

func (ix *Indexer) isAssigned(publisher peer.ID) bool {
	_, ok := ix.store.Assignment(publisher)
	return ok
}

// Snapshots returns the API that leases checkpoints of the store.
func (ix *Indexer) Snapshots() admin.Snapshotter { return ix.checkpoints }
