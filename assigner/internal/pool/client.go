package pool

import (
	"context"
	"net/http"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/cluster/upgradegate"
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
	return httpClient{a, poolstate.Client{Server: server}, upgradegate.Client{Server: server}, f, server}, nil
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
