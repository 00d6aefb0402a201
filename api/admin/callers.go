package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// Caller is an accepted caller of an admin listener.
//
// This is an implementation detail of Signpost.
type Caller struct {
	Name  string // for the audit log
	Right Right

	named bool     // Name comes from a line of the callers file
	token [32]byte // SHA-256 of the token; zero if the caller has none
	cert  string   // a name in the caller's certificate; empty if it has none
}

type callers []Caller

// byToken returns the last caller whose token has the given hash. It always compares all tokens, so that its timing
// does not reveal which one matched.
func (cs callers) byToken(got [32]byte) (found Caller, ok bool) {
	for _, c := range cs {
		if c.token != [32]byte{} && subtle.ConstantTimeCompare(got[:], c.token[:]) == 1 {
			found, ok = c, true
		}
	}
	return found, ok
}

func (cs callers) byCertificate(cert *x509.Certificate) (Caller, bool) {
	names := slices.Concat([]string{cert.Subject.CommonName}, cert.DNSNames, text.All(cert.URIs))
	n := slices.IndexFunc(cs, func(c Caller) bool { return c.cert != "" && slices.Contains(names, c.cert) })
	if n < 0 {
		return Caller{}, false
	}
	return cs[n], true
}

const (
	maxCallersBytes = 1 << 20
	maxCallers      = 1000
)

// Callers is a list of authorized callers, which is reloaded when its file changes. A nil *Callers is empty. The file
// contains either a single operator token, or lines such as these:
//
//	# role   name     how it is known
//	operator alice    token=5d0f…
//	operator assigner cert=assigner.example.com
//	viewer   grafana  token=77b1…
//
// A token consists of at least 16 printable ASCII characters, without spaces. A cert is the common name, a DNS name or
// a URI in the client's certificate.
type Callers struct {
	file *api.Reloaded[callers]
}

// OpenCallers reads a file of callers. If the file contains tokens and other users can read it, OpenCallers removes
// that permission and logs a warning. log may be nil.
func OpenCallers(path string, log *slog.Logger) (*Callers, error) {
	file, err := api.Reload("callers of the admin API", log, func() (callers, error) { return readCallers(path) }, path)
	if err != nil {
		return nil, err
	}
	return &Callers{file}, nil
}

// Reload reloads the file immediately.
func (c *Callers) Reload() error {
	if c == nil {
		return nil
	}
	return c.file.Now()
}

// Operators returns how many operators the file names.
//
// This is an implementation detail of Signpost.
func (c *Callers) Operators() (n int) {
	for _, caller := range c.current() {
		if caller.named && caller.Right == MayAct {
			n++
		}
	}
	return n
}

func (c *Callers) current() callers {
	if c == nil {
		return nil
	}
	return c.file.Get()
}

func readCallers(path string) (callers, error) {
	b, err := userinput.ReadFile(path, maxCallersBytes)
	if err != nil {
		return nil, fmt.Errorf("token file: %w", err)
	}
	text := strings.TrimSpace(string(b))
	if !strings.ContainsAny(text, " \n") {
		if err := checkToken(text); err != nil {
			return nil, fmt.Errorf("token file %s: %w", path, err)
		}
		secretfile.Protect(path)
		return callers{{Name: "token", Right: MayAct, token: sha256.Sum256([]byte(text))}}, nil
	}
	cs, names := callers{}, map[string]bool{}
	for n, line := range strings.Split(text, "\n") {
		words := userinput.Words(line)
		if len(words) == 0 {
			continue
		}
		c, err := parseCaller(words)
		if err == nil && names[c.Name] {
			err = fmt.Errorf("%s is listed twice", c.Name)
		}
		if err == nil && len(cs) == maxCallers {
			err = fmt.Errorf("more than %d callers", maxCallers)
		}
		if err != nil {
			return nil, fmt.Errorf("token file %s, line %d: %w", path, n+1, err)
		}
		names[c.Name] = true
		cs = append(cs, c)
	}
	if len(cs) == 0 {
		return nil, fmt.Errorf("token file %s: it lists no callers", path)
	}
	if slices.ContainsFunc(cs, func(c Caller) bool { return c.cert == "" }) { // tokens are secret; certificate names are not
		secretfile.Protect(path)
	}
	return cs, nil
}

// parseCaller parses the words of one line. Its errors never contain a token.
func parseCaller(words []string) (Caller, error) {
	if len(words) != 3 {
		return Caller{}, fmt.Errorf("want: viewer or operator, a name, and token=TOKEN or cert=NAME")
	}
	c := Caller{Name: words[1], named: true}
	switch strings.ToLower(words[0]) {
	case "viewer":
		c.Right = MayLook
	case "operator":
		c.Right = MayAct
	default:
		return c, fmt.Errorf("role of %s: want viewer or operator", c.Name)
	}
	kind, value, _ := strings.Cut(words[2], "=")
	switch strings.ToLower(kind) {
	case "token":
		if err := checkToken(value); err != nil {
			return c, fmt.Errorf("token of %s: %w", c.Name, err)
		}
		c.token = sha256.Sum256([]byte(value))
	case "cert":
		if value == "" {
			return c, fmt.Errorf("certificate of %s: want a name from the certificate after cert=", c.Name)
		}
		c.cert = value
	default:
		return c, fmt.Errorf("credential of %s: want token=TOKEN or cert=NAME", c.Name)
	}
	return c, nil
}
