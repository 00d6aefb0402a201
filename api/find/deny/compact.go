package deny

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
)

// This file parses IPFS's compact denylist format, so that such files can be used unmodified. The format is
// specified at https://github.com/ipfs/specs/blob/main/src/compact-denylist-format.md

const (
	// maxHeader is the maximum number of bytes from the first YAML line of a header to the "---" line that ends the
	// header.
	maxHeader = 1 << 20
	// maxFunctions limits the number of hash functions in a list, because every lookup has to compute each of them.
	maxFunctions = 8
)

// headerEnd is the line that ends a header.
const headerEnd = "---"

// headerFields lists the keys that the compact format defines for a header.
var headerFields = []string{"version", "name", "description", "author", "hints"}

// inHeader reports whether a line that is not a valid entry can belong to a YAML header. A header starts with a key. List items and
// indented lines can only continue one. A mistyped entry must not pass for a line of a header, because it would be ignored.
func inHeader(line string, isOpen bool) bool {
	word, rest := cutWord(line)
	if word == "-" || !strings.HasPrefix(line, word) {
		return isOpen
	}
	key, isKey := strings.CutSuffix(word, ":")
	if !isKey || slices.Contains(headerFields, key) {
		return isKey
	}
	value, _ := cutWord(rest)
	return !namesContentOrPeer(key) && !namesContentOrPeer(value) && !isKind(key)
}

func namesContentOrPeer(word string) bool {
	_, err := find.ParseKey(word) // a peer ID is a multihash or a CID
	return err == nil || word != "" && isRule(word)
}

func isKind(word string) bool {
	kinds := []find.DenyKind{find.DenyMultihash, "cid", find.DenyDoubleHash, find.DenyProvider, find.DenyContext}
	return slices.Contains(kinds, find.DenyKind(strings.ToLower(word)))
}

// checkVersion returns an error if line is a header line that declares an unsupported format version.
func checkVersion(line string) error {
	value, ok := strings.CutPrefix(line, "version:")
	version, _ := cutWord(value)
	version = strings.Trim(version, `"'`)
	if !ok || version == "" || version == "1" {
		return nil
	}
	return fmt.Errorf("version %s of IPFS's denylist format is not supported; want version 1", quoteForError(version))
}

// isRule reports whether line is a rule in the compact format.
func isRule(line string) bool {
	rule, _ := cutException(line)
	return strings.HasPrefix(rule, "/")
}

// cutException removes the prefix that marks a rule as an exception, and reports whether there was one. Like Kubo,
// it accepts "+" and "-" as well as "!".
func cutException(rule string) (rest string, is bool) {
	if strings.IndexByte("!+-", rule[0]) < 0 {
		return rule, false
	}
	return rule[1:], true
}

// ignoredRules counts the compact rules that are ignored. An index looks up only multihashes, so it cannot apply rules
// for paths or names.
type ignoredRules struct {
	paths, names int
	unclear      int
	line         int // line number of the first rule that was not understood
}

func (l ignoredRules) String() string {
	var parts []string
	say := func(n int, what string) {
		if n > 0 {
			parts = append(parts, strconv.Itoa(n)+" "+what)
		}
	}
	say(l.paths, "for paths below a CID")
	say(l.names, "for names and other things that an index does not store")
	say(l.unclear, fmt.Sprintf("not understood, the first in line %d", l.line))
	return strings.Join(parts, ", ")
}

// parseRule parses a rule in the compact format and adds it to the denylist. A rule that an index cannot apply is
// counted and otherwise ignored.
func (p *parser) parseRule(n int, line string) error {
	word, hints := cutWord(line)
	key, exception := cutException(word)
	e := entry{rank: p.rules + 1}
	if exception {
		e.reason = excepted
	}
	var k kind
	var d digest
	var err error
	if double, ok := strings.CutPrefix(key, "//"); ok {
		k = ofDoubleHash
		d, err = p.parseDoubleHash(double)
	} else {
		k = ofMultihash
		d, err = ruleCID(key)
	}
	switch {
	case errors.Is(err, errPath):
		p.set.left.paths++
	case errors.Is(err, errName):
		p.set.left.names++
	case err != nil:
		p.set.left.unclear++
		if p.set.left.unclear == 1 {
			p.set.left.line = n
		}
	default:
		p.rules++
		if len(hints) > maxReason {
			hints = api.PlainText(hints, maxReason/utf8.UTFMax)
		}
		return p.add(k, d, e, hints)
	}
	return nil
}

var (
	errPath = errors.New("a path below a CID")
	errName = errors.New("not a CID")
)

// ruleCID returns the digest for a rule of the form /ipfs/CID or /ipld/CID. A trailing /* is allowed, because that
// denies the CID itself as well as the paths below it.
func ruleCID(key string) (d digest, err error) {
	text, ok := strings.CutPrefix(key, "/ipfs/")
	if !ok {
		if text, ok = strings.CutPrefix(key, "/ipld/"); !ok {
			return d, errName
		}
	}
	text, path, _ := strings.Cut(text, "/")
	mh, err := find.ParseKey(text)
	if err != nil {
		return d, err
	}
	if path != "" && path != "*" {
		return d, errPath
	}
	return digestOf(mh), nil
}

// parseDoubleHash parses a double hash and records its form in set.doubles. See saltDoubleHash for the forms.
func (p *parser) parseDoubleHash(text string) (d digest, err error) {
	if b, err := hex.DecodeString(text); err == nil && len(b) == sha256.Size {
		p.set.doubles.legacy = true
		return digest(b[:16]), nil
	}
	mh, err := find.ParseKey(text)
	if err != nil {
		return d, fmt.Errorf("%s is not a double hash: want a multihash in base58 or hex, or 64 hex digits", quoteForError(text))
	}
	decoded, err := multihash.Decode(mh)
	if err != nil || !isFullHash(decoded) {
		return d, fmt.Errorf("%s is not a double hash: want a complete digest of at least 16 bytes; if it is the content's own hash, "+
			"use a multihash entry", quoteForError(text))
	}
	forms := &p.set.doubles
	switch {
	case decoded.Code == multihash.DBL_SHA2_256:
		forms.salted = true
	case slices.Contains(forms.functions, decoded.Code):
	case len(forms.functions) == maxFunctions:
		return d, fmt.Errorf(
			"%s exceeds the limit of %d different hash functions; use the same one for all entries",
			quoteForError(text), maxFunctions)
	default:
		forms.functions = append(forms.functions, decoded.Code)
	}
	return digest(decoded.Digest[:16]), nil
}

// isFullHash reports whether mh is the untruncated output of a known hash function, and that output has at least 16
// bytes (the size of the digest type).
func isFullHash(mh *multihash.DecodedMultihash) bool {
	size, known := multihash.DefaultLengths[mh.Code]
	return known && mh.Length == size && size >= len(digest{})
}
