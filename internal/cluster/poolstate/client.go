package poolstate

import (
	"context"
	"net/http"
	"net/url"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/fetch"
)

// Poll is an assigner's request for an indexer's copy.
type Poll struct {
	Assigner string   // identifies the process
	Have     []string // digests of the Sets that the assigner has already
}

// Copy is the response to a Poll.
type Copy struct {
	Digest string
	// Entries is omitted if the assigner has them already.
	Entries Set `json:",omitempty"`
	// UnusedSeconds is the time since another assigner that had this copy last polled it. It is omitted if none has.
	UnusedSeconds *float64 `json:",omitempty"`
}

// Update changes an indexer's copy.
type Update struct {
	Entries Set
	// Replace is the digest of a copy that belongs to another pool. If the indexer still has that copy, it discards it.
	Replace string `json:",omitempty"`
}

// Keeper stores a copy of the document. It is implemented by Store and Client.
type Keeper interface {
	PollState(ctx context.Context, p Poll) (Copy, error)
	// UpdateState merges entries into the copy. They are on disk when it returns nil.
	UpdateState(ctx context.Context, u Update) error
}

// Client accesses the copy at an indexer's admin API. Indexers that do not store one respond with admin.ErrNotFound.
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
