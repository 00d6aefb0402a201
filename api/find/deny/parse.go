package deny

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/userinput"
)

// limits holds the maximum size of a denylist file.
type limits struct {
	bytes   int64
	entries int
}

var fileLimits = limits{bytes: 256 << 20, entries: 5_000_000}

const (
	maxLine      = 2 << 20 // for comments, headers and compact rules; set by the compact format
	maxEntry     = 4 << 10
	maxReason    = 1000 // in bytes; clients read only 1 KiB of an error body
	maxContextID = 64   // set by the IPNI specification
	shownText    = 80   // how much invalid text an error message quotes
)

// errChanging means that the file changed during the read, so the data may be inconsistent.
var errChanging = errors.New("the file changed while it was being read; try again")

// readFile reads and parses a denylist file.
func readFile(name string) (*set, error) {
	// Check the file type first, because opening a named pipe would block.
	info, err := os.Stat(name)
	switch {
	case err != nil:
		return nil, fmt.Errorf("denylist: %w; restore the file or create it (an empty file denies nothing)", err)
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("denylist %s: not a regular file; name a text file", name)
	case info.Size() > fileLimits.bytes:
		return nil, fmt.Errorf("denylist %s%w", name, tooMuch(fileLimits))
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("denylist: %w; make it readable for this process", err)
	}
	defer f.Close()
	s, err := parse(f, fileLimits)
	if err != nil {
		return nil, fmt.Errorf("denylist %s%w", name, err)
	}
	return s, nil
}

// parser holds the state of parse.
type parser struct {
	set    *set
	limits limits
	places map[string]int32 // index of each reason in set.reasons
	rules  uint32           // number of compact rules added so far
}

// parse parses a denylist. Its errors start with ":LINE: " or ": ", so that the caller can prepend the file name.
func parse(r io.Reader, limits limits) (*set, error) {
	p := parser{set: &set{confirmed: -1}, limits: limits, places: make(map[string]int32)}
	for k := range p.set.entries {
		p.set.entries[k] = make(map[digest]entry)
	}
	limited := &io.LimitedReader{R: r, N: limits.bytes + 1}
	hash := sha256.New()
	lines := bufio.NewScanner(io.TeeReader(limited, hash))
	lines.Split(scanLines)
	lines.Buffer(make([]byte, 0, maxEntry), maxLine+2)
	// header is the error for a line that may belong to a YAML header. It is discarded if the end of a header
	// follows.
	var header error
	n, read, from := 0, 0, 0
	for lines.Scan() {
		n++
		read += len(lines.Bytes())
		line, err := userinput.Clean(lines.Bytes())
		if err != nil {
			return nil, fmt.Errorf(":%d: %w", n, err)
		}
		if header != nil && read-from > maxHeader {
			return nil, header
		}
		text := strings.TrimRight(string(line), " \n")
		if text == headerEnd {
			header = nil
			continue
		}
		if err := checkVersion(text); err != nil {
			return nil, fmt.Errorf(":%d: %w", n, err)
		}
		err = p.line(n, strings.TrimSpace(text))
		if err == nil || limited.N == 0 {
			continue
		}
		err = fmt.Errorf(":%d: %w", n, err)
		if !inHeader(text) {
			return nil, err
		}
		if header == nil {
			header, from = err, read
		}
	}
	switch err := lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return nil, fmt.Errorf(":%d: longer than %d bytes; break the line", n+1, maxLine)
	case err != nil:
		return nil, fmt.Errorf(":%d: %w", n+1, err)
	case limited.N == 0:
		return nil, tooMuch(limits)
	case header != nil:
		return nil, header
	}
	p.set.sum = hex.EncodeToString(hash.Sum(nil))
	return p.set, nil
}

// scanLines is like bufio.ScanLines, but also accepts a lone CR as a line ending.
func scanLines(data []byte, atEOF bool) (advance int, line []byte, err error) {
	if end := bytes.IndexAny(data, "\r\n"); end >= 0 && end+1 < len(data) && data[end] == '\r' && data[end+1] != '\n' {
		return end + 1, data[:end], nil
	}
	return bufio.ScanLines(data, atEOF)
}

func tooMuch(l limits) error {
	return fmt.Errorf(": more than %d bytes; remove entries or shorten their reasons", l.bytes)
}

// line parses line number n.
func (p *parser) line(n int, line string) error {
	switch {
	case line == "":
		return nil
	case line[0] == '#':
		p.confirmation(line)
		return nil
	case isRule(line):
		return p.rule(n, line)
	case len(line) > maxEntry:
		return fmt.Errorf("longer than %d bytes; shorten the reason, or break the line", maxEntry)
	}
	word, rest := cutWord(line)
	key, rest := cutWord(rest)
	if key == "" {
		return fmt.Errorf("%s has no value; %s", shown(word), wanted)
	}
	switch named := find.DenyKind(strings.ToLower(word)); named {
	case find.DenyMultihash, "cid":
		mh, err := find.ParseKey(key)
		if err != nil {
			return fmt.Errorf("%s is neither a CID nor a multihash in base58 or hex; correct or remove it", shown(key))
		}
		return p.entry(ofMultihash, digestOf(mh), rest)
	case find.DenyDoubleHash:
		d, err := p.doubleHash(key)
		if err != nil {
			return err
		}
		return p.entry(ofDoubleHash, d, rest)
	case find.DenyProvider, find.DenyContext:
		id, err := userinput.PeerID(key)
		if err != nil {
			return fmt.Errorf("%s is not a peer ID; want one such as 12D3KooW..., Qm... or a CID of a libp2p key", shown(key))
		}
		if named == find.DenyProvider {
			return p.entry(ofProvider, ofPeer(id), rest)
		}
		text, rest := cutWord(rest)
		contextID, err := parseContextID(text)
		if err != nil {
			return err
		}
		return p.entry(ofContext, ofPeerContext(id, contextID), rest)
	}
	return fmt.Errorf("%s is not a kind of entry; %s", shown(word), wanted)
}

const wanted = "want multihash KEY, double-hash KEY, provider PEERID or context PEERID BASE64, optionally followed by a reason"

// confirmation records N if the comment has the form "# confirm N entries".
func (p *parser) confirmation(line string) {
	words := strings.Fields(strings.TrimLeft(line[:min(len(line), maxEntry)], "#"))
	if len(words) != 3 || words[0] != "confirm" || words[2] != "entries" {
		return
	}
	if n, err := strconv.Atoi(words[1]); err == nil {
		p.set.confirmed = n
	}
}

// entry adds an entry in the native format, which exceptions cannot override.
func (p *parser) entry(k kind, d digest, reason string) error {
	return p.add(k, d, entry{rank: always}, reason)
}

// add adds an entry with its reason, unless the set has one for the same digest with an equal or higher rank.
func (p *parser) add(k kind, d digest, e entry, reason string) error {
	if rest, ok := strings.CutPrefix(reason, "# "); ok {
		reason = rest
	}
	reason = api.PlainText(reason, 0)
	if len(reason) > maxReason {
		return fmt.Errorf("reason of %d bytes; shorten it to %d", len(reason), maxReason)
	}
	old, twice := p.set.entries[k][d]
	if twice && old.rank >= e.rank {
		return nil
	}
	if !twice && p.set.len() == p.limits.entries {
		return fmt.Errorf("more than %d entries; remove some", p.limits.entries)
	}
	if e.reason != excepted {
		e.reason = p.place(reason)
	}
	p.set.entries[k][d] = e
	return nil
}

// place interns a reason and returns its index in set.reasons.
func (p *parser) place(reason string) int32 {
	place, known := p.places[reason]
	if !known {
		place = int32(len(p.set.reasons))
		reason = strings.Clone(reason)
		p.places[reason] = place
		p.set.reasons = append(p.set.reasons, reason)
		p.set.texts += int64(len(reason))
	}
	return place
}

// parseContextID decodes standard or URL-safe base64, with or without padding.
func parseContextID(text string) ([]byte, error) {
	raw := strings.TrimRight(text, "=")
	b, err := base64.RawStdEncoding.DecodeString(raw)
	if err != nil {
		b, err = base64.RawURLEncoding.DecodeString(raw)
	}
	if err != nil || text == "" || len(b) > maxContextID {
		return nil, fmt.Errorf("%s is not a context ID; want at most %d bytes in base64 after the peer ID", shown(text), maxContextID)
	}
	return b, nil
}

// cutWord splits s into its first word and the rest.
func cutWord(s string) (word, rest string) {
	s = strings.TrimLeft(s, " \t")
	if n := strings.IndexAny(s, " \t"); n >= 0 {
		return s[:n], strings.TrimSpace(s[n:])
	}
	return s, ""
}

// shown sanitizes, truncates and quotes s for an error message.
func shown(s string) string { return fmt.Sprintf("%q", api.PlainText(s, shownText)) }

// The rest of this file parses IPFS's compact denylist format, so that such files can be used unmodified. It is
// specified at https://github.com/ipfs/specs/blob/main/src/compact-denylist-format.md

const (
	// maxHeader is the maximum number of bytes between a YAML line and the end of its header.
	maxHeader = 1 << 20
	// maxFunctions limits the number of hash functions in a list, because every lookup has to compute each of them.
	maxFunctions = 8
)

// headerEnd is the line that ends a header.
const headerEnd = "---"

// inHeader reports whether a line that is not a valid entry could belong to a YAML header: a key, a list item or an
// indented line. A misspelled entry is none of these.
func inHeader(line string) bool {
	word, _ := cutWord(line)
	return strings.HasSuffix(word, ":") || word == "-" || strings.TrimLeft(line, " \t") != line
}

// checkVersion returns an error if line is a header line that declares an unsupported format version.
func checkVersion(line string) error {
	value, ok := strings.CutPrefix(line, "version:")
	version, _ := cutWord(value)
	version = strings.Trim(version, `"'`)
	if !ok || version == "" || version == "1" {
		return nil
	}
	return fmt.Errorf("version %s of IPFS's denylist format; want version 1", shown(version))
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

// leftRules counts the compact rules that are ignored. An index looks up only multihashes, so it cannot apply rules
// for paths or names.
type leftRules struct {
	paths, names int
	unclear      int
	line         int // line number of the first rule that was not understood
}

func (l leftRules) String() string {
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

// rule adds a compact rule, or counts it in set.left if it cannot be applied.
func (p *parser) rule(n int, line string) error {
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
		d, err = p.doubleHash(double)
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

// doubleHash parses a double hash and records its form in set.doubles. See saltDoubleHash for the forms.
func (p *parser) doubleHash(text string) (d digest, err error) {
	if b, err := hex.DecodeString(text); err == nil && len(b) == sha256.Size {
		p.set.doubles.legacy = true
		return digest(b[:16]), nil
	}
	mh, err := find.ParseKey(text)
	if err != nil {
		return d, fmt.Errorf("%s is not a double hash: want a multihash in base58 or hex, or 64 hex digits", shown(text))
	}
	decoded, err := multihash.Decode(mh)
	if err != nil || !wholeHash(decoded) {
		return d, fmt.Errorf("%s is not a double hash: want a complete digest of at least 16 bytes; if it is the content's own hash, "+
			"use a multihash entry", shown(text))
	}
	forms := &p.set.doubles
	switch {
	case decoded.Code == multihash.DBL_SHA2_256:
		forms.salted = true
	case slices.Contains(forms.functions, decoded.Code):
	case len(forms.functions) == maxFunctions:
		return d, fmt.Errorf(
			"%s exceeds the limit of %d different hash functions; use the same one for all entries",
			shown(text), maxFunctions)
	default:
		forms.functions = append(forms.functions, decoded.Code)
	}
	return digest(decoded.Digest[:16]), nil
}

// wholeHash reports whether mh is the untruncated output of a known hash function, and at least as long as a
// digest.
func wholeHash(mh *multihash.DecodedMultihash) bool {
	size, known := multihash.DefaultLengths[mh.Code]
	return known && mh.Length == size && size >= len(digest{})
}
