package admin

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/network/httpath"
)

// Limits of a pool file.
const (
	maxPoolBytes = 4 << 20
	maxPoolLine  = 64 << 10
)

// PoolMember describes an indexer in a pool: the base URLs of its three APIs, without a trailing slash, and its options
// for the assigner.
type PoolMember struct {
	Find, Ingest, Admin string
	// Standby is true if the member is reserved for taking over from frozen members, and gets no new publishers.
	Standby bool
	// Preset lists publishers that are reserved for this member. If any member lists a publisher here, that publisher
	// is assigned only to the members that list it.
	Preset []peer.ID
	// TokenFile is the file with the token for the member's admin API. It may be empty.
	TokenFile string
}

// ReadPoolLines reads the pool file at path; see ParsePoolLines. A relative token-file is resolved against the
// directory of the pool file.
//
// This is an implementation detail of Signpost.
func ReadPoolLines(path string) ([]PoolLine, error) { return readPoolLines(path, allAPIs) }

// ReadFrontendPoolLines is like [ReadPoolLines], but a line needs only the address of the find API:
// find=URL, or a name with find-port=N. Fields that a line omits are zero.
//
// This is an implementation detail of Signpost.
func ReadFrontendPoolLines(path string) ([]PoolLine, error) { return readPoolLines(path, findAPI) }

// requiredAPIs specifies which API addresses a line of the pool file must contain.
type requiredAPIs int

const (
	allAPIs requiredAPIs = iota
	findAPI
)

// form returns the expected syntax of a pool file line that has URLs, for error messages.
func (r requiredAPIs) form() string {
	if r == findAPI {
		return "find=URL [ingest=URL] [admin=URL]"
	}
	return poolForm
}

func readPoolLines(path string, required requiredAPIs) ([]PoolLine, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("pool file: %w", err)
	}
	defer f.Close()
	all, err := parsePoolLines(f, required)
	if err != nil {
		return nil, fmt.Errorf("pool file %s: %w", path, err)
	}
	for i := range all {
		m := &all[i].PoolMember
		if m.TokenFile, err = userinput.ExpandHome(m.TokenFile); err != nil {
			return nil, fmt.Errorf("pool file %s: token-file: %w", path, err)
		}
		if m.TokenFile != "" && !filepath.IsAbs(m.TokenFile) {
			m.TokenFile = filepath.Join(filepath.Dir(path), m.TokenFile)
		}
	}
	return all, nil
}

// poolURL parses and normalizes a base URL, so that equivalent URLs compare equal.
func poolURL(s string) (string, error) {
	u, err := api.ParseBaseURL(s)
	if err != nil {
		return "", err
	}
	u.Host, u.Path = strings.ToLower(u.Host), strings.TrimRight(u.Path, "/")
	return u.String(), nil
}

// parsePresets reads a comma-separated list of peer IDs.
func parsePresets(s string) ([]peer.ID, error) {
	var ids []peer.ID
	for text := range strings.SplitSeq(s, ",") {
		id, err := userinput.PeerID(text)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", text, err)
		}
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// These constants show the syntax of a line of the pool file, for error messages. poolForm is for a line with one
// indexer. nameForm and srvForm are for a line with a DNS name.
const (
	poolForm = "find=URL ingest=URL admin=URL [standby] [preset=PEERID,...] [token-file=FILE]"
	nameForm = "dns=NAME find-port=N ingest-port=N admin-port=N [standby] [preset=PEERID,...] [token-file=FILE]"
	srvForm  = "srv=NAME find-port=N ingest-port=N [admin-port=N] [standby] [preset=PEERID,...] [token-file=FILE]"
)

// PoolLine is one line of a pool file. It describes either one member, or a DNS name that resolves to several members.
// With a DNS name, the URLs are empty. The text encoding of a PoolLine is the line itself.
//
// This is an implementation detail of Signpost.
type PoolLine struct {
	PoolMember
	// DNS is a name with an A or AAAA record for each member. SRV is a name with an SRV record for each member. At most
	// one of them is set.
	DNS, SRV string
	// FindPort, IngestPort and AdminPort apply to every member that the name resolves to. With SRV, AdminPort may be 0,
	// which selects the port in the SRV record.
	FindPort, IngestPort, AdminPort uint16
}

// Name returns the name to resolve, or "" for a line with URLs.
func (l PoolLine) Name() string { return l.DNS + l.SRV }

// String returns the line in canonical form.
func (l PoolLine) String() string {
	var fields []string
	add := func(key, value string) {
		if value != "" && value != "0" {
			fields = append(fields, key+"="+value)
		}
	}
	port := func(key string, n uint16) { add(key, strconv.Itoa(int(n))) }
	add("find", l.Find)
	add("ingest", l.Ingest)
	add("admin", l.Admin)
	add("dns", l.DNS)
	add("srv", l.SRV)
	port("find-port", l.FindPort)
	port("ingest-port", l.IngestPort)
	port("admin-port", l.AdminPort)
	if l.Standby {
		fields = append(fields, "standby")
	}
	add("preset", strings.Join(text.All(l.Preset), ","))
	add("token-file", l.TokenFile)
	return strings.Join(fields, " ")
}

// MarshalText encodes the line as String does.
func (l PoolLine) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText decodes a line as ParsePoolLine does.
func (l *PoolLine) UnmarshalText(text []byte) (err error) {
	*l, err = ParsePoolLine(string(text))
	return err
}

// ParsePoolLine parses one line of a pool file. An empty line or a comment is an error.
//
// This is an implementation detail of Signpost.
func ParsePoolLine(text string) (l PoolLine, err error) { return parsePoolLine(text, allAPIs) }

func parsePoolLine(text string, required requiredAPIs) (l PoolLine, err error) {
	if len(text) > maxPoolLine {
		return l, fmt.Errorf("longer than %d bytes", maxPoolLine)
	}
	if strings.ContainsAny(text, "\r\n") {
		return l, errors.New("want one line")
	}
	fields := userinput.Words(text)
	if len(fields) == 0 {
		return l, errors.New("no indexer: want " + required.form())
	}
	given := make(map[string]bool)
	for _, field := range fields {
		key, value, hasValue := strings.Cut(field, "=")
		key = strings.ToLower(key)
		if given[key] {
			return l, fmt.Errorf("%s is given twice", key)
		}
		given[key] = true
		if hasValue == (key == "standby") || (hasValue && value == "") {
			return l, fmt.Errorf("%q: want %s", field, required.form())
		}
		if err := l.set(key, value); err != nil {
			return l, fmt.Errorf("%s: %w", key, err)
		}
	}
	return l, l.checkFields(given, required)
}

// ParsePoolLines parses a pool file, which has one indexer or DNS name per line:
//
//	find=URL ingest=URL admin=URL [standby] [preset=PEERID,...] [token-file=FILE]
//	dns=NAME find-port=N ingest-port=N admin-port=N [standby] [preset=PEERID,...] [token-file=FILE]
//	srv=NAME find-port=N ingest-port=N [admin-port=N] [standby] [preset=PEERID,...] [token-file=FILE]
//
// Fields are separated by white space and may be in any order. Keys are case-insensitive, and the URL scheme defaults
// to http. A word that starts with "#" starts a comment. A URL or name must not appear in two lines, but the URLs
// within one line may be equal, as they are behind a proxy.
//
// Errors give the line number and the expected syntax. If the file lists no indexer, the error matches ErrNotFound.
//
// This is an implementation detail of Signpost.
func ParsePoolLines(r io.Reader) ([]PoolLine, error) { return parsePoolLines(r, allAPIs) }

func parsePoolLines(r io.Reader, required requiredAPIs) ([]PoolLine, error) {
	text, err := userinput.ReadAll(r, maxPoolBytes)
	if err != nil {
		return nil, err
	}
	var all []PoolLine
	lineOf := make(map[string]int) // URL or name -> line
	for n, line := range strings.Split(string(text), "\n") {
		if len(userinput.Words(line)) == 0 {
			continue
		}
		l, err := parsePoolLine(line, required)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n+1, err)
		}
		for _, u := range []string{l.Name(), l.Find, l.Ingest, l.Admin} {
			if first := lineOf[u]; u != "" && first != 0 && first != n+1 {
				return nil, fmt.Errorf("line %d: %s is already used in line %d: each indexer needs its own URLs", n+1, u, first)
			}
			lineOf[u] = n + 1
		}
		all = append(all, l)
	}
	if len(all) == 0 {
		return nil, kindError{ErrNotFound, "no indexer: add a line such as " + required.form()}
	}
	return all, nil
}

func (l *PoolLine) set(key, value string) (err error) {
	switch key {
	case "find":
		l.Find, err = poolURL(value)
	case "ingest":
		l.Ingest, err = poolURL(value)
	case "admin":
		l.Admin, err = poolURL(value)
	case "dns":
		l.DNS, err = dnsName(value)
	case "srv":
		l.SRV, err = dnsName(value)
	case "find-port":
		l.FindPort, err = port(value)
	case "ingest-port":
		l.IngestPort, err = port(value)
	case "admin-port":
		l.AdminPort, err = port(value)
	case "standby":
		l.Standby = true
	case "preset":
		l.Preset, err = parsePresets(value)
	case "token-file":
		l.TokenFile = value
	default:
		err = fmt.Errorf("unknown field: want %s", poolForm)
	}
	return err
}

// checkFields checks that a line of the pool file has all required fields, and no fields that conflict.
func (l *PoolLine) checkFields(given map[string]bool, required requiredAPIs) error {
	urls, ports := []string{"find", "ingest", "admin"}, []string{"find-port", "ingest-port", "admin-port"}
	want, refuse, form, value := urls, ports, required.form(), "URL"
	switch {
	case l.DNS != "" && l.SRV != "":
		return fmt.Errorf("the line has both dns and srv: want %s, or %s", nameForm, srvForm)
	case l.DNS != "":
		want, refuse, form, value = ports, urls, nameForm, "N"
	case l.SRV != "":
		want, refuse, form, value = ports[:2], urls, srvForm, "N"
	}
	if required == findAPI {
		want = want[:1]
	}
	for _, key := range refuse {
		if given[key] {
			return fmt.Errorf("%s conflicts with the rest of the line: want %s", key, form)
		}
	}
	for _, key := range want {
		if !given[key] {
			return fmt.Errorf("no %s: add %s=%s", key, key, value)
		}
	}
	same := func(a, b uint16) bool { return a != 0 && a == b }
	if same(l.FindPort, l.IngestPort) || same(l.FindPort, l.AdminPort) || same(l.IngestPort, l.AdminPort) {
		return errors.New("two ports are the same: each API of an indexer needs its own port")
	}
	return nil
}

func port(s string) (uint16, error) {
	n, err := strconv.ParseUint(s, 10, 16)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("%q: want a port from 1 to 65535", s)
	}
	return uint16(n), nil
}

// dnsName validates a DNS name and converts it to lower case. It keeps a trailing dot, which makes the name absolute.
func dnsName(s string) (string, error) {
	absolute := strings.ToLower(s)
	name := strings.TrimSuffix(absolute, ".")
	if _, notIP := netip.ParseAddr(name); notIP == nil || !httpath.ValidHost(name) || slices.Contains(strings.Split(name, "."), "") {
		return "", fmt.Errorf("%q: want a DNS name", s)
	}
	return absolute, nil
}
