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
	"github.com/signpost-index/signpost/internal/httpath"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/internal/userinput"
)

// Limits of a pool file.
const (
	maxPoolBytes = 4 << 20
	maxPoolLine  = 64 << 10
)

// PoolMember is an indexer of a pool: the base URLs of its three APIs, without
// a slash at the end, and how the assigner is to treat it.
type PoolMember struct {
	Find, Ingest, Admin string
	// Standby members take over from frozen ones and get no new publishers.
	Standby bool
	// Preset publishers go to this member, and others that list them, only.
	Preset []peer.ID
	// TokenFile holds the token of the member's admin API; empty for none.
	TokenFile string
}

// ReadPoolLines reads the pool at path as ParsePoolLines does. A relative
// token-file is taken from the directory of the pool file.
func ReadPoolLines(path string) ([]PoolLine, error) { return readPoolLines(path, allAPIs) }

// ReadFrontendPoolLines is like [ReadPoolLines], but a line needs only the address of the find API:
// find=URL, or a name with find-port=N. Fields that a line omits are zero.
func ReadFrontendPoolLines(path string) ([]PoolLine, error) { return readPoolLines(path, findAPI) }

// requiredAPIs says for which of an indexer's APIs a pool line must give an address.
type requiredAPIs int

const (
	allAPIs requiredAPIs = iota
	findAPI
)

// form describes a line with URLs, for error messages.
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

// poolURL reads a URL such that two texts of one URL are the same.
func poolURL(s string) (string, error) {
	u, err := api.ParseBaseURL(s)
	if err != nil {
		return "", err
	}
	u.Host, u.Path = strings.ToLower(u.Host), strings.TrimRight(u.Path, "/")
	return u.String(), nil
}

// presets reads a comma-separated list of peer IDs.
func presets(s string) ([]peer.ID, error) {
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

// poolForm is what a line of a pool file looks like, nameForm and srvForm are
// the forms of a line that stands for all addresses of a name.
const (
	poolForm = "find=URL ingest=URL admin=URL [standby] [preset=PEERID,...] [token-file=FILE]"
	nameForm = "dns=NAME find-port=N ingest-port=N admin-port=N [standby] [preset=PEERID,...] [token-file=FILE]"
	srvForm  = "srv=NAME find-port=N ingest-port=N [admin-port=N] [standby] [preset=PEERID,...] [token-file=FILE]"
)

// PoolLine is one line of a pool file: a member, or the name of several, whose
// URLs are then empty. It is a value; its text form is the line.
type PoolLine struct {
	PoolMember
	// DNS is a name each of whose A and AAAA records is a member; SRV is a name
	// each of whose targets is one. At most one of them is set.
	DNS, SRV string
	// FindPort, IngestPort and AdminPort are those of every member of a name.
	// AdminPort 0, which only SRV allows, means the port of the SRV record.
	FindPort, IngestPort, AdminPort uint16
}

// Name is the name to resolve, or empty for a line with URLs.
func (l PoolLine) Name() string { return l.DNS + l.SRV }

// String is the line, in the one form all equal lines have.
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

// MarshalText is String, for JSON.
func (l PoolLine) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// UnmarshalText is ParsePoolLine.
func (l *PoolLine) UnmarshalText(text []byte) (err error) {
	*l, err = ParsePoolLine(string(text))
	return err
}

// ParsePoolLine reads one line of a pool, which has to name a member or several.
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
	return l, l.complete(given, required)
}

// ParsePoolLines reads a pool, one indexer or name a line:
//
//	find=URL ingest=URL admin=URL [standby] [preset=PEERID,...] [token-file=FILE]
//	dns=NAME find-port=N ingest-port=N admin-port=N [standby] [preset=PEERID,...] [token-file=FILE]
//	srv=NAME find-port=N ingest-port=N [admin-port=N] [standby] [preset=PEERID,...] [token-file=FILE]
//
// in any order, with blanks between, and http:// being understood where a URL has
// no scheme. The letter case of the words before "=" does not matter. A "#" at the
// begin of a word starts a comment. No URL and no name may appear in two lines; in one,
// behind a proxy, the URLs may be the same. There must be a line, else the error is ErrNotFound. Errors name the line and what to write there.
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
				return nil, fmt.Errorf("line %d: %s is used in line %d already: each indexer has URLs of its own", n+1, u, first)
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
		l.Preset, err = presets(value)
	case "token-file":
		l.TokenFile = value
	default:
		err = fmt.Errorf("unknown word: want %s", poolForm)
	}
	return err
}

// complete checks that the given fields belong together and include the required ones.
func (l *PoolLine) complete(given map[string]bool, required requiredAPIs) error {
	urls, ports := []string{"find", "ingest", "admin"}, []string{"find-port", "ingest-port", "admin-port"}
	want, refuse, form, value := urls, ports, required.form(), "URL"
	switch {
	case l.DNS != "" && l.SRV != "":
		return fmt.Errorf("dns and srv in one line: want %s, or %s", nameForm, srvForm)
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
			return fmt.Errorf("%s does not go with the rest of the line: want %s", key, form)
		}
	}
	for _, key := range want {
		if !given[key] {
			return fmt.Errorf("no %s: add %s=%s", key, key, value)
		}
	}
	same := func(a, b uint16) bool { return a != 0 && a == b }
	if same(l.FindPort, l.IngestPort) || same(l.FindPort, l.AdminPort) || same(l.IngestPort, l.AdminPort) {
		return errors.New("two ports are the same: each API of an indexer has a port of its own")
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

// dnsName reads a name to look up, in lower case. With a dot at its end it is absolute.
func dnsName(s string) (string, error) {
	absolute := strings.ToLower(s)
	name := strings.TrimSuffix(absolute, ".")
	if _, notIP := netip.ParseAddr(name); notIP == nil || !httpath.ValidHost(name) || slices.Contains(strings.Split(name, "."), "") {
		return "", fmt.Errorf("%q: want a DNS name", s)
	}
	return absolute, nil
}
