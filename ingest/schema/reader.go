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
)

// maxDepth bounds the nesting of maps and lists that are passed over.
const maxDepth = 16

// reader reads a block in dag-json or dag-cbor, from the first byte to the last. Each method reads
// what it is named for, so nothing is built that the schema does not have. It returns false if
// something else is next; err then says what was expected, and the reader is of no more use.
type reader struct {
	codec Codec
	b     []byte // whose hash was checked
	pos   int    // read so far
	err   error
}

// finish returns why the block was not read, if it was not, or not to its end.
func (r *reader) finish(read bool) error {
	if read && r.last() {
		return nil
	}
	return r.err
}

// fail notes what should have been next.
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

// last tells whether the block has been read to its end. White space may follow in dag-json, and
// go-ipld-prime also takes zeros.
func (r *reader) last() bool {
	left := r.b[r.pos:]
	if r.codec == DagJSON {
		left = bytes.TrimLeft(left, " \t\r\n\x00")
	}
	return len(left) == 0 || r.fail("the end")
}

// field is one key of a map.
type field struct {
	name     string
	optional bool
	read     func() bool // reads the value
}

// fields reads a map with exactly these keys, each once and in any order. Optional ones may be
// missing. There are at most 64.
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

// keys reads a map. read gets each key, and reads its value.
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
	for !r.token('}') { // also after a comma, as go-ipld-prime takes it
		if key, ok := r.text(); !ok || !r.must(':') || !read(key) {
			return false
		}
		if !r.token(',') {
			return r.must('}')
		}
	}
	return true
}

// list reads a list of at most limit elements. read reads each.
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
			return r.must(']')
		}
	}
	return true
}

// text reads a string. It may lie in the block.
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

// plainBytes counts the bytes before the first quote, backslash, control character or byte that is not ASCII.
func plainBytes(b []byte) (n int) {
	const each = 0x0101010101010101
	for ; len(b)-n >= 8; n += 8 { // each term sets the high bit of the first byte of its kind, and of none before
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

// unquote reads the rest of a dag-json string that has escapes, or is not ASCII.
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

// bytes reads bytes into memory of their own.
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

// base64 reads the text of bytes in dag-json: {"/":{"bytes":text}}.
func (r *reader) base64() (text []byte, ok bool) {
	if r.cut(`{"/":{"bytes":`) { // nearly all writers use no white space
		text, ok = r.text()
		return text, ok && r.closes() && r.closes()
	}
	inner := []field{{"bytes", false, func() (ok bool) { text, ok = r.text(); return ok }}}
	ok = r.fields([]field{{"/", false, func() bool { return r.fields(inner) }}})
	return text, ok
}

// decodeBase64 decodes into dst, which has room. Padding is unusual.
func (r *reader) decodeBase64(dst, text []byte) (n int, ok bool) {
	n, err := base64.RawStdEncoding.Decode(dst, text)
	if err != nil {
		n, err = base64.StdEncoding.Decode(dst, text)
	}
	return n, err == nil || r.fail("base64")
}

// closes reads the end of a map.
func (r *reader) closes() bool {
	r.token(',')
	return r.must('}')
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

// word reads a dag-json number, true, false or null, or what stands there.
func (r *reader) word() []byte {
	r.space()
	word := r.b[r.pos:]
	if n := bytes.IndexAny(word, " \t\r\n,:]}"); n >= 0 {
		word = word[:n]
	}
	r.pos += len(word)
	return word
}

// Links are bounded, as their text may be in base58, which takes quadratic time: a text of a few
// megabytes would occupy a core for hours. A CIDv1 with a 64-byte digest has 70 bytes; 141
// characters in base16, 113 in the usual base32. The longest is an identity CID with a block of 128
// bytes, as the reference allows, and 6 bytes before it.
const (
	maxLinkText  = 256
	maxLinkBytes = 134
)

func (r *reader) link(dst *cid.Cid) bool {
	if r.codec == DagJSON && r.cut(`{"/":`) { // nearly all writers use no white space
		return r.linkText(dst) && r.closes()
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

// linkText reads the text of a link in dag-json: {"/":text}.
func (r *reader) linkText(dst *cid.Cid) bool {
	text, ok := r.text()
	if !ok {
		return false
	}
	if len(text) > maxLinkText {
		return r.fail(fmt.Sprintf("no link of %d characters", len(text)))
	}
	c, err := cid.Decode(string(text))
	return r.setLink(dst, c, err)
}

func (r *reader) setLink(dst *cid.Cid, c cid.Cid, err error) bool {
	if err != nil {
		return r.fail("a CID: " + err.Error())
	}
	if n := c.ByteLen(); n > maxLinkBytes {
		return r.fail(fmt.Sprintf("no link of %d bytes", n))
	}
	*dst = c
	return true
}

// skip reads a value of any kind, with so many levels at most.
func (r *reader) skip(levels int) bool {
	below := func() bool { return r.skip(levels - 1) }
	switch {
	case levels == 0:
		return r.fail("less nesting")
	case r.at('{', cborMap):
		return r.keys(func([]byte) bool { return below() })
	case r.at('[', cborArray):
		return r.list(math.MaxInt, below)
	case r.at('"', cborText):
		_, ok := r.text()
		return ok
	case r.codec == DagJSON:
		return json.Valid(r.word()) || r.fail("a value")
	case r.at(0, cborBytes):
		_, ok := r.cborString(cborBytes)
		return ok || r.fail("bytes")
	}
	major, _, ok := r.cborHead()
	if ok && major == cborTag {
		return below()
	}
	return ok || r.fail("a value")
}

// at tells whether the next value begins with a character in dag-json, or is of a major type in
// dag-cbor.
func (r *reader) at(char, major byte) bool {
	if r.codec == DagCBOR {
		return r.pos < len(r.b) && r.b[r.pos]>>5 == major
	}
	r.space()
	return r.pos < len(r.b) && r.b[r.pos] == char
}

// cut consumes s, if it is next.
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

// token consumes white space and then c, if it is next.
func (r *reader) token(c byte) bool {
	r.space()
	if r.pos == len(r.b) || r.b[r.pos] != c {
		return false
	}
	r.pos++
	return true
}

// must is token where nothing else may be.
func (r *reader) must(c byte) bool {
	return r.token(c) || r.fail(string(c))
}

// Major types of CBOR, the upper three bits of a head (RFC 8949, 3.1), and the values that we know.
const (
	cborBytes  = 2 // 0 and 1 are integers
	cborText   = 3
	cborArray  = 4
	cborMap    = 5
	cborTag    = 6
	cborSimple = 7

	cborLink  = 42 // tag
	cborFalse = 20
	cborTrue  = 21
)

// cborHead consumes a head, if it is of the shortest form.
func (r *reader) cborHead() (major byte, arg uint64, ok bool) {
	if r.pos == len(r.b) {
		return 0, 0, false
	}
	major, info := r.b[r.pos]>>5, r.b[r.pos]&0x1f
	r.pos++
	if info < 24 {
		return major, uint64(info), true
	}
	size := 1 << (info - 24) // bytes that follow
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

// cborValue consumes the head of a value of a major type. A tag before it means nothing, unless
// the value is bytes.
func (r *reader) cborValue(major byte) (arg uint64, ok bool) {
	got, arg, ok := r.cborHead()
	if ok && got == cborTag && major != cborBytes {
		got, arg, ok = r.cborHead()
	}
	return arg, ok && got == major
}

// cborString reads bytes or a string, which lie in the block.
func (r *reader) cborString(major byte) ([]byte, bool) {
	n, ok := r.cborValue(major)
	if !ok || n > uint64(len(r.b)-r.pos) {
		return nil, false
	}
	r.pos += int(n)
	return r.b[r.pos-int(n) : r.pos], true
}
