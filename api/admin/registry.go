package admin

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Paths of ours about the peers that an indexer knows.
const (
	PolicyPath     = "/signpost/v1/policy"
	PublishersPath = "/signpost/v1/publishers" // and, with a slash, a peer ID
)

// Registry has the policy, publishers and providers of an indexer. The indexer
// implements it, and so does the Client. It is safe for concurrent use.
type Registry interface {
	// Policy returns which peers may publish.
	Policy(ctx context.Context) (Policy, error)
	// SetPolicy replaces the policy, and has stored that when it returns. Syncs
	// of publishers that are blocked by it end. ErrBadRequest.
	SetPolicy(ctx context.Context, p Policy) error
	// Allow and Block change what the policy says of one peer. ErrBadRequest if
	// the policy has no room.
	Allow(ctx context.Context, id peer.ID) error
	Block(ctx context.Context, id peer.ID) error
	// Publishers lists all publishers the node knows, in the order of their IDs.
	Publishers(ctx context.Context) ([]Publisher, error)
	// Publisher returns one of them, or ErrNotFound.
	Publisher(ctx context.Context, id peer.ID) (Publisher, error)
	// SetPolling changes how one publisher is polled, and has stored that when
	// it returns. ErrNotFound, ErrBadRequest.
	SetPolling(ctx context.Context, id peer.ID, p Polling) error
	// MarkAdProcessed makes the ad and all before it count as done for the
	// publisher of provider. ErrNotFound if provider is not known.
	MarkAdProcessed(ctx context.Context, provider peer.ID, ad cid.Cid) error
	// ImportProviders registers the providers that the indexer with the find API
	// at baseURL knows and this one does not, and starts to sync them.
	// ErrBadRequest; ErrUnavailable if that indexer cannot be asked.
	ImportProviders(ctx context.Context, baseURL string) error
	// Telemetry says how fast content came lately, by provider.
	Telemetry(ctx context.Context) (map[peer.ID]Telemetry, error)
}

// Policy says which peers may publish for which providers. Each half has a default and
// a list of exceptions. A provider may publish for itself unless it is not allowed.
type Policy struct {
	// Allow says whether peers are taken at all, as publishers and as providers.
	Allow       bool
	AllowExcept []peer.ID `json:",omitempty"`
	// Publish says whether peers may publish for other providers.
	Publish       bool
	PublishExcept []peer.ID `json:",omitempty"`
	// Publishers lists the peers that may publish for single providers, whatever Publish
	// says.
	Publishers []PublisherList `json:",omitempty"`
}

// PublisherList has the peers that may publish for one provider besides itself.
type PublisherList struct {
	Provider   peer.ID
	Publishers []peer.ID
	// Anyone lets all peers but those in Except publish for the provider. Publishers must then be empty.
	Anyone bool      `json:",omitempty"`
	Except []peer.ID `json:",omitempty"`
}

// MaxPolicyEntries bounds the peer IDs of a policy.
const MaxPolicyEntries = 10_000

// Publisher is what a node knows of one publisher.
type Publisher struct {
	ID peer.ID
	// State is active, polled (silent, so it is asked), inactive (silent for
	// long, so its providers are hidden), removed, or returning (it was removed
	// and is being indexed again).
	State string
	// Allowed says whether policy and assignments let the node follow it.
	Allowed bool
	// Addrs are where it was reached, those of a removed one included.
	Addrs []string `json:",omitempty"`
	// LastContact is when its signed head was fetched last, LastFailure when
	// that was tried in vain.
	LastContact time.Time `json:",omitzero"`
	LastFailure time.Time `json:",omitzero"`
	// Silent is how long it counts as silent.
	Silent Duration `json:",omitzero"`
	// NextPoll is when it is asked again, if nothing is heard before.
	NextPoll time.Time `json:",omitzero"`
	// Polling is what was set for this publisher alone.
	Polling Polling `json:",omitzero"`
	// LastAd is the newest ad known of its chain. Mark is the newest of those
	// below which all are applied and on disk, since MarkTime.
	LastAd   string    `json:",omitempty"`
	Mark     string    `json:",omitempty"`
	MarkTime time.Time `json:",omitzero"`
	// Pending is how many ads are known and not applied, and Lag how long the
	// mark has not moved while there are such.
	Pending int
	Lag     Duration `json:",omitzero"`
	// Removed is when what it published was removed last, Removals how often.
	Removed       time.Time `json:",omitzero"`
	Removals      uint64    `json:",omitzero"`
	LastError     string    `json:",omitempty"`
	LastErrorTime time.Time `json:",omitzero"`
}

// Polling is how a silent publisher is asked: after Interval of silence, then
// every Retry. 0 is what the node does with all, negative is never.
type Polling struct {
	Interval Duration `json:",omitzero"`
	Retry    Duration `json:",omitzero"`
}

// Duration is a time.Duration that is a text such as "5h0m0s" in JSON.
type Duration time.Duration

// MarshalText returns the text of time.Duration.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText reads what time.ParseDuration reads.
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := time.ParseDuration(string(b))
	*d = Duration(v)
	return err
}

// String is the text of time.Duration.
func (d Duration) String() string { return time.Duration(d).String() }

// Telemetry is how fast content came: Count multihashes in Samples syncs that
// took Elapsed together.
type Telemetry struct {
	Count   int64
	Elapsed time.Duration // nanoseconds in JSON
	Samples int
}

// put replaces a value by the one in the request's body.
func put[T any](read func(*http.Request, any) error, set func(context.Context, T) error) func(*http.Request) (any, error) {
	return act(func(r *http.Request) error {
		var v T
		if err := read(r, &v); err != nil {
			return err
		}
		return set(r.Context(), v)
	})
}

// publisher shows one publisher, after its polling was changed if the
// request says so: PUT replaces both times, PATCH those it names.
func (h *handler) publisher(r *http.Request, id peer.ID) (any, error) {
	reg := h.cfg.Registry
	p, err := reg.Publisher(r.Context(), id)
	if err != nil || r.Method != http.MethodPut && r.Method != http.MethodPatch {
		return p, err
	}
	polling := p.Polling
	if r.Method == http.MethodPut {
		polling = Polling{}
	}
	if err := readJSON(r, &polling); err != nil {
		return p, err
	}
	if err := reg.SetPolling(r.Context(), id, polling); err != nil {
		return p, err
	}
	return reg.Publisher(r.Context(), id)
}

// readJSON reads a request's body, which is bounded, and nothing may follow.
func readJSON(r *http.Request, v any) error {
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return badRequest(err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return badRequest(errors.New("something follows the JSON value"))
	}
	return nil
}
