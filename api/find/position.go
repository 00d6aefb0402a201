package find

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"net/http"
	"strconv"
)

// HeaderPosition is a request header that asks the server to include the Position of each result. Any non-empty value
// enables it. Clients of the reference implementation do not send it.
//
// This is an implementation detail of Signpost.
const HeaderPosition = "X-Signpost-Position"

// Position identifies the version of a result. It is the time of the entry in the publisher's log that wrote the result's metadata. For an
// extended provider, the entry that listed the provider is used instead if it is newer.
//
// A result has the same Position on all members of a pool that share the log. If two results have the same provider, context ID, Chain and
// Extended, the one with the lower Height is outdated. The zero Position means that the position is unknown.
type Position struct {
	// Chain identifies the log. Indexers that read the same publisher independently report different values.
	Chain [16]byte
	// Height grows with each entry of the log, but is not a count of advertisements. It is 0 if unknown.
	Height uint64
	// Extended is true if the provider is listed as an extended provider, and false if the provider advertised the
	// content itself.
	Extended bool
}

// maxHeight is an exclusive upper bound for heights. It ensures that twice a height fits in 64 bits.
const maxHeight = 1 << 62

func (p Position) isKnown() bool {
	return p.Height != 0 && p.Height < maxHeight && p.Chain != [16]byte{}
}

// compareChains orders positions by Chain and Extended. It returns 0 if their heights are comparable.
func compareChains(a, b Position) int {
	return cmp.Or(bytes.Compare(a.Chain[:], b.Chain[:]), cmp.Compare(a.extended(), b.extended()))
}

func (p Position) extended() byte {
	if p.Extended {
		return 1
	}
	return 0
}

// wantsPosition reports whether the client requested positions, as frontends do.
func wantsPosition(r *http.Request) bool { return r.Header.Get(HeaderPosition) != "" }

// onWire returns the result r in the form that is sent to a client. It clears Position and Unreachable unless the
// client requested positions.
func onWire(r ProviderResult, positions bool) ProviderResult {
	if !positions {
		r.Position = Position{}
		r.Unreachable = false
	}
	return r
}

// appendPosition appends ,"Position":{...} if p is known.
func appendPosition(b []byte, p Position) []byte {
	if !p.isKnown() {
		return b
	}
	b = append(b, `,"Position":{"Chain":"`...)
	b = base64.StdEncoding.AppendEncode(b, p.Chain[:])
	b = strconv.AppendUint(append(b, `","Height":`...), p.Height, 10)
	if p.Extended {
		b = append(b, `,"Extended":true`...)
	}
	return append(b, '}')
}

const maxPositionText = 96 // upper bound on the number of bytes that appendPosition appends

// readPosition decodes the JSON object that appendPosition writes. For invalid input it returns the zero Position,
// which is safe because a result without a position is never dropped as outdated.
func readPosition(b []byte) Position {
	var wire struct {
		Chain    []byte
		Height   uint64
		Extended bool
	}
	if len(b) == 0 || json.Unmarshal(b, &wire) != nil || len(wire.Chain) != len(Position{}.Chain) {
		return Position{}
	}
	p := Position{[16]byte(wire.Chain), wire.Height, wire.Extended}
	if !p.isKnown() {
		return Position{}
	}
	return p
}

// appendBinaryPosition appends p in the binary format of multiplexed connections: a uvarint of twice the height, plus 1
// for an extended provider, followed by the 16 bytes of Chain. An unknown position is a single zero byte.
func appendBinaryPosition(b []byte, p Position) []byte {
	if !p.isKnown() {
		return append(b, 0)
	}
	return append(binary.AppendUvarint(b, p.Height<<1+uint64(p.extended())), p.Chain[:]...)
}

func (r *lineReader) position() (p Position) {
	h, n := binary.Uvarint(r.b)
	if n <= 0 || h == 1 || h > 1 && len(r.b)-n < len(p.Chain) {
		r.b, r.invalid = nil, true
		return p
	}
	r.b = r.b[n:]
	if h > 1 {
		p.Height, p.Extended = h>>1, h&1 != 0
		r.b = r.b[copy(p.Chain[:], r.b):]
		r.invalid = r.invalid || !p.isKnown()
	}
	return p
}
