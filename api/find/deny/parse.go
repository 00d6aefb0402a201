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
	"strconv"
	"strings"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// limits holds the maximum size of a denylist file.
type limits struct {
	bytes   int64
	entries int
}

var fileLimits = limits{bytes: 256 << 20, entries: 5_000_000}

const (
	maxLine      = 2 << 20 // for comments, headers and compact rules; specified by the compact format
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
		return nil, fmt.Errorf("denylist %s: not a regular file; name a text file", text.Name(name))
	case info.Size() > fileLimits.bytes:
		return nil, fmt.Errorf("denylist %s%w", text.Name(name), tooMuch(fileLimits))
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("denylist: %w; make it readable for this process", err)
	}
	defer f.Close()
	s, err := parse(f, fileLimits)
	if err != nil {
		return nil, fmt.Errorf("denylist %s%w", text.Name(name), err)
	}
	return s, nil
}

// parser holds the state of parse.
type parser struct {
	set         *set
	limits      limits
	reasonIndex map[string]int32 // index of each reason in set.reasons
	rules       uint32           // number of compact rules added so far
}

// parse parses a denylist. Its errors start with ":LINE: " or ": ", so that the caller can prepend the file name.
func parse(r io.Reader, limits limits) (*set, error) {
	p := parser{set: &set{confirmed: -1}, limits: limits, reasonIndex: make(map[string]int32)}
	for k := range p.set.entries {
		p.set.entries[k] = make(map[digest]entry)
	}
	limited := &io.LimitedReader{R: r, N: limits.bytes + 1}
	hash := sha256.New()
	lines := bufio.NewScanner(userinput.Decode(io.TeeReader(limited, hash)))
	lines.Split(scanLines)
	lines.Buffer(make([]byte, 0, maxEntry), maxLine+2)
	// headerErr holds the parse error of a line that may start a YAML header. The error is discarded if the header ends before the
	// next entry.
	var headerErr error
	n, read, from := 0, 0, 0
	for lines.Scan() {
		n++
		read += len(lines.Bytes())
		if headerErr != nil && read-from > maxHeader {
			return nil, headerErr
		}
		text := strings.TrimRight(string(userinput.Clean(lines.Bytes())), " \n")
		if text == headerEnd {
			headerErr = nil
			continue
		}
		if err := checkVersion(text); err != nil {
			return nil, fmt.Errorf(":%d: %w", n, err)
		}
		err := p.parseLine(n, strings.TrimSpace(text))
		isEntry := err == nil && text != "" && text[0] != ' ' && text[0] != '#'
		if isEntry && headerErr != nil {
			return nil, headerErr
		}
		if err == nil || limited.N == 0 {
			continue
		}
		err = fmt.Errorf(":%d: %w", n, err)
		if !inHeader(text, headerErr != nil) {
			return nil, err
		}
		if headerErr == nil {
			headerErr, from = err, read
		}
	}
	switch err := lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return nil, fmt.Errorf(":%d: longer than %d bytes; break the line", n+1, maxLine)
	case err != nil:
		return nil, fmt.Errorf(":%d: %w", n+1, err)
	case limited.N == 0:
		return nil, tooMuch(limits)
	case headerErr != nil:
		return nil, headerErr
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

// parseLine parses line number n.
func (p *parser) parseLine(n int, line string) error {
	switch {
	case line == "":
		return nil
	case line[0] == '#':
		p.parseConfirmation(line)
		return nil
	case isRule(line):
		return p.parseRule(n, line)
	case len(line) > maxEntry:
		return fmt.Errorf("longer than %d bytes; shorten the reason, or break the line", maxEntry)
	}
	word, rest := cutWord(line)
	key, rest := cutWord(rest)
	if key == "" {
		return fmt.Errorf("%s has no value; %s", quoteForError(word), wanted)
	}
	switch named := find.DenyKind(strings.ToLower(word)); named {
	case find.DenyMultihash, "cid":
		mh, err := find.ParseKey(key)
		if err != nil {
			return fmt.Errorf("%s is neither a CID nor a multihash in base58 or hex; correct or remove it", quoteForError(key))
		}
		return p.addNativeEntry(ofMultihash, digestOf(mh), rest)
	case find.DenyDoubleHash:
		d, err := p.parseDoubleHash(key)
		if err != nil {
			return err
		}
		return p.addNativeEntry(ofDoubleHash, d, rest)
	case find.DenyProvider, find.DenyContext:
		id, err := userinput.PeerID(key)
		if err != nil {
			return fmt.Errorf("%s is not a peer ID; want one such as 12D3KooW..., Qm... or a CID of a libp2p key", quoteForError(key))
		}
		if named == find.DenyProvider {
			return p.addNativeEntry(ofProvider, ofPeer(id), rest)
		}
		text, rest := cutWord(rest)
		contextID, err := parseContextID(text)
		if err != nil {
			return err
		}
		return p.addNativeEntry(ofContext, ofPeerContext(id, contextID), rest)
	}
	return fmt.Errorf("%s is not a kind of entry; %s", quoteForError(word), wanted)
}

const wanted = "want multihash KEY, double-hash KEY, provider PEERID or context PEERID BASE64, optionally followed by a reason"

// parseConfirmation records N if the comment has the form "# confirm N entries".
func (p *parser) parseConfirmation(line string) {
	words := strings.Fields(strings.TrimLeft(line[:min(len(line), maxEntry)], "#"))
	if len(words) != 3 || words[0] != "confirm" || words[2] != "entries" {
		return
	}
	if n, err := strconv.Atoi(words[1]); err == nil {
		p.set.confirmed = n
	}
}

// addNativeEntry adds an entry in the native format. Exception rules in the compact format cannot override such an
// entry.
func (p *parser) addNativeEntry(k kind, d digest, reason string) error {
	return p.add(k, d, entry{rank: always}, reason)
}

// add adds an entry with its reason. It does nothing if the set already has an entry for the same digest with an equal
// or higher rank.
func (p *parser) add(k kind, d digest, e entry, reason string) error {
	if rest, ok := strings.CutPrefix(reason, "# "); ok {
		reason = rest
	}
	reason = api.PlainText(reason, 0)
	if len(reason) > maxReason {
		return fmt.Errorf("the reason has %d bytes; shorten it to %d", len(reason), maxReason)
	}
	old, twice := p.set.entries[k][d]
	if twice && old.rank >= e.rank {
		return nil
	}
	if !twice && p.set.len() == p.limits.entries {
		return fmt.Errorf("more than %d entries; remove some", p.limits.entries)
	}
	if e.reason != excepted {
		e.reason = p.internReason(reason)
	}
	p.set.entries[k][d] = e
	return nil
}

// internReason interns a reason and returns its index in set.reasons.
func (p *parser) internReason(reason string) int32 {
	place, known := p.reasonIndex[reason]
	if !known {
		place = int32(len(p.set.reasons))
		reason = strings.Clone(reason)
		p.reasonIndex[reason] = place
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
		return nil, fmt.Errorf("%s is not a context ID; want at most %d bytes in base64 after the peer ID",
			quoteForError(text), maxContextID)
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

// quoteForError sanitizes, truncates and quotes s for an error message.
func quoteForError(s string) string { return fmt.Sprintf("%q", api.PlainText(s, shownText)) }
