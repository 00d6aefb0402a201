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

// limits bound a file.
type limits struct {
	bytes   int64
	entries int
}

var fileLimits = limits{bytes: 256 << 20, entries: 5_000_000}

const (
	maxLine      = 2 << 20 // of comments, headers and compact rules, as their format has it
	maxEntry     = 4 << 10
	maxReason    = 1000 // bytes; a client reads 1 KiB of a body
	maxContextID = 64   // of the IPNI specification
	shownText    = 80   // of what is wrong, in an error
)

// errChanging: there is no telling what was read.
var errChanging = errors.New("the file was changed while it was read; read it again")

// readFile reads a list.
func readFile(name string) (*set, error) {
	// Not opened before it is known to be a file: opening a pipe waits.
	info, err := os.Stat(name)
	switch {
	case err != nil:
		return nil, fmt.Errorf("denylist: %w; put the file back, or make one: an empty one denies nothing", err)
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

// parser is a list being read.
type parser struct {
	set    *set
	limits limits
	places map[string]int32 // of reasons
	rules  uint32           // compact rules so far
}

// parse reads a list. Its error begins with ":LINE: " or ": ".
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
	var header error // of a line that is wrong, unless a header ends below it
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

// scanLines is bufio.ScanLines for lines that may end in CR alone, too.
func scanLines(data []byte, atEOF bool) (advance int, line []byte, err error) {
	if end := bytes.IndexAny(data, "\r\n"); end >= 0 && end+1 < len(data) && data[end] == '\r' && data[end+1] != '\n' {
		return end + 1, data[:end], nil
	}
	return bufio.ScanLines(data, atEOF)
}

func tooMuch(l limits) error {
	return fmt.Errorf(": more than %d bytes; keep fewer entries, or shorter reasons", l.bytes)
}

// line takes one line.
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
		return fmt.Errorf("%s names nothing; %s", shown(word), wanted)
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
			return fmt.Errorf("%s is no peer ID; want one such as 12D3KooW..., Qm... or a CID of a libp2p key", shown(key))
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
	return fmt.Errorf("%s is no kind of entry; %s", shown(word), wanted)
}

const wanted = "want multihash KEY, double-hash KEY, provider PEERID or context PEERID BASE64, and a reason if there is one"

// confirmation takes the comment "confirm N entries".
func (p *parser) confirmation(line string) {
	words := strings.Fields(strings.TrimLeft(line[:min(len(line), maxEntry)], "#"))
	if len(words) != 3 || words[0] != "confirm" || words[2] != "entries" {
		return
	}
	if n, err := strconv.Atoi(words[1]); err == nil {
		p.set.confirmed = n
	}
}

// entry takes an entry that no exception lifts.
func (p *parser) entry(k kind, d digest, reason string) error {
	return p.add(k, d, entry{rank: always}, reason)
}

// add takes an entry with its reason, unless there is one for the same thing that
// counts more.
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
		return fmt.Errorf("more than %d entries; keep fewer", p.limits.entries)
	}
	if e.reason != excepted {
		e.reason = p.place(reason)
	}
	p.set.entries[k][d] = e
	return nil
}

// place is where a reason stands in the list.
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

// parseContextID reads base64, standard or for URLs, padded or not.
func parseContextID(text string) ([]byte, error) {
	raw := strings.TrimRight(text, "=")
	b, err := base64.RawStdEncoding.DecodeString(raw)
	if err != nil {
		b, err = base64.RawURLEncoding.DecodeString(raw)
	}
	if err != nil || text == "" || len(b) > maxContextID {
		return nil, fmt.Errorf("%s is no context ID; want at most %d bytes in base64 after the peer ID", shown(text), maxContextID)
	}
	return b, nil
}

// cutWord is the first word of a line, and what follows.
func cutWord(s string) (word, rest string) {
	s = strings.TrimLeft(s, " \t")
	if n := strings.IndexAny(s, " \t"); n >= 0 {
		return s[:n], strings.TrimSpace(s[n:])
	}
	return s, ""
}

// shown is a word of a file as an error has it.
func shown(s string) string { return fmt.Sprintf("%q", api.PlainText(s, shownText)) }

// IPFS's compact denylist format, whose files are taken as they are. Source:
// https://github.com/ipfs/specs/blob/main/src/compact-denylist-format.md

const (
	// maxHeader is how far a line of YAML may stand before the end of its header.
	maxHeader = 1 << 20
	// maxFunctions bounds the hash functions of a list: each costs every lookup.
	maxFunctions = 8
)

// headerEnd is the line that ends a header.
const headerEnd = "---"

// inHeader tells whether a line that is no entry may be one of a header: a key of
// YAML, or what belongs to one. A misspelt entry is neither.
func inHeader(line string) bool {
	word, _ := cutWord(line)
	return strings.HasSuffix(word, ":") || word == "-" || strings.TrimLeft(line, " \t") != line
}

// checkVersion reads the line of a header that has the version of the format.
func checkVersion(line string) error {
	value, ok := strings.CutPrefix(line, "version:")
	version, _ := cutWord(value)
	if version = strings.Trim(version, `"'`); !ok || version == "" || version == "1" {
		return nil
	}
	return fmt.Errorf("version %s of IPFS's denylist format; want version 1", shown(version))
}

// isRule tells whether a line is a rule of the compact format.
func isRule(line string) bool {
	rule, _ := cutException(line)
	return strings.HasPrefix(rule, "/")
}

// cutException takes off what makes a rule an exception. Kubo reads + and - like !.
func cutException(rule string) (rest string, is bool) {
	if strings.IndexByte("!+-", rule[0]) < 0 {
		return rule, false
	}
	return rule[1:], true
}

// leftRules counts the compact rules that do not apply here, as an index is asked for
// keys, and not for what is below them or for names.
type leftRules struct {
	paths, names int
	unclear      int
	line         int // the first unclear one
}

func (l leftRules) String() string {
	var parts []string
	say := func(n int, what string) {
		if n > 0 {
			parts = append(parts, strconv.Itoa(n)+" "+what)
		}
	}
	say(l.paths, "for paths below a CID")
	say(l.names, "for names and other things that an index does not have")
	say(l.unclear, fmt.Sprintf("not understood, the first in line %d", l.line))
	return strings.Join(parts, ", ")
}

// rule takes a compact rule, or counts it as one that does not apply.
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
		if p.set.left.unclear++; p.set.left.unclear == 1 {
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
	errName = errors.New("no CID")
)

// ruleCID is what /ipfs/CID denies. /ipfs/CID/* denies the CID and all below it.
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

// doubleHash reads a double hash in one of its forms; see saltDoubleHash.
func (p *parser) doubleHash(text string) (d digest, err error) {
	if b, err := hex.DecodeString(text); err == nil && len(b) == sha256.Size {
		p.set.doubles.legacy = true
		return digest(b[:16]), nil
	}
	mh, err := find.ParseKey(text)
	if err != nil {
		return d, fmt.Errorf("%s is no double hash: want a multihash in base58 or hex, or 64 hex digits", shown(text))
	}
	decoded, err := multihash.Decode(mh)
	if err != nil || !wholeHash(decoded) {
		return d, fmt.Errorf("%s is no double hash: want the whole digest of a hash function, of at least 16 bytes; use multihash if it is that of the content", shown(text))
	}
	forms := &p.set.doubles
	switch {
	case decoded.Code == multihash.DBL_SHA2_256:
		forms.salted = true
	case slices.Contains(forms.functions, decoded.Code):
	case len(forms.functions) == maxFunctions:
		return d, fmt.Errorf("%s is of another hash function than %d before; use one for all", shown(text), maxFunctions)
	default:
		forms.functions = append(forms.functions, decoded.Code)
	}
	return digest(decoded.Digest[:16]), nil
}

// wholeHash tells whether a multihash is all that a function gives, and enough of it.
func wholeHash(mh *multihash.DecodedMultihash) bool {
	size, known := multihash.DefaultLengths[mh.Code]
	return known && mh.Length == size && size >= len(digest{})
}
