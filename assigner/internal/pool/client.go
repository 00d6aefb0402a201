package pool

import (
	"context"
	"net/http"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/cluster/upgradegate"
	"github.com/signpost-index/signpost/internal/replicas/branch"
)

// Client is the assigner's interface to a member. An indexer without the roles API supports only the admin methods of
// admin.Indexer. The other admin methods then return an error that satisfies isUnsupported.
type Client interface {
	admin.Indexer
	admin.Node
	admin.RoleKeeper
	// Providers returns the providers that the find API lists.
	Providers(ctx context.Context) ([]find.ProviderInfo, error)
	// Reindex and MarkWhole are the admin.Operator methods of the same names.
	Reindex(ctx context.Context) (admin.Reindexed, error)
	MarkWhole(ctx context.Context, force bool) error
}

// httpClient implements Client over HTTP.
type httpClient struct {
	*admin.Client
	branch.Witness
	poolstate.Keeper
	upgradegate.Member
	find   *find.Client
	server *fetch.Server // the admin API
}

// Connect returns an HTTP client for the member.
func Connect(m admin.PoolMember, hc *http.Client, token string) (Client, error) {
	a, err := admin.NewClient(m.Admin, hc, token)
	if err != nil {
		return nil, err
	}
	f, err := find.NewClient(m.Find, hc)
	if err != nil {
		return nil, err
	}
	server, err := fetch.At(m.Admin, hc, token)
	if err != nil {
		return nil, err
	}
	server.Refused, server.Silent = admin.ReadError, admin.ErrUnavailable
	ingest, err := fetch.At(m.Ingest, hc, "") // use the ingest API, because a firewall may block the find API
	gate := upgradegate.Client{Server: server}
	return httpClient{a, branch.Client{Server: ingest}, poolstate.Client{Server: server}, gate, f, server}, err
}

// The pool finds these optional interfaces with type assertions.
var (
	_ branch.Witness    = httpClient{}
	_ admin.RangeKeeper = httpClient{}
)

// Fill implements admin.RangeKeeper.
func (c httpClient) Fill(ctx context.Context, requests []roleops.Fill) (done []admin.Outcome, err error) {
	_, err = c.server.Do(ctx, fetch.Ask{Method: http.MethodPost, Path: roleops.FillPath, Body: requests, Limit: 1 << 20}, &done)
	return done, err
}

// Forget implements admin.RangeKeeper.
func (c httpClient) Forget(ctx context.Context, requests []roleops.Forget) (done []admin.Outcome, err error) {
	_, err = c.server.Do(ctx, fetch.Ask{Method: http.MethodPost, Path: roleops.ForgetPath, Body: requests, Limit: 1 << 20}, &done)
	return done, err
}

// Measure implements admin.RangeKeeper.
func (c httpClient) Measure(ctx context.Context, request roleops.Measure) (response roleops.Measurement, err error) {
	_, err = c.server.Do(ctx, fetch.Ask{Method: http.MethodPost, Path: roleops.MeasurePath, Body: request, Limit: 1 << 20}, &response)
	return response, err
}

// Reclaim implements admin.RangeKeeper.
func (c httpClient) Reclaim(ctx context.Context, requests []roleops.Reclaim) (done []admin.Outcome, err error) {
	_, err = c.server.Do(ctx, fetch.Ask{Method: http.MethodPost, Path: roleops.ReclaimPath, Body: requests, Limit: 1 << 20}, &done)
	return done, err
}

// SetOrders implements admin.RangeKeeper.
func (c httpClient) SetOrders(ctx context.Context, orders []roleops.Order) error {
	body := append([]roleops.Order{}, orders...) // an empty list must not be encoded as null
	_, err := c.server.Do(ctx, fetch.Ask{Method: http.MethodPut, Path: roleops.OrdersPath, Body: body, Limit: 1 << 10}, nil)
	return err
}

// UseOwnShare implements admin.RangeKeeper.
func (c httpClient) UseOwnShare(ctx context.Context, own []peer.ID) (closed []admin.Outcome, err error) {
	_, err = c.server.Do(ctx, fetch.Ask{Method: http.MethodPost, Path: roleops.OwnSharePath, Body: own, Limit: 16 << 20}, &closed)
	return closed, err
}

// AnnounceRelease implements admin.RangeKeeper.
func (c httpClient) AnnounceRelease(ctx context.Context, publishers []peer.ID) (done []admin.Outcome, err error) {
	_, err = c.server.Do(ctx, fetch.Ask{Method: http.MethodPost, Path: roleops.ReleasingPath, Body: publishers, Limit: 1 << 20}, &done)
	return done, err
}

// Progress implements branch.Witness. It is not promoted, because admin.Client has a method of the same name.
func (c httpClient) Progress(ctx context.Context, ads []string) ([]branch.Progress, error) {
	return c.Witness.Progress(ctx, ads)
}

func (c httpClient) Providers(ctx context.Context) ([]find.ProviderInfo, error) {
	return c.find.Providers(ctx)
}

func (c httpClient) writeMap(ctx context.Context, json string) error {
	_, err := c.server.Do(ctx, fetch.Ask{
		Method: http.MethodPut, Path: admin.PoolMapPath, Header: http.Header{"Content-Type": {"application/json"}},
		Body: fetch.Text(json), Limit: 1 << 10,
	}, nil)
	return err
}
