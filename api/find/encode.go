package find

import (
	"encoding/base64"
	"encoding/json"
	"math"
	"slices"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
)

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
