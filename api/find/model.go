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
	"github.com/signpost-index/signpost/internal/userinput"
)

// ProviderResult is one way to get a multihash: the provider, and the metadata
// that says how to ask it. ContextID and Metadata are opaque bytes, at most 64
// and 1024 of them where they come from an advertisement.
//
// Its JSON has ContextID and Metadata in base64, left out if empty, and
// Provider as {"ID","Addrs"}, Addrs always being there. Reading is tolerant:
// addresses that this node does not understand are left out.
//
// Position is the place of the result's ad in its chain, if it is known. A server
// sends it only to clients that ask for it (HeaderPosition).
type ProviderResult struct {
	ContextID []byte
	Metadata  []byte
	Provider  *peer.AddrInfo
	Position  Position
}

// MultihashResult is what is known of one multihash. Its JSON has the
// multihash in base64.
type MultihashResult struct {
	Multihash       multihash.Multihash
	ProviderResults []ProviderResult
}

// Response is the JSON answer to a find; its list is left out if empty.
type Response struct {
	MultihashResults []MultihashResult `json:",omitempty"`
}

// Stats is the size of an index in multihashes: an estimate of what is stored,
// and a count where one is kept.
type Stats struct {
	EntriesEstimate int64
	EntriesCount    int64
	// IndexSeconds is how long announced advertisements take until they are indexed: the
	// median of the newest, at the slowest indexer. 0 if it is not known.
	IndexSeconds float64 `json:",omitempty"`
}

// MarshalJSON writes the JSON that [ProviderResult] describes.
func (r ProviderResult) MarshalJSON() ([]byte, error) { return appendResult(nil, &r), nil }

// MarshalJSON writes the JSON that [MultihashResult] describes.
func (r MultihashResult) MarshalJSON() ([]byte, error) {
	return appendMultihashResult(nil, r.Multihash, r.ProviderResults), nil
}

// MarshalJSON writes the JSON that [Response] describes.
func (r Response) MarshalJSON() ([]byte, error) {
	type plain Response
	return json.Marshal(plain(r))
}

// UnmarshalJSON reads what MarshalJSON writes, and null or nothing for any
// field.
func (r *ProviderResult) UnmarshalJSON(b []byte) error {
	var wire struct {
		ContextID, Metadata []byte
		Provider            *addrInfo
		Position            json.RawMessage
	}
	if err := json.Unmarshal(b, &wire); err != nil {
		return err
	}
	provider, err := wire.Provider.value()
	*r = ProviderResult{ContextID: wire.ContextID, Metadata: wire.Metadata, Provider: provider, Position: readPosition(wire.Position)}
	return err
}

// UnmarshalJSON reads what MarshalJSON writes. The multihash must be one.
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

// addrInfo reads {"ID","Addrs"} tolerantly: a missing or null list of
// addresses is empty, and addresses with protocols unknown here are left out,
// because another router's newer transport must not hide the provider.
type addrInfo struct {
	ID    string
	Addrs []string
}

// value is nil if there is no peer ID.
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

// sameIdentity reports whether a and b are the same record: provider, context
// ID and metadata.
func sameIdentity(a, b *ProviderResult) bool {
	return a.Provider.ID == b.Provider.ID && bytes.Equal(a.ContextID, b.ContextID) && bytes.Equal(a.Metadata, b.Metadata)
}

// The encoders below append the bytes that encoding/json makes of the
// reference's types; a test compares the two. They exist because finds are the
// hottest path and reflection is most of their cost.

// providerText is the JSON of a provider.
type providerText struct {
	addrs []multiaddr.Multiaddr
	text  string
}

// providerTexts are the short ones, as most answers name the same few providers, and base58 and
// addresses take microseconds.
var providerTexts, _ = lru.New[peer.ID, providerText](4096) // fails for sizes below 1 only

const maxProviderText = 1 << 10 // that is kept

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

// providerJSON has as many of the provider's addresses, from the front, as keep the text below limit
// bytes. It is "" if the text is too long even without addresses.
func providerJSON(p *peer.AddrInfo, limit int) string {
	b := append(append([]byte(`{"ID":"`), p.ID.String()...), `","Addrs":[`...) // base58: nothing to escape
	for i, addr := range p.Addrs {
		before := len(b)
		if i > 0 {
			b = append(b, ',')
		}
		if b = appendString(b, addr.String()); len(b)+len("]}") >= limit {
			b = b[:before]
			break
		}
	}
	if b = append(b, "]}"...); len(b) >= limit {
		return ""
	}
	return string(b)
}

// appendMultihashResult appends {"Multihash":...,"ProviderResults":[...]}.
func appendMultihashResult(b []byte, mh multihash.Multihash, results []ProviderResult) []byte {
	b = append(b, `{"Multihash":`...)
	b = appendBase64(b, mh)
	b = append(b, `,"ProviderResults":[`...)
	for i := range results {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendResult(b, &results[i])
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

// appendLine appends one result and a newline, with as many of the provider's
// addresses, from the front, as keep the line below limit bytes. It returns b
// as it was, and false, if the line is too long even without addresses.
func appendLine(b []byte, r *ProviderResult, limit int) ([]byte, bool) {
	if r.Position.isKnown() {
		limit -= maxPositionText
	}
	line, text := appendResultHead(b, r), textOf(r.Provider)
	if room := limit - (len(line) - len(b)) - len("}\n"); len(text) >= room {
		if text = providerJSON(r.Provider, room); text == "" {
			return line[:len(b)], false
		}
	}
	return append(appendPosition(append(line, text...), r.Position), "}\n"...), true
}

// appendResultHead appends a result up to and with `"Provider":`.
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

// appendString appends s as encoding/json would, which is asked only for
// strings that need escaping.
func appendString(b []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < 0x20 || c >= 0x7f || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			quoted, _ := json.Marshal(s) // a string always marshals
			return append(b, quoted...)
		}
	}
	b = append(b, '"')
	b = append(b, s...)
	return append(b, '"')
}
