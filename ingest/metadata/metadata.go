// Package metadata encodes and parses retrieval metadata, which tells a client the protocols and parameters with which
// a provider serves content. Indexers store and return metadata as opaque bytes. Only frontends and clients parse it.
//
// Metadata is a sequence of records in ascending order of protocol code:
//
//	┌───────────────┬─────────┬───────────────┬─────────┬─ ─
//	│ uvarint(code) │ payload │ uvarint(code) │ payload │
//	└───────────────┴─────────┴───────────────┴─────────┴─ ─
//
//	code    protocol                        payload
//	0x0900  transport-bitswap               none
//	0x0910  transport-graphsync-filecoinv1  dag-cbor map
//	0x0920  transport-ipfs-gateway-http     uvarint(0)
//	0x0930  transport-filecoin-piece-http   uvarint(0)
//	other                                   uvarint(length), bytes
//
// Parsing never fails: any bytes that cannot be parsed are returned as a remainder. Payloads are not validated, and
// metadata with unknown protocols is valid.
//
// Sources: https://github.com/ipni/specs/blob/main/IPNI.md (Metadata), the multicodec
// table, and what go-libipni writes.
package metadata

import (
	"encoding/base64"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/multiformats/go-varint"
	cbg "github.com/whyrusleeping/cbor-gen"
)

// Code is the multicodec code of a retrieval protocol.
type Code uint64

// The retrieval protocols in common use.
const (
	Bitswap             Code = 0x0900
	GraphsyncFilecoinV1 Code = 0x0910
	IPFSGatewayHTTP     Code = 0x0920
	FilecoinPieceHTTP   Code = 0x0930
)

// MaxBytes is the maximum size of metadata in an advertisement. Source: the IPNI specification.
const MaxBytes = 1024

var names = map[Code]string{
	Bitswap:             "transport-bitswap",
	GraphsyncFilecoinV1: "transport-graphsync-filecoinv1",
	IPFSGatewayHTTP:     "transport-ipfs-gateway-http",
	FilecoinPieceHTTP:   "transport-filecoin-piece-http",
}

// String returns the protocol's name in the multicodec table, or "Code(<decimal>)" for an unknown code. The delegated
// routing API uses the same names.
func (c Code) String() string {
	if name, ok := names[c]; ok {
		return name
	}
	return "Code(" + strconv.FormatUint(uint64(c), 10) + ")"
}

// Record is the part of the metadata that describes one protocol.
type Record struct {
	Code Code
	// Bytes is the entire record, including the code. It aliases the parsed metadata.
	Bytes []byte
}

// Parse splits md into records. It stops at the first record that it cannot parse, and returns the unparsed bytes as
// its second result. The bytes of the records, followed by the unparsed bytes, are always equal to md.
func Parse(md []byte) (records []Record, rest []byte) {
	return parse(make([]Record, 0, 2), md) // Parse is inlined, so the slice can stay on the caller's stack
}

// parse implements Parse. It appends to the given slice, which must be empty but may have spare capacity.
func parse(records []Record, md []byte) (_ []Record, rest []byte) {
	rest = md
	for r := range Records(md) {
		records = append(records, r)
		rest = rest[len(r.Bytes):]
	}
	if len(records) == 0 {
		return nil, rest
	}
	return records, rest
}

// Records returns an iterator over the records that [Parse] returns. Unlike Parse, it does not allocate, even if md
// consists of hundreds of records.
func Records(md []byte) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		for rest := md; ; {
			r, ok := firstRecord(rest)
			if !ok || !yield(r) {
				return
			}
			rest = rest[len(r.Bytes):]
		}
	}
}

// firstRecord returns the record at the start of md, if there is a valid one.
func firstRecord(md []byte) (_ Record, ok bool) {
	code, n, err := varint.FromUvarint(md)
	if err != nil {
		return Record{}, false
	}
	size, ok := payloadBytes(Code(code), md[n:])
	if !ok {
		return Record{}, false
	}
	end := n + size
	return Record{Code(code), md[:end:end]}, true
}

// payloadBytes returns the length of the payload at the start of b, for a record with the given code.
func payloadBytes(code Code, b []byte) (size int, ok bool) {
	switch code {
	case Bitswap, 0x3d0000, 0x3e0000, 0x3e0001, 0x3e0002: // the four numbers are proposed codes that have no name
		return 0, true
	case GraphsyncFilecoinV1:
		return cborBytes(b)
	case IPFSGatewayHTTP, FilecoinPieceHTTP:
		if len(b) == 0 {
			// The length byte is missing, which a literal reading of the specification allows for these protocols.
			// Accept that only at the end of the metadata, where no other record follows.
			return 0, true
		}
	}
	size64, n, err := varint.FromUvarint(b)
	if err != nil || size64 > uint64(len(b)-n) {
		return 0, false
	}
	return n + int(size64), true
}

// Protocols returns the names of the protocols in md, in order of appearance and without duplicates.
func Protocols(md []byte) []string {
	var protocols []string
	for r := range Records(md) {
		if name := r.Code.String(); !slices.Contains(protocols, name) {
			protocols = append(protocols, name)
		}
	}
	return protocols
}

// Encode returns metadata for protocols that have no parameters: [Bitswap], [IPFSGatewayHTTP] and [FilecoinPieceHTTP].
// It sorts and deduplicates the codes.
func Encode(codes ...Code) ([]byte, error) {
	codes = slices.Clone(codes)
	slices.Sort(codes)
	var md []byte
	for _, code := range slices.Compact(codes) {
		switch code {
		case Bitswap:
			md = append(md, varint.ToUvarint(uint64(code))...)
		case IPFSGatewayHTTP, FilecoinPieceHTTP:
			md = append(md, varint.ToUvarint(uint64(code))...)
			md = append(md, 0)
		default:
			return nil, fmt.Errorf("encode metadata: %s requires parameters, so the protocol code alone is not enough", code)
		}
	}
	return md, nil
}

// ParseNames converts the value of a command-line flag to metadata. The value has one of two forms:
//
//   - A comma-separated list of names of protocols that [Encode] supports. The prefix "transport-" is optional.
//   - "base64:" followed by arbitrary metadata in standard base64, with or without padding.
func ParseNames(s string) ([]byte, error) {
	if text, ok := strings.CutPrefix(s, "base64:"); ok {
		return parseBase64(text)
	}
	var codes []Code
	for name := range strings.SplitSeq(s, ",") {
		code, err := codeOf(strings.TrimSpace(name))
		if err != nil {
			return nil, err
		}
		codes = append(codes, code)
	}
	return Encode(codes...)
}

func parseBase64(text string) ([]byte, error) {
	md, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "="))
	if err != nil {
		return nil, fmt.Errorf("metadata in base64: %w", err)
	}
	if len(md) == 0 || len(md) > MaxBytes {
		return nil, fmt.Errorf("metadata in base64: %d bytes, want 1 to %d", len(md), MaxBytes)
	}
	return md, nil
}

func codeOf(name string) (Code, error) {
	for code, full := range names {
		if name == full || "transport-"+name == full {
			return code, nil
		}
	}
	return 0, fmt.Errorf("metadata: unknown protocol %q; use bitswap, ipfs-gateway-http, filecoin-piece-http, or base64:…", name)
}

// cborBytes returns the encoded length of the dag-cbor map at the start of b.
func cborBytes(b []byte) (size int, ok bool) {
	if len(b) == 0 || b[0]>>5 != cbg.MajMap {
		return 0, false
	}
	rest := b
	for left := uint64(1); left > 0; left-- { // left is the number of CBOR values still to be read
		major, n, headerBytes := cborHeader(rest)
		rest = rest[headerBytes:]
		if headerBytes == 0 || major >= cbg.MajByteString && major <= cbg.MajMap && n > uint64(len(rest)) {
			return 0, false
		}
		switch major {
		case cbg.MajByteString, cbg.MajTextString:
			rest = rest[n:]
		case cbg.MajArray:
			left += n
		case cbg.MajMap:
			left += 2 * n
		case cbg.MajTag:
			left++
		}
	}
	return len(b) - len(rest), true
}

// cborHeader decodes the CBOR header at the start of b. The returned size is 0 if the header is invalid or not in its
// shortest form.
//
// cborHeader accepts the same input as cbg.CborReadHeader, but is several times faster. Speed matters because the
// lookup of a popular multihash parses the metadata of many records.
func cborHeader(b []byte) (major byte, argument uint64, size int) {
	if len(b) == 0 {
		return 0, 0, 0
	}
	major, low := b[0]>>5, b[0]&0x1f
	if low < 24 {
		return major, uint64(low), 1
	}
	width := 1 << (low - 24)
	if width > 8 || width >= len(b) {
		return 0, 0, 0
	}
	for _, c := range b[1 : 1+width] {
		argument = argument<<8 | uint64(c)
	}
	if argument < 24 || argument>>(width/2*8) == 0 {
		return 0, 0, 0
	}
	return major, argument, 1 + width
}
