package find

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/network/httpath"
)

// ProviderResult describes one way to retrieve a multihash: a provider, and metadata that specifies the retrieval
// protocol. ContextID and Metadata are opaque. If they come from an advertisement, they are at most 64 and 1024 bytes
// long, respectively.
//
// In JSON, ContextID and Metadata are base64 and are omitted if empty. Provider is {"ID","Addrs"}, where Addrs is
// always present. Decoding skips addresses that this node cannot parse.
//
// Position identifies the version of the result, if known. A server sends it only to clients that set
// HeaderPosition.
type ProviderResult struct {
	ContextID []byte
	Metadata  []byte
	Provider  *peer.AddrInfo
	Position  Position
	// Unreachable is set if the indexer's last attempts to reach the result's publisher failed. Like Position, it is
	// sent only to clients that set HeaderPosition.
	Unreachable bool
	// Source is empty if the server has indexed the result itself. It is "fallback" if the server's fallback index has
	// supplied the result. It is not part of the JSON form; a server sends it in the header X-Signpost-Source.
	Source string `json:"-"`
}

// Item returns the properties of r by which Signpost's servers select and order results.
//
// This is an implementation detail of Signpost.
func (r *ProviderResult) Item() selection.Item {
	return selection.Item{
		Provider:    r.Provider,
		ContextID:   r.ContextID,
		Metadata:    r.Metadata,
		Height:      r.Position.Height,
		Unreachable: r.Unreachable,
		Remote:      r.Source != "",
	}
}

// MultihashResult holds the results for one multihash. In JSON, the multihash is base64.
type MultihashResult struct {
	Multihash       multihash.Multihash
	ProviderResults []ProviderResult
}

// Response is the JSON response to a lookup. The list is omitted if it is empty.
type Response struct {
	MultihashResults []MultihashResult `json:",omitempty"`
}

// Stats reports the number of multihashes in an index, as an estimate and, if the server maintains one, as a count.
type Stats struct {
	EntriesEstimate int64
	EntriesCount    int64
	// IndexSeconds is the time from an announce until the advertisement is indexed. It is the median over recent
	// advertisements on the slowest indexer, or 0 if unknown.
	IndexSeconds float64 `json:",omitempty"`
}

// MarshalJSON encodes r in the format described at [ProviderResult].
func (r ProviderResult) MarshalJSON() ([]byte, error) { return appendResult(nil, &r), nil }

// MarshalJSON encodes r in the format described at [MultihashResult].
func (r MultihashResult) MarshalJSON() ([]byte, error) {
	return appendMultihashResult(nil, r.Multihash, r.ProviderResults, true), nil
}

// MarshalJSON encodes r in the format described at [Response].
func (r Response) MarshalJSON() ([]byte, error) {
	type plain Response
	return json.Marshal(plain(r))
}

// UnmarshalJSON decodes the format that MarshalJSON writes. Any field may be null or missing.
func (r *ProviderResult) UnmarshalJSON(b []byte) error {
	return r.decode(b, nil)
}

// decode implements UnmarshalJSON. The map, if not nil, caches decoded providers by their JSON text. Results with the
// same provider then share one decoded value, which saves most of the decoding time for a long answer.
func (r *ProviderResult) decode(b []byte, providers map[string]*peer.AddrInfo) error {
	var wire struct {
		ContextID, Metadata []byte
		Provider, Position  json.RawMessage
		Unreachable         any // not bool: another implementation may use this name for another type
	}
	if err := json.Unmarshal(b, &wire); err != nil {
		return err
	}
	*r = ProviderResult{
		ContextID:   wire.ContextID,
		Metadata:    wire.Metadata,
		Provider:    providers[string(wire.Provider)],
		Position:    readPosition(wire.Position),
		Unreachable: wire.Unreachable == true,
	}
	if r.Provider != nil || len(wire.Provider) == 0 {
		return nil
	}
	var info *addrInfo
	err := json.Unmarshal(wire.Provider, &info)
	if err == nil {
		r.Provider, err = info.value()
	}
	if providers != nil && len(providers) < maxSharedProviders && len(wire.Provider) <= maxProviderText {
		providers[string(wire.Provider)] = r.Provider
	}
	return err
}

// maxSharedProviders limits the providers that the decoder of one response remembers.
const maxSharedProviders = 4096

// UnmarshalJSON decodes the format that MarshalJSON writes. It returns an error if the multihash is invalid.
func (r *MultihashResult) UnmarshalJSON(b []byte) error {
	var wire struct {
		Multihash       []byte
		ProviderResults []ProviderResult
	}
	if err := json.Unmarshal(b, &wire); err != nil {
		return err
	}
	mh, err := userinput.MultihashFromBytes(wire.Multihash)
	if err != nil {
		return fmt.Errorf("multihash of a result: %w", err)
	}
	*r = MultihashResult{Multihash: mh, ProviderResults: wire.ProviderResults}
	return nil
}

// addrInfo decodes {"ID","Addrs"} leniently. A missing or null address list is treated as empty. Addresses with unknown
// protocols are skipped, so that a newer transport in another router's response does not hide the provider.
type addrInfo struct {
	ID    string
	Addrs []string
}

// value converts the decoded fields to a peer.AddrInfo. It returns nil if there is no peer ID.
func (a *addrInfo) value() (*peer.AddrInfo, error) {
	if a == nil || a.ID == "" {
		return nil, nil
	}
	id, err := userinput.PeerID(a.ID)
	if err != nil {
		return nil, err
	}
	return &peer.AddrInfo{ID: id, Addrs: httpath.Parse(a.Addrs)}, nil
}

// sameIdentity reports whether two results have the same provider, context ID and metadata.
func sameIdentity(a, b *ProviderResult) bool {
	return a.Provider.ID == b.Provider.ID && bytes.Equal(a.ContextID, b.ContextID) && bytes.Equal(a.Metadata, b.Metadata)
}
