package poolstate

import (
	"context"
	"net/http"
	"net/url"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// Poll is an assigner's request for the copy of the pool state that an indexer stores.
type Poll struct {
	Assigner string   // identifies the assigner's process
	Have     []string // digests of the versions that the assigner already has, starting with its current one
}

// Copy is the response to a Poll. It describes the indexer's copy of the pool state.
type Copy struct {
	Digest string
	// Entries is the content of the pool state. It is omitted if the assigner already has this version.
	Entries Set `json:",omitempty"`
	// UnusedSeconds is the time since another assigner last polled this indexer while it had the same version of the
	// pool state as the indexer. The field is omitted if that has never happened.
	UnusedSeconds *float64 `json:",omitempty"`
}

// Update is a request to change an indexer's copy of the pool state.
type Update struct {
	Entries Set
	// Replace is the digest of a pool state that belongs to another pool. If the indexer's stored state still has this
	// digest, the indexer discards that state before it adds Entries.
	Replace string `json:",omitempty"`
}

// Keeper stores a copy of the pool state. It is implemented by Store and Client.
type Keeper interface {
	PollState(ctx context.Context, p Poll) (Copy, error)
	// UpdateState merges entries into the stored pool state. The entries are on disk when it returns nil.
	UpdateState(ctx context.Context, u Update) error
}

// Client accesses an indexer's copy of the pool state through the admin API. Indexers that do not store the pool state
// respond with admin.ErrNotFound.
type Client struct{ Server *fetch.Server }

// PollState implements Keeper.
func (c Client) PollState(ctx context.Context, p Poll) (Copy, error) {
	query := url.Values{"assigner": {p.Assigner}, "have": p.Have}
	var answer Copy
	_, err := c.Server.Do(ctx, fetch.Ask{Path: admin.PoolStatePath, Query: query, Limit: MaxBytes + 1<<20}, &answer)
	if err != nil {
		return Copy{}, err
	}
	return answer, answer.Entries.Validate()
}

// UpdateState implements Keeper.
func (c Client) UpdateState(ctx context.Context, u Update) error {
	_, err := c.Server.Do(ctx, fetch.Ask{Method: http.MethodPatch, Path: admin.PoolStatePath, Body: u, Limit: 1 << 10}, nil)
	return err
}
