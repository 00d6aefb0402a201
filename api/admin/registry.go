package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Paths of the Registry interface that are Signpost extensions.
//
// This is an implementation detail of Signpost.
const (
	PolicyPath     = "/signpost/v1/policy"
	PublishersPath = "/signpost/v1/publishers" // optionally followed by a slash and a peer ID
)

// Registry manages the policy, publishers and providers of an indexer. Both the indexer and Client implement it. It is
// safe for concurrent use.
type Registry interface {
	// Policy returns which peers may publish.
	Policy(ctx context.Context) (Policy, error)
	// SetPolicy replaces the policy and stores it before returning. It cancels the syncs of publishers that the new
	// policy blocks. It returns ErrBadRequest for an invalid policy.
	SetPolicy(ctx context.Context, p Policy) error
	// Allow and Block change the policy for one peer. They return ErrBadRequest if the resulting policy is invalid.
	Allow(ctx context.Context, id peer.ID) error
	Block(ctx context.Context, id peer.ID) error
	// Publishers lists all known publishers, sorted by ID.
	Publishers(ctx context.Context) ([]Publisher, error)
	// Publisher returns one publisher, or ErrNotFound.
	Publisher(ctx context.Context, id peer.ID) (Publisher, error)
	// SetPolling changes how one publisher is polled, and stores the change before returning. It may return ErrNotFound
	// or ErrBadRequest.
	SetPolling(ctx context.Context, id peer.ID, p Polling) error
	// MarkAdProcessed marks ad and all older advertisements of provider's publisher as done. It returns ErrNotFound for
	// an unknown provider.
	MarkAdProcessed(ctx context.Context, provider peer.ID, ad cid.Cid) error
	// ImportProviders fetches the providers of the indexer whose find API is at baseURL, registers those that are new,
	// and starts syncing them. It returns ErrBadRequest for an invalid request, and ErrUnavailable if that indexer
	// cannot be queried.
	ImportProviders(ctx context.Context, baseURL string) error
	// Telemetry returns the recent ingest rate of each provider.
	Telemetry(ctx context.Context) (map[peer.ID]Telemetry, error)
}

// Policy determines which peers are allowed, and which may publish for other providers. Each of the two rules has a
// default and a list of exceptions. An allowed provider may always publish for itself.
type Policy struct {
	// Allow is the default for whether a peer is accepted as a publisher or provider.
	Allow       bool
	AllowExcept []peer.ID `json:",omitempty"`
	// Publish is the default for whether a peer may publish for other providers.
	Publish       bool
	PublishExcept []peer.ID `json:",omitempty"`
	// Publishers lists the peers that may publish for specific providers. It overrides Publish.
	Publishers []PublisherList `json:",omitempty"`
}

// PublisherList lists the peers that may publish for a provider, in addition to the provider itself.
type PublisherList struct {
	Provider   peer.ID
	Publishers []peer.ID
	// Anyone lets all peers but those in Except publish for the provider. Publishers must then be empty.
	Anyone bool      `json:",omitempty"`
	Except []peer.ID `json:",omitempty"`
}

// shownPolicy is the output of signpost policy show, which scripts send back with PUT. Admission belongs to the pool, and is ignored.
type shownPolicy struct {
	Policy
	Admission json.RawMessage
}

// MaxPolicyEntries is the maximum number of peer IDs in a policy that is passed to SetPolicy.
const MaxPolicyEntries = 10_000

// Publisher is an indexer's view of one publisher.
type Publisher struct {
	ID peer.ID
	// State is one of:
	//
	//   - active
	//   - polled: the publisher has not been heard from recently, so the indexer polls it
	//   - inactive: the publisher has been unresponsive for so long that its providers are hidden
	//   - removed
	//   - returning: it was removed, and is being indexed again
	State string
	// Allowed is true if the policy and the assignments let the indexer ingest the publisher's advertisements.
	Allowed bool
	// Addrs lists the addresses at which the publisher was reached. They are kept after its removal.
	Addrs []string `json:",omitempty"`
	// LastContact is the time of the last successful fetch of the signed head, and LastFailure that of the last failed
	// attempt.
	LastContact time.Time `json:",omitzero"`
	LastFailure time.Time `json:",omitzero"`
	// Silent is the length of time for which the indexer considers the publisher to have been unresponsive.
	Silent Duration `json:",omitzero"`
	// NextPoll is when the publisher will be polled, unless it makes contact first.
	NextPoll time.Time `json:",omitzero"`
	// Polling holds this publisher's own polling settings, which override the indexer's defaults.
	Polling Polling `json:",omitzero"`
	// LastAd is the newest known ad of the chain. Mark is the checkpoint: the newest ad such that it and all older ads
	// are applied and durable. MarkTime is when Mark last advanced.
	LastAd   string    `json:",omitempty"`
	Mark     string    `json:",omitempty"`
	MarkTime time.Time `json:",omitzero"`
	// Pending is the number of known ads that are not yet applied. While ads are pending, Lag is the time since the
	// checkpoint (Mark) last advanced.
	Pending int
	Lag     Duration `json:",omitzero"`
	// Removed is when the publisher's content was last removed, and Removals is the number of such removals.
	Removed       time.Time `json:",omitzero"`
	Removals      uint64    `json:",omitzero"`
	LastError     string    `json:",omitempty"`
	LastErrorTime time.Time `json:",omitzero"`
}

// Polling configures the polling of a publisher. The first poll happens after Interval without contact, and further
// polls every Retry. Zero selects the indexer's default, and a negative value means never.
type Polling struct {
	Interval Duration `json:",omitzero"`
	Retry    Duration `json:",omitzero"`
}

// Duration is a time.Duration that is encoded in JSON as a string such as "5h0m0s".
type Duration time.Duration

// MarshalText encodes d as String does.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText decodes a duration with time.ParseDuration.
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := time.ParseDuration(string(b))
	*d = Duration(v)
	return err
}

// String formats d like a time.Duration.
func (d Duration) String() string { return time.Duration(d).String() }

// Telemetry describes an ingest rate: Count multihashes were ingested by Samples syncs in a total time of Elapsed.
type Telemetry struct {
	Count   int64
	Elapsed time.Duration // nanoseconds in JSON
	Samples int
}

// publisher responds with the state of one publisher. PUT and PATCH first change the publisher's polling settings: PUT
// replaces both durations, and PATCH replaces only the durations in the request.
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
