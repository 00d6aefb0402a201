package registry

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/store"
)

const (
	importTimeout = 60 * time.Second
	// maxImported is the maximum number of providers that one request imports.
	maxImported = 10_000
	// maxImportedAddrs is the maximum number of addresses that are imported for a publisher.
	maxImportedAddrs = 4
	// MaxImportedBytes limits the provider list, which is read into memory. It allows about 3 KB for each of
	// maxImported providers.
	MaxImportedBytes = 32 << 20
)

// shortBodies is a transport that limits response bodies to MaxImportedBytes.
type shortBodies struct{ http.RoundTripper }

func (s shortBodies) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := s.RoundTripper.RoundTrip(r)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, MaxImportedBytes)
	}
	return resp, err
}

// ImportProviders reads another indexer's provider list, registers the providers that are unknown here, and syncs their
// publishers. It does not trust the advertisement CIDs and extended providers in that list. The syncs obtain that
// information from the publishers' chains.
func (r *Registry) ImportProviders(ctx context.Context, baseURL string) error {
	if r.cfg.AssignedOnly {
		return fmt.Errorf("%w: with --assigned-only this indexer accepts publishers only from its assigner; "+
			"add it to the assigner's pool, or start it without --assigned-only", admin.ErrUnavailable)
	}
	if r.cfg.Store.Frozen() {
		return admin.ErrFrozen
	}
	ctx, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	hc := *r.cfg.Client.HTTP()
	hc.Transport = shortBodies{hc.Transport}
	client, err := find.NewClient(baseURL, &hc)
	if err != nil {
		return fmt.Errorf("%w: %w", admin.ErrBadRequest, err)
	}
	infos, err := client.Providers(ctx)
	if err != nil {
		if errors.Is(err, ipnihttp.ErrPrivateAddress) {
			err = fmt.Errorf("%w; to query it, start this indexer with --allow-private", err)
		}
		r.cfg.Log.Warn("cannot import providers", "indexer", client, "err", err)
		return fmt.Errorf("%w: %w", admin.ErrUnavailable, err)
	}
	registered, waiting := 0, 0
	for _, info := range infos {
		if registered == maxImported {
			break
		}
		taken, err := r.importProvider(info)
		switch {
		case errors.Is(err, ingest.ErrBusy):
			waiting++ // the publisher is polled later
		case err != nil:
			return err
		}
		if taken {
			registered++
		}
	}
	r.cfg.Log.Info("providers imported on request", "indexer", client, "listed", len(infos), "registered", registered, "waiting", waiting)
	return nil
}

// importProvider registers a provider if it is new and the policy allows it, and starts a sync of its publisher.
func (r *Registry) importProvider(info find.ProviderInfo) (taken bool, err error) {
	id, publisher := info.AddrInfo.ID, info.Publisher
	if id == "" || publisher == nil || len(publisher.Addrs) == 0 || !r.cfg.Policy.MayPublish(publisher.ID, id) {
		return false, nil
	}
	if _, _, known, err := r.cfg.Store.ProviderEntry(id); err != nil || known {
		return false, err
	}
	entry := store.Provider{ID: id, Addrs: text.All(info.AddrInfo.Addrs), Publisher: publisher.ID}
	if len(r.cfg.Store.PublisherAddrs(publisher.ID)) == 0 { // never replace verified addresses
		entry.PublisherAddrs = text.All(publisher.Addrs[:min(len(publisher.Addrs), maxImportedAddrs)])
	}
	err = r.cfg.Store.RegisterProvider(entry)
	if errors.Is(err, store.ErrInvalid) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, r.cfg.Ingester.Notify(peer.AddrInfo{ID: publisher.ID, Addrs: publisher.Addrs}, cid.Undef)
}
