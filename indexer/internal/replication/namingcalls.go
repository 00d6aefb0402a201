package replication

// This file carries the calls of store.NameMigrated between members.

import (
	"context"
	"net/http"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

const (
	unnamedPath = Prefix + "unnamed"
	summaryPath = Prefix + "naming-summary"
	listPath    = Prefix + "naming-list"
	assignPath  = Prefix + "naming-assign"
	finishPath  = Prefix + "naming-finish"

	// namingTimeout limits each call. Finish takes time in proportion to the chain, and a repeated call continues its work.
	namingTimeout = 30 * time.Minute
)

// unnamedList is the response at unnamedPath. The request is the ID of the member that the caller expects.
type unnamedList struct {
	// IsScanning is true until the member can list its items. Publishers is empty until then.
	IsScanning bool
	Publishers []peer.ID // at most maxPublishers
}

// namingRequest is the request at the other paths. Each uses the fields that its method of store.MigratingMember takes.
type namingRequest struct {
	Publisher peer.ID
	After     store.MigratedKey
	Items     []store.MigratedItem
	Result    store.MigrationResult
}

// handleNaming adds this member's side of the calls to mux.
func (m *Member) handleNaming(mux *http.ServeMux) {
	local := m.cfg.Store.Migration
	mux.HandleFunc("POST "+unnamedPath, serveCall(func(_ context.Context, expected peer.ID) (any, error) {
		if expected != m.cfg.Self {
			return nil, errOtherMember
		}
		return m.listUnnamed(), nil
	}))
	mux.HandleFunc("POST "+summaryPath, serveCall(func(ctx context.Context, r namingRequest) (any, error) {
		return local.Summary(ctx, r.Publisher)
	}))
	mux.HandleFunc("POST "+listPath, serveCall(func(ctx context.Context, r namingRequest) (any, error) {
		return local.List(ctx, r.Publisher, r.After)
	}))
	mux.HandleFunc("POST "+assignPath, serveCall(func(ctx context.Context, r namingRequest) (any, error) {
		return true, local.Assign(ctx, r.Publisher, r.Items)
	}))
	mux.HandleFunc("POST "+finishPath, serveCall(func(ctx context.Context, r namingRequest) (any, error) {
		return true, localStore{local, m}.Finish(ctx, r.Publisher, r.Result)
	}))
}

// localStore is this member as store.NameMigrated sees it.
type localStore struct {
	*store.Migration
	m *Member
}

// Finish also lets the member follow the other owners.
func (s localStore) Finish(ctx context.Context, publisher peer.ID, result store.MigrationResult) error {
	s.m.awaitMigratedEntries(publisher, result.Lengths)
	err := s.Migration.Finish(ctx, publisher, result)
	s.m.cfg.Store.ChangeLog.Note(publisher)
	s.m.restartWants(publisher)
	return err
}

// remoteStore is another member as store.NameMigrated sees it.
type remoteStore struct {
	m   *Member
	url string
}

func (s remoteStore) call(ctx context.Context, path string, request namingRequest, response any) error {
	ctx, cancel := context.WithTimeout(ctx, namingTimeout)
	defer cancel()
	return s.m.call(ctx, s.url+path, request, response)
}

func (s remoteStore) Summary(ctx context.Context, publisher peer.ID) (summary store.MigratedSummary, err error) {
	err = s.call(ctx, summaryPath, namingRequest{Publisher: publisher}, &summary)
	return summary, err
}

func (s remoteStore) List(ctx context.Context, publisher peer.ID, after store.MigratedKey) (page store.MigratedPage, err error) {
	err = s.call(ctx, listPath, namingRequest{Publisher: publisher, After: after}, &page)
	return page, err
}

func (s remoteStore) Assign(ctx context.Context, publisher peer.ID, items []store.MigratedItem) error {
	return s.call(ctx, assignPath, namingRequest{Publisher: publisher, Items: items}, new(bool))
}

func (s remoteStore) Finish(ctx context.Context, publisher peer.ID, result store.MigrationResult) error {
	return s.call(ctx, finishPath, namingRequest{Publisher: publisher, Result: result}, new(bool))
}
