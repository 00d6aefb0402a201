package schema

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/bits"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// maxDepth is the maximum nesting depth of a value that is skipped.
const maxDepth = 16

// reader is a single-pass, schema-driven parser for a block in dag-json or dag-cbor. The caller invokes the method for
// the value that it expects next, so the reader never builds values that the schema does not allow.
//
// A method returns false if the input does not match. In that case, reader.err describes what was expected, and the
// reader must not be used further.
type reader struct {
	codec Codec
	b     []byte // the entire block
	pos   int    // offset of the next unread byte
	err   error
}

// finish returns nil if parsing succeeded and consumed the entire block, and the parse error otherwise. Its argument is
// the result of the top-level read method.
func (r *reader) finish(read bool) error {
	if read && r.atEnd() {
		return nil
	}
	return r.err
}

// fail records a parse error at the current position, unless there is already an error. Its argument describes what was
// expected. It always returns false.
func (r *reader) fail(want string) bool {
	if r.err == nil {
		r.err = fmt.Errorf("%w %s: want %s at byte %d", ErrMalformed, r.codec, want, r.pos)
	}
	return false
}

func (r *reader) tooMany(limit int) bool {
	r.err = fmt.Errorf("%w: list of more than %d elements", ErrTooLarge, limit)
	return false
}

// atEnd reports whether the entire block has been consumed. In dag-json, it allows trailing white space and, like
// go-ipld-prime, trailing zero bytes.
func (r *reader) atEnd() bool {
	left := r.b[r.pos:]
	if r.codec == DagJSON {
		left = bytes.TrimLeft(left, " \t\r\n\x00")
	}
	return len(left) == 0 || r.fail("the end")
}

// field describes one expected key of a map.
type field struct {
	name     string
	optional bool
	read     func() bool // reads the value
}

// fields reads a map whose keys must be the given fields, in any order and without duplicates. Optional fields may be
// absent. At most 64 fields are supported.
func (r *reader) fields(fields []field) bool {
	seen := uint64(0)
	ok := r.keys(func(key []byte) bool {
		for i := range fields {
			if fields[i].name != string(key) {
				continue
			}
			if seen&(1<<i) != 0 {
				return r.fail("no second key " + fields[i].name)
			}
			seen |= 1 << i
			return fields[i].read()
		}
		return r.fail(fmt.Sprintf("no key %.40q", key))
	})
	for i := range fields {
		if ok && !fields[i].optional && seen&(1<<i) == 0 {
			return r.fail("key " + fields[i].name)
		}
	}
	return ok
}

// keys reads a map and invokes the callback for each key. The callback must consume the key's value.
func (r *reader) keys(read func(key []byte) bool) bool {
	if r.codec == DagCBOR {
		n, ok := r.cborValue(cborMap)
		if !ok {
			return r.fail("a map")
		}
		for ; n > 0; n-- {
			if key, ok := r.text(); !ok || !read(key) {
				return false
			}
		}
		return true
	}
	if !r.token('{') {
		return r.fail("a map")
	}
	for !r.token('}') { // allows a trailing comma, as go-ipld-prime does
		if key, ok := r.text(); !ok || !r.expect(':') || !read(key) {
			return false
		}
		if !r.token(',') {
			return r.expect('}')
		}
	}
	return true
}

// list reads a list and invokes the callback to consume each element. It fails if the list is longer than the given
// limit.
func (r *reader) list(limit int, read func() bool) bool {
	if r.codec == DagCBOR {
		n, ok := r.cborValue(cborArray)
		if !ok || n > uint64(len(r.b)-r.pos) {
			return r.fail("a list")
		}
		if n > uint64(limit) {
			return r.tooMany(limit)
		}
		for ; n > 0; n-- {
			if !read() {
				return false
			}
		}
		return true
	}
	if !r.token('[') {
		return r.fail("a list")
	}
	for n := 0; !r.token(']'); n++ {
		if n == limit {
			return r.tooMany(limit)
		}
		if !read() {
			return false
		}
		if !r.token(',') {
			return r.expect(']')
		}
	}
	return true
}

// text reads a string. The result may alias the block.
func (r *reader) text() ([]byte, bool) {
	if r.codec == DagCBOR {
		text, ok := r.cborString(cborText)
		return text, ok || r.fail("a string")
	}
	if !r.token('"') {
		return nil, r.fail("a string")
	}
	rest := r.b[r.pos:]
	n := plainBytes(rest)
	if n == len(rest) || rest[n] != '"' {
		return r.unquote()
	}
	r.pos += n + 1
	return rest[:n], true
}

// plainBytes returns the number of bytes before the first quote, backslash, control character or non-ASCII byte.
func plainBytes(b []byte) (n int) {
	const each = 0x0101010101010101
	// Test 8 bytes at a time. The expression has one term for each of the four kinds of byte. A term sets the high bit
	// of the first byte of its kind, and of no earlier byte. The lowest set bit therefore locates the first match.
	for ; len(b)-n >= 8; n += 8 {
		w := binary.LittleEndian.Uint64(b[n:])
		if found := (((w ^ each*'"') - each) | ((w ^ each*'\\') - each) | (w - each*' ') | w) & (each * 0x80); found != 0 {
			return n + bits.TrailingZeros64(found)/8
		}
	}
	for n < len(b) && b[n] != '"' && b[n] != '\\' && b[n] >= ' ' && b[n] < 0x80 {
		n++
	}
	return n
}

// unquote is the slow path of reader.text, for dag-json strings that contain escapes or non-ASCII characters.
func (r *reader) unquote() ([]byte, bool) {
	end := r.pos
	for end < len(r.b) && r.b[end] != '"' {
		if r.b[end] == '\\' {
			end++
		}
		end++
	}
	var text string
	if end >= len(r.b) || json.Unmarshal(r.b[r.pos-1:end+1], &text) != nil {
		return nil, r.fail("a string")
	}
	r.pos = end + 1
	return []byte(text), true
}

func (r *reader) string(dst *string) bool {
	text, ok := r.text()
	*dst = string(text)
	return ok
}

func (r *reader) strings(dst *[]string, limit int) bool {
	return r.list(limit, func() bool {
		var s string
		ok := r.string(&s)
		*dst = append(*dst, s)
		return ok
	})
}

// bytes reads a byte string into a newly allocated slice.
func (r *reader) bytes(dst *[]byte) bool {
	if r.codec == DagCBOR {
		b, ok := r.cborString(cborBytes)
		*dst = bytes.Clone(b)
		return ok || r.fail("bytes")
	}
	text, ok := r.base64()
	if !ok {
		return false
	}
	*dst = make([]byte, base64.RawStdEncoding.DecodedLen(len(text)))
	n, ok := r.decodeBase64(*dst, text)
	*dst = (*dst)[:n]
	return ok
}

// base64 reads a dag-json byte string, {"/":{"bytes":text}}, and returns the text without decoding it.
func (r *reader) base64() (text []byte, ok bool) {
	if r.cut(`{"/":{"bytes":`) { // fast path: almost all encoders emit no white space
		text, ok = r.text()
		return text, ok && r.closeMap() && r.closeMap()
	}
	inner := []field{{"bytes", false, func() (ok bool) { text, ok = r.text(); return ok }}}
	ok = r.fields([]field{{"/", false, func() bool { return r.fields(inner) }}})
	return text, ok
}

// decodeBase64 decodes text into dst, which must be large enough. It tries the more common unpadded form first.
func (r *reader) decodeBase64(dst, text []byte) (n int, ok bool) {
	n, err := base64.RawStdEncoding.Decode(dst, text)
	if err != nil {
		n, err = base64.StdEncoding.Decode(dst, text)
	}
	return n, err == nil || r.fail("base64")
}

// closeMap reads the closing brace of a map, which may be preceded by a comma.
func (r *reader) closeMap() bool {
	r.token(',')
	return r.expect('}')
}

// flag reads true or false.
func (r *reader) flag(dst *bool) bool {
	if r.codec == DagCBOR {
		v, ok := r.cborValue(cborSimple)
		*dst = v == cborTrue
		return ok && (v == cborTrue || v == cborFalse) || r.fail("true or false")
	}
	r.space()
	*dst = r.cut("true")
	return *dst || r.cut("false") || r.fail("true or false")
}

// word reads an unquoted dag-json token, such as a number, true, false or null. It does not validate the token.
func (r *reader) word() []byte {
	r.space()
	word := r.b[r.pos:]
	if n := bytes.IndexAny(word, " \t\r\n,:]}"); n >= 0 {
		word = word[:n]
	}
	r.pos += len(word)
	return word
}

// The length of links is limited because they may be in base58, which takes quadratic time to decode: a link of a few
// megabytes would occupy a CPU for hours.
//
// A CIDv1 with a 64-byte digest has 70 bytes, which is 141 characters in base16 and 113 in the usual base32. The
// longest accepted link is an identity CID with a 6-byte prefix and a 128-byte block, which the reference
// implementation allows.
const (
	maxLinkText  = 256
	maxLinkBytes = 134
)

func (r *reader) link(dst *cid.Cid) bool {
	if r.codec == DagJSON && r.cut(`{"/":`) { // fast path: almost all encoders emit no white space
		return r.linkText(dst) && r.closeMap()
	} else if r.codec == DagJSON {
		return r.fields([]field{{"/", false, func() bool { return r.linkText(dst) }}})
	}
	if major, tag, ok := r.cborHead(); !ok || major != cborTag || tag != cborLink {
		return r.fail("a link")
	}
	b, ok := r.cborString(cborBytes)
	if !ok || len(b) == 0 || b[0] != 0 {
		return r.fail("a link")
	}
	c, err := cid.Cast(b[1:])
	return r.setLink(dst, c, err)
}

// linkText reads and parses the string inside a dag-json link, {"/":text}.
func (r *reader) linkText(dst *cid.Cid) bool {
	text, ok := r.text()
	if !ok {
		return false
	}
	if len(text) > maxLinkText {
		return r.fail(fmt.Sprintf("a shorter link, not a link of %d characters", len(text)))
	}
	c, err := userinput.CID(string(text))
	return r.setLink(dst, c, err)
}

func (r *reader) setLink(dst *cid.Cid, c cid.Cid, err error) bool {
	if err != nil {
		return r.fail("a CID: " + err.Error())
	}
	if n := c.ByteLen(); n > maxLinkBytes {
		return r.fail(fmt.Sprintf("a shorter link, not a link of %d bytes", n))
	}
	*dst = c
	return true
}

// skip consumes a value of any type. It fails if the value is nested more deeply than the given number of levels.
func (r *reader) skip(levels int) bool {
	below := func() bool { return r.skip(levels - 1) }
	switch {
	case levels == 0:
		return r.fail("less nesting")
	case r.nextIs('{', cborMap):
		return r.keys(func([]byte) bool { return below() })
	case r.nextIs('[', cborArray):
		return r.list(math.MaxInt, below)
	case r.nextIs('"', cborText):
		_, ok := r.text()
		return ok
	case r.codec == DagJSON:
		return json.Valid(r.word()) || r.fail("a value")
	case r.nextIs(0, cborBytes):
		_, ok := r.cborString(cborBytes)
		return ok || r.fail("bytes")
	}
	major, _, ok := r.cborHead()
	if ok && major == cborTag {
		return below()
	}
	return ok || r.fail("a value")
}

// nextIs reports whether the next value starts with the given character (in dag-json) or has the given major type (in
// dag-cbor).
func (r *reader) nextIs(char, major byte) bool {
	if r.codec == DagCBOR {
		return r.pos < len(r.b) && r.b[r.pos]>>5 == major
	}
	r.space()
	return r.pos < len(r.b) && r.b[r.pos] == char
}

// cut consumes s if the remaining input starts with it, and reports whether it did.
func (r *reader) cut(s string) bool {
	if !bytes.HasPrefix(r.b[r.pos:], []byte(s)) {
		return false
	}
	r.pos += len(s)
	return true
}

// space consumes the white space of dag-json.
func (r *reader) space() {
	for r.pos < len(r.b) {
		switch r.b[r.pos] {
		case ' ', '\t', '\r', '\n':
			r.pos++
		default:
			return
		}
	}
}

// token skips white space, then consumes c if it is the next byte, and reports whether it did.
func (r *reader) token(c byte) bool {
	r.space()
	if r.pos == len(r.b) || r.b[r.pos] != c {
		return false
	}
	r.pos++
	return true
}

// expect consumes the byte c like reader.token, but records an error if c is not the next byte.
func (r *reader) expect(c byte) bool {
	return r.token(c) || r.fail(string(c))
}

// The CBOR major types, stored in the top three bits of a header (RFC 8949, section 3.1), and the tag and simple values
// that the reader recognizes.
const (
	cborBytes  = 2 // major types 0 and 1 are integers
	cborText   = 3
	cborArray  = 4
	cborMap    = 5
	cborTag    = 6
	cborSimple = 7

	cborLink  = 42 // the CBOR tag of an IPLD link
	cborFalse = 20
	cborTrue  = 21
)

// cborHead consumes a CBOR header. It fails unless the header is in its shortest form.
func (r *reader) cborHead() (major byte, arg uint64, ok bool) {
	if r.pos == len(r.b) {
		return 0, 0, false
	}
	major, info := r.b[r.pos]>>5, r.b[r.pos]&0x1f
	r.pos++
	if info < 24 {
		return major, uint64(info), true
	}
	size := 1 << (info - 24) // length of the argument that follows the first byte
	if info > 27 || len(r.b)-r.pos < size {
		return 0, 0, false
	}
	for _, b := range r.b[r.pos : r.pos+size] {
		arg = arg<<8 | uint64(b)
	}
	r.pos += size
	least := uint64(24)
	if size > 1 {
		least = 1 << (4 * size)
	}
	return major, arg, arg >= least
}

// cborValue consumes the header of a value of the given major type and returns its argument. A preceding tag is
// ignored, except that a byte string must not be tagged.
func (r *reader) cborValue(major byte) (arg uint64, ok bool) {
	got, arg, ok := r.cborHead()
	if ok && got == cborTag && major != cborBytes {
		got, arg, ok = r.cborHead()
	}
	return arg, ok && got == major
}

// cborString reads a byte string or a text string. The result aliases the block.
func (r *reader) cborString(major byte) ([]byte, bool) {
	n, ok := r.cborValue(major)
	if !ok || n > uint64(len(r.b)-r.pos) {
		return nil, false
	}
	r.pos += int(n)
	return r.b[r.pos-int(n) : r.pos], true
}
