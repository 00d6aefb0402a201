package find

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/httpath"
	"github.com/signpost-index/signpost/internal/selection"
	"github.com/signpost-index/signpost/internal/userinput"
)

// ProviderResult describes one way to retrieve a multihash: a provider, and metadata that specifies the retrieval
// protocol. ContextID and Metadata are opaque. If they come from an advertisement, they are at most 64 and 1024 bytes
// long, respectively.
//
// In JSON, ContextID and Metadata are base64 and are omitted if empty. Provider is {"ID","Addrs"}, where Addrs is
// always present. Decoding skips addresses that this node cannot parse.
//
// Position locates the result's advertisement in its chain, if known. A server sends it only to clients that set
// HeaderPosition.
type ProviderResult struct {
	ContextID []byte
	Metadata  []byte
	Provider  *peer.AddrInfo
	Position  Position
	// Unreachable is set if the indexer's last attempts to reach the result's publisher failed. Like Position, it is
	// sent only to clients that set HeaderPosition.
	Unreachable bool
}

// Item returns the properties of r by which Signpost's servers select and order results.
func (r *ProviderResult) Item() selection.Item {
	return selection.Item{
		Provider:    r.Provider,
		ContextID:   r.ContextID,
		Metadata:    r.Metadata,
		Height:      r.Position.Height,
		Unreachable: r.Unreachable,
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

// decode implements UnmarshalJSON. If providers is not nil, results with the same encoded provider share the decoded
// one, which saves most of the time for a long answer.
func (r *ProviderResult) decode(b []byte, providers map[string]*peer.AddrInfo) error {
	var wire struct {
		ContextID, Metadata []byte
		Provider, Position  json.RawMessage
		Unreachable         any // another implementation may use the name differently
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
	mh, err := multihash.Cast(wire.Multihash)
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

// value converts a to a peer.AddrInfo. It returns nil if there is no peer ID.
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

// sameIdentity reports whether a and b have the same provider, context ID and metadata.
func sameIdentity(a, b *ProviderResult) bool {
	return a.Provider.ID == b.Provider.ID && bytes.Equal(a.ContextID, b.ContextID) && bytes.Equal(a.Metadata, b.Metadata)
}

// The encoders below produce the same bytes as encoding/json does for the types of the reference implementation, which
// a test verifies. They are written by hand because lookups are the hottest path, and reflection would dominate their
// cost.

// providerText holds the JSON encoding of a provider and the addresses from which it was built.
type providerText struct {
	addrs []multiaddr.Multiaddr
	text  string
}

// providerTexts caches encoded providers. Most responses contain the same few providers, and formatting a peer ID and
// its addresses takes microseconds.
var providerTexts, _ = lru.New[peer.ID, providerText](4096) // fails only if the size is below 1

const maxProviderText = 1 << 10 // longer encodings are not cached

func textOf(p *peer.AddrInfo) string {
	if known, ok := providerTexts.Get(p.ID); ok && slices.EqualFunc(known.addrs, p.Addrs, multiaddr.Multiaddr.Equal) {
		return known.text
	}
	text := providerJSON(p, math.MaxInt)
	if len(text) <= maxProviderText {
		providerTexts.Add(p.ID, providerText{p.Addrs, text})
	}
	return text
}

// providerJSON encodes p in fewer than limit bytes, dropping addresses from the end as necessary. It returns "" if p
// does not fit even without addresses.
func providerJSON(p *peer.AddrInfo, limit int) string {
	b := append(append([]byte(`{"ID":"`), p.ID.String()...), `","Addrs":[`...) // base58 needs no escaping
	for i, addr := range p.Addrs {
		before := len(b)
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(b, addr.String())
		if len(b)+len("]}") >= limit {
			b = b[:before]
			break
		}
	}
	b = append(b, "]}"...)
	if len(b) >= limit {
		return ""
	}
	return string(b)
}

// appendMultihashResult appends {"Multihash":...,"ProviderResults":[...]}.
func appendMultihashResult(b []byte, mh multihash.Multihash, results []ProviderResult, positions bool) []byte {
	b = append(b, `{"Multihash":`...)
	b = appendBase64(b, mh)
	b = append(b, `,"ProviderResults":[`...)
	for i := range results {
		if i > 0 {
			b = append(b, ',')
		}
		r := onWire(results[i], positions)
		b = appendResult(b, &r)
	}
	return append(b, "]}"...)
}

// appendResult appends one result, without a newline.
func appendResult(b []byte, r *ProviderResult) []byte {
	if r.Provider == nil {
		return append(appendResultHead(b, r), "null}"...)
	}
	b, _ = appendLine(b, r, math.MaxInt)
	return b[:len(b)-1]
}

// appendLine appends one result and a newline. It drops addresses from the end as necessary to keep the line below
// limit bytes. If the line is too long even without addresses, it returns b unchanged and false.
func appendLine(b []byte, r *ProviderResult, limit int) ([]byte, bool) {
	if r.Position.isKnown() {
		limit -= maxPositionText
	}
	end := "}\n"
	if r.Unreachable {
		end = `,"Unreachable":true}` + "\n"
	}
	line, text := appendResultHead(b, r), textOf(r.Provider)
	if room := limit - (len(line) - len(b)) - len(end); len(text) >= room {
		text = providerJSON(r.Provider, room)
		if text == "" {
			return line[:len(b)], false
		}
	}
	return append(appendPosition(append(line, text...), r.Position), end...), true
}

// appendResultHead appends the start of a result, up to and including `"Provider":`.
func appendResultHead(b []byte, r *ProviderResult) []byte {
	b = append(b, '{')
	if len(r.ContextID) > 0 {
		b = append(b, `"ContextID":`...)
		b = appendBase64(b, r.ContextID)
		b = append(b, ',')
	}
	if len(r.Metadata) > 0 {
		b = append(b, `"Metadata":`...)
		b = appendBase64(b, r.Metadata)
		b = append(b, ',')
	}
	return append(b, `"Provider":`...)
}

func appendBase64(b, data []byte) []byte {
	b = append(b, '"')
	b = base64.StdEncoding.AppendEncode(b, data)
	return append(b, '"')
}

// appendString appends s as a JSON string. It calls encoding/json only if s needs escaping.
func appendString(b []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < 0x20 || c >= 0x7f || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			quoted, _ := json.Marshal(s) // marshaling a string cannot fail
			return append(b, quoted...)
		}
	}
	b = append(b, '"')
	b = append(b, s...)
	return append(b, '"')
}
