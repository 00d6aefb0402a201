package poolapi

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
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/store"
)

// handoffTimeout is the timeout for fetching the frozen indexer's providers.
const handoffTimeout = 30 * time.Second

// Status implements admin.Indexer.
func (k *Keeper) Status(context.Context) (admin.Status, error) {
	return admin.Status{Frozen: k.cfg.Store.Frozen(), ID: k.cfg.Self, Usage: k.cfg.Disk.Percent()}, nil
}

// assignerMode returns ErrNotAssigner unless the indexer accepts assignments.
func (k *Keeper) assignerMode() error {
	if !k.cfg.AssignedOnly {
		return admin.ErrNotAssigner
	}
	return nil
}

// Assigned lists the publishers that are assigned to the indexer. Like a frozen storetheindex, it also lists publishers
// whose older content it keeps although it no longer ingests from them.
func (k *Keeper) Assigned(context.Context) ([]admin.Assignment, error) {
	if err := k.assignerMode(); err != nil {
		return nil, err
	}
	var out []admin.Assignment
	for _, s := range k.cfg.Store.Assignments() {
		out = append(out, admin.Assignment{Publisher: s.Publisher, Continued: s.Continued})
	}
	return out, nil
}

// Preferred lists the unassigned publishers from which the indexer has ingested ads. It omits publishers that Unassign
// has removed since the process started.
func (k *Keeper) Preferred(context.Context) ([]peer.ID, error) {
	if err := k.assignerMode(); err != nil {
		return nil, err
	}
	var out []peer.ID
	for _, p := range k.cfg.Store.Publishers() {
		if _, given := k.unassigned.Load(p); !given && !k.isAssigned(p) && k.cfg.Store.ProgressSummary(p).Mark.Ad.Defined() {
			out = append(out, p)
		}
	}
	slices.Sort(out)
	return out, nil
}

// Assign implements admin.Indexer.
func (k *Keeper) Assign(_ context.Context, publisher peer.ID) error {
	if err := k.assignerMode(); err != nil {
		return err
	}
	if k.isAssigned(publisher) {
		return admin.ErrAlreadyAssigned
	}
	return frozenKind(k.open([]peer.ID{publisher})[publisher])
}

// frozenKind converts store.ErrFrozen, which occurs if the indexer freezes during a call, to admin.ErrFrozen.
func frozenKind(err error) error {
	if errors.Is(err, store.ErrFrozen) {
		return admin.ErrFrozen
	}
	return err
}

// Unassign implements admin.Indexer.
func (k *Keeper) Unassign(_ context.Context, publisher peer.ID) error {
	if err := k.assignerMode(); err != nil {
		return err
	}
	if !k.isAssigned(publisher) {
		return admin.ErrNotAssigned
	}
	if err := k.cfg.Store.Unassign(publisher); err != nil {
		return err
	}
	k.unassigned.Store(publisher, true)
	k.cfg.Liveness.Forget(publisher)
	k.cfg.Log.Info("publisher unassigned", "publisher", publisher)
	return nil
}

// Handoff takes over publisher from a frozen indexer. It atomically stores the frozen indexer's provider records, the
// ad at which that indexer stopped, and the assignment. It then syncs the chain from that ad onward.
func (k *Keeper) Handoff(ctx context.Context, publisher peer.ID, h admin.Handoff) error {
	if err := k.assignerMode(); err != nil {
		return err
	}
	if as, ok := k.cfg.Store.Assignment(publisher); ok && as.Role == store.RoleOwner {
		return admin.ErrAlreadyAssigned
	}
	if k.cfg.Store.Frozen() {
		return admin.ErrFrozen
	}
	if !k.cfg.Policy.Allowed(publisher) {
		return admin.ErrNotAllowed
	}
	ctx, cancel := context.WithTimeout(ctx, handoffTimeout)
	defer cancel()
	infos, err := k.frozenProviders(ctx, h.FrozenURL, publisher)
	if err != nil {
		return err
	}
	if len(infos) == 0 {
		return fmt.Errorf("%w: frozen indexer %s knows no provider of publisher %s", admin.ErrNotFound, h.FrozenID, publisher)
	}
	return frozenKind(k.cfg.Handover.TakeOver(publisher, h.FrozenID, infos))
}

// frozenProviders fetches the providers of publisher from a frozen indexer. The handoff protocol uses only the scheme
// and host of frozenURL.
func (k *Keeper) frozenProviders(ctx context.Context, frozenURL string, publisher peer.ID) ([]find.ProviderInfo, error) {
	u, err := api.ParseBaseURL(frozenURL)
	if err != nil {
		return nil, fmt.Errorf("%w: frozen URL %q", admin.ErrBadRequest, frozenURL)
	}
	hc := httpclients.Member(k.cfg.Host)
	defer hc.CloseIdleConnections()
	client, err := find.NewClient((&url.URL{Scheme: u.Scheme, Host: u.Host}).String(), hc)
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

// Freeze implements admin.Indexer.
func (k *Keeper) Freeze(context.Context) error {
	return k.cfg.Disk.Freeze()
}

// Sync implements admin.Indexer.
func (k *Keeper) Sync(_ context.Context, publisher peer.ID, o admin.SyncOptions) error {
	if a, assigned := k.cfg.Store.Assignment(publisher); o.Resync && assigned && a.Role != store.RoleOwner {
		return apiform.ErrNotOwner
	}
	opts := ingest.SyncOptions{Depth: o.Depth, StopAt: o.Ad, Resync: o.Resync}
	if o.Addr != nil {
		opts.Addrs = []multiaddr.Multiaddr{o.Addr}
	}
	err := k.cfg.Ingester.Sync(publisher, opts)
	if errors.Is(err, ingest.ErrBusy) {
		return fmt.Errorf("%w: %s", admin.ErrSyncRunning, publisher)
	}
	if errors.Is(err, message.ErrNotAllowed) {
		return admin.ErrNotAllowed
	}
	if errors.Is(err, ingest.ErrUnknownPublisher) {
		return fmt.Errorf("%w: this indexer has never reached publisher %s, and the request has no address for it",
			admin.ErrNotFound, publisher)
	}
	return err
}

// Syncs implements admin.Indexer.
func (k *Keeper) Syncs(context.Context) ([]peer.ID, error) {
	ids := k.cfg.Ingester.Syncing()
	slices.SortFunc(ids, func(x, y peer.ID) int { return cmp.Compare(x.String(), y.String()) })
	return ids, nil
}

func (k *Keeper) isAssigned(publisher peer.ID) bool {
	_, ok := k.cfg.Store.Assignment(publisher)
	return ok
}
