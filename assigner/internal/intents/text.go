package intents

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// The intents file is human-readable, with one intent per line:
//
//	# signpost intents 1
//	add find=http://10.0.0.3:3000 ingest=http://10.0.0.3:3001 admin=http://10.0.0.3:3002
//	remove admin=http://10.0.0.1:3002 indexer=12D3KooW... since=2026-11-27T03:10:00Z by="root" reason="disk is dying"
//	drain 12D3KooW... since=2026-11-27T03:00:00Z reason="disk is dying"
//	replication 12D3KooW... 3
//	pin 12D3KooW... 12D3KooW...,12D3KooW...
//	name 12D3KooW... is="Example Storage"
//	policy deny
//	except 12D3KooW...
//	rebalance off
//	exempt 12D3KooW... since=2026-11-27T03:00:00Z reason="it is the newest"
//	proposal k3jf7a ask="PUT /signpost/v1/pool/drain?indexer=12D3KooW..." text="..." since=2026-11-27T03:00:00Z by="alice"
//
// The first line gives the format version. Other lines that start with "#" are comments. Times are in RFC 3339 format,
// and strings use Go's quoting rules.
const (
	version = "# signpost intents 1"
	header  = "# What the operator of this pool asked for; written by the assigner. Edit it only while no assigner runs."
)

const (
	maxBytes = 16 << 20
	// MaxLine is the maximum length of a line, in bytes.
	MaxLine = 64 << 10
)

// text returns the contents of the intents file.
func (in Requests) text() []byte {
	b := bytes.NewBufferString(version + "\n" + header + "\n")
	for _, l := range in.Added {
		fmt.Fprintln(b, "add", l)
	}
	write(b, "remove", in.Removed)
	write(b, "drain", in.Drains)
	write(b, "replication", in.Copies)
	write(b, "pin", in.Pins)
	write(b, "name", in.Names)
	if in.Policy.Deny {
		fmt.Fprintln(b, "policy deny")
	}
	for _, id := range in.Policy.Except {
		fmt.Fprintln(b, "except", id)
	}
	if in.NoRebalance {
		fmt.Fprintln(b, "rebalance off")
	}
	write(b, "exempt", in.Exempt)
	write(b, "proposal", in.Proposals)
	return b.Bytes()
}

// parse parses an intents file. Errors include the line number.
func parse(r io.Reader) (in Requests, err error) {
	b, err := userinput.ReadAll(r, maxBytes)
	if err != nil {
		return in, err
	}
	number := 0
	for text := range strings.Lines(string(b)) {
		number++
		text = strings.TrimSpace(text)
		switch {
		case number == 1 && !strings.EqualFold(text, version):
			return Requests{}, fmt.Errorf("line 1: %.40q: want %q", text, version)
		case len(text) > MaxLine:
			return Requests{}, fmt.Errorf("line %d: longer than %d bytes", number, MaxLine)
		case text == "" || text[0] == '#':
			continue
		}
		word, rest, _ := strings.Cut(text, " ")
		if err = in.read(strings.ToLower(word), strings.TrimSpace(rest)); err != nil {
			return Requests{}, fmt.Errorf("line %d: %s: %w", number, word, err)
		}
	}
	if number == 0 {
		return in, fmt.Errorf("the file is empty: want at least the line %q", version)
	}
	return in, nil
}

// read parses one line of the intents file, given as its keyword and the remaining text, and applies the setting.
func (in *Requests) read(word, rest string) error {
	switch word {
	case "add":
		l, err := admin.ParsePoolLine(rest)
		if err != nil {
			return err
		}
		return in.Add(l)
	case "remove":
		return read(rest, func(r Removal) error { return in.Remove(r, true) })
	case "drain":
		return read(rest, in.Drain)
	case "replication":
		return read(rest, func(c Copies) error {
			if c.Copies == 0 {
				return fmt.Errorf("want a number from 1 to %d", MaxCopies)
			}
			return in.SetCopies(c.Publisher, c.Copies)
		})
	case "pin":
		return read(rest, func(p Pin) error { return in.Pin(p.Publisher, p.Indexers) })
	case "name":
		return read(rest, in.SetName)
	case "except":
		id, err := DecodePeer(rest)
		if err != nil {
			return err
		}
		return in.SetAllowed(id, in.Policy.Deny)
	case "exempt":
		return read(rest, in.AddExemption)
	case "proposal":
		return read(rest, func(p Proposal) error {
			if p.Ask == "" || p.By == "" || p.Since.IsZero() {
				return errors.New("want an ID and the fields ask, since and by")
			}
			_, err := in.Propose(p)
			return err
		})
	case "policy", "rebalance":
		return in.readSwitch(word + " " + strings.ToLower(rest))
	}
	return errors.New("unknown keyword: want add, remove, drain, replication, pin, name, policy, except, rebalance, exempt or proposal")
}

func (in *Requests) readSwitch(line string) error {
	switch line {
	case "policy allow", "policy deny":
		if len(in.Policy.Except) > 0 {
			return errors.New("the policy line must come before the except lines")
		}
		in.Policy.Deny = line == "policy deny"
	case "rebalance on", "rebalance off":
		in.NoRebalance = line == "rebalance off"
	default:
		return fmt.Errorf("%q: want allow or deny for policy, on or off for rebalance", line)
	}
	return nil
}

// field is one element of a line in the intents file. It is written as key=value, or as a bare value if the key is
// empty. ptr points to the variable that is formatted or parsed.
type field struct {
	key string
	ptr any
}

// The methods named line return the fields with which a setting is written in the intents file. The same list is used
// for formatting and for parsing.

func (r *Removal) line() []field {
	return append([]field{{"admin", (*url)(&r.Admin)}, {"indexer", &r.Indexer}}, r.Wish.line()...)
}

func (d *Drain) line() []field {
	return append([]field{{"", &d.Indexer}, {"paused", &d.Paused}}, d.Wish.line()...)
}

func (c *Copies) line() []field { return []field{{"", &c.Publisher}, {"", &c.Copies}} }

func (p *Pin) line() []field { return []field{{"", &p.Publisher}, {"", &p.Indexers}} }

func (n *Name) line() []field { return []field{{"", &n.Publisher}, {"is", &n.Name}} }

func (e *Exemption) line() []field { return append([]field{{"", &e.Indexer}}, e.Wish.line()...) }

func (p *Proposal) line() []field {
	return append([]field{{"", (*name)(&p.ID)}, {"ask", &p.Ask}, {"text", &p.Text}}, p.Wish.line()...)
}

func (w *Wish) line() []field {
	return []field{{"since", &w.Since}, {"by", &w.By}, {"reason", &w.Reason}}
}

// These string types are written without quotes.
type (
	url  string // a server's URL
	name string
)

type request[T any] interface {
	*T
	line() []field
}

// write writes one line for each element of list.
func write[T any, P request[T]](w io.Writer, word string, list []T) {
	for i := range list {
		words := []string{word}
		for _, f := range P(&list[i]).line() {
			text := textOf(f.ptr)
			if text != "" && f.key != "" {
				text = f.key + "=" + text
			}
			words = append(words, text)
		}
		words = slices.DeleteFunc(words, func(w string) bool { return w == "" })
		fmt.Fprintln(w, strings.Join(words, " "))
	}
}

// read parses the fields of a line into a value of type T, and passes that value to apply.
func read[T any, P request[T]](rest string, apply func(T) error) error {
	var t T
	fields := P(&t).line()
	for rest != "" {
		word, tail, _ := strings.Cut(rest, " ")
		key, _, isPair := strings.Cut(word, "=")
		text := word
		if isPair {
			var err error
			if text, tail, err = cutValue(rest[len(key)+1:]); err != nil {
				return err
			}
			key = strings.ToLower(key)
		} else {
			key = ""
		}
		n := slices.IndexFunc(fields, func(f field) bool { return f.key == key })
		if n < 0 {
			return fmt.Errorf("unknown field %q", cmp.Or(key, word))
		}
		if err := parseInto(fields[n].ptr, text); err != nil {
			return err
		}
		fields = slices.Delete(fields, n, n+1)
		rest = strings.TrimSpace(tail)
	}
	if slices.ContainsFunc(fields, func(f field) bool { return f.key == "" }) {
		return errors.New("a required field is missing")
	}
	return apply(t)
}

// cutValue splits the text after "key=" into the value, which may be a quoted Go string, and the rest of the line.
func cutValue(s string) (value, rest string, err error) {
	quoted, err := strconv.QuotedPrefix(s)
	if err != nil {
		value, rest, _ = strings.Cut(s, " ")
		return value, rest, nil
	}
	value, err = strconv.Unquote(quoted)
	return value, s[len(quoted):], err
}

// textOf formats the variable that ptr points to. It returns "" for a zero value, unless the type is int.
func textOf(ptr any) string {
	switch v := ptr.(type) {
	case *peer.ID:
		return v.String()
	case *[]peer.ID:
		return PeerList(*v)
	case *url:
		return string(*v)
	case *name:
		return string(*v)
	case *string:
		if *v != "" {
			return strconv.Quote(*v)
		}
	case *int:
		return strconv.Itoa(*v)
	case *bool:
		if *v {
			return "true"
		}
	case *time.Time:
		if !v.IsZero() {
			return v.UTC().Format(time.RFC3339)
		}
	}
	return ""
}

// parseInto parses text, and stores the result in the variable that ptr points to.
func parseInto(ptr any, text string) (err error) {
	switch v := ptr.(type) {
	case *peer.ID:
		*v, err = DecodePeer(text)
	case *[]peer.ID:
		list := strings.Split(text, ",")
		if len(list) > MaxPinned {
			return fmt.Errorf("want at most %d peer IDs", MaxPinned)
		}
		for _, one := range list {
			id, err := DecodePeer(one)
			if err != nil {
				return err
			}
			*v = append(*v, id)
		}
	case *url:
		*v = url(userinput.URL(text))
	case *name:
		*v = name(text)
	case *string:
		*v = text
	case *int:
		*v, err = strconv.Atoi(text)
	case *bool:
		*v, err = strconv.ParseBool(text)
	case *time.Time:
		*v, err = time.Parse(time.RFC3339, text)
	}
	return err
}

// PeerList formats peer IDs as a comma-separated list.
func PeerList(ids []peer.ID) string { return strings.Join(text.All(ids), ",") }

// DecodePeer parses a peer ID.
func DecodePeer(s string) (peer.ID, error) {
	id, err := userinput.StoredPeerID(s)
	if err != nil {
		return "", fmt.Errorf("%.100q: want a peer ID: %w", s, err)
	}
	return id, nil
}
