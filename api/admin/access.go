package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/felixge/httpsnoop"
	"golang.org/x/time/rate"
	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/secretfile"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/internal/userinput"
)

// Right is the access level of a caller.
type Right uint8

const (
	// MayLook is the right of a viewer. It allows GET, HEAD and OPTIONS requests, except for profiles under /debug/.
	MayLook Right = 1 + iota
	// MayAct is the right of an operator. It allows all requests.
	MayAct
)

func (r Right) String() string {
	if r == MayLook {
		return "viewer"
	}
	return "operator"
}

// Access decides which callers an admin listener accepts, and in which role. The zero
// value accepts the callers that [api.GuardLocal] does, as operators. That is safe on
// a loopback listener only; see CheckListen.
type Access struct {
	// Token is the secret that operators send as "Authorization: Bearer <token>". It may be empty.
	Token string
	// Callers lists the authorized callers. If Callers or Token is set, the listener rejects all other callers.
	Callers *Callers
	// Insecure accepts every caller. The listener ignores it if there is a Token or Callers.
	Insecure bool
	// Audit logs changes and refused callers; it may be nil.
	Audit *Audit
}

// Protect wraps h with the access control of the admin API. A request without a known token or client certificate gets
// 401, and a viewer's request that requires MayAct gets 403. Without Token and Callers, Protect accepts every caller if
// Insecure is set, and otherwise the callers that [api.GuardLocal] accepts. Request bodies are limited to 1 MiB.
func Protect(h http.Handler, a Access) http.Handler {
	return a.guard(http.MaxBytesHandler(h, maxRequestBody))
}

func (a Access) guard(h http.Handler) http.Handler {
	switch {
	case a.Token != "" || a.Callers != nil:
		return a.authenticated(h)
	case a.Insecure:
		return a.Audit.heard(h, Caller{Name: "anybody", Right: MayAct})
	default:
		return api.GuardLocal(a.Audit.heard(h, Caller{Name: "local", Right: MayAct}))
	}
}

// authenticated serves h to known callers only.
func (a Access) authenticated(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, ok := a.caller(r)
		switch {
		case !ok:
			w.Header().Set("WWW-Authenticate", `Bearer realm="signpost admin"`)
			a.Audit.refused(r, "", ErrUnauthorized)
			WriteError(w, ErrUnauthorized)
		case caller.Right < needed(r):
			a.Audit.refused(r, caller.Name, ErrForbidden)
			WriteError(w, ErrForbidden)
		default:
			r = r.WithContext(context.WithValue(r.Context(), callerKey{}, caller))
			a.Audit.heard(h, caller).ServeHTTP(w, r)
		}
	})
}

type callerKey struct{}

// RightOf returns the caller's right for a request that Protect has accepted.
func RightOf(r *http.Request) Right {
	if c, ok := r.Context().Value(callerKey{}).(Caller); ok {
		return c.Right
	}
	return MayAct // the listener does not authenticate callers
}

// NameOf returns the caller's name in the callers file, for a request that Protect has accepted. It is empty if the
// caller used the daemon's single, unnamed token.
func NameOf(r *http.Request) string {
	if c, ok := r.Context().Value(callerKey{}).(Caller); ok && c.named {
		return c.Name
	}
	return ""
}

// needed returns the right that r requires.
func needed(r *http.Request) Right {
	looks := r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions
	if looks && !strings.HasPrefix(r.URL.Path, "/debug/") {
		return MayLook
	}
	return MayAct
}

// caller identifies the sender of a request.
func (a Access) caller(r *http.Request) (Caller, bool) {
	known := a.Callers.current()
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		if c, ok := known.byCertificate(r.TLS.VerifiedChains[0][0]); ok {
			return c, true
		}
	}
	scheme, given, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return Caller{}, false
	}
	if a.Token != "" { // appended last, so that it wins if the file has the same token
		known = append(slices.Clip(known), Caller{Name: "token", Right: MayAct, token: sha256.Sum256([]byte(a.Token))})
	}
	return known.byToken(sha256.Sum256([]byte(strings.TrimSpace(given))))
}

// Caller is an accepted caller of an admin listener.
type Caller struct {
	Name  string // for the audit log
	Right Right

	named bool     // Name comes from a line of the callers file
	token [32]byte // SHA-256 of the token; zero if the caller has none
	cert  string   // a name in the caller's certificate; empty if it has none
}

type callers []Caller

// byToken returns the last caller whose token has the hash got. It always compares all tokens, so that its timing does
// not reveal which one matched.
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

// OpenCallers reads a file of callers. If other users can read a file with tokens, it removes that permission and logs
// a warning. log may be nil.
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
	if slices.ContainsFunc(cs, func(c Caller) bool { return c.cert == "" }) { // the names of certificates are not secret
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

func checkToken(token string) error {
	switch {
	case len(token) < minToken:
		return fmt.Errorf("want at least %d characters; for example from: openssl rand -hex 32", minToken)
	case len(token) > maxTokenBytes || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return fmt.Errorf("want one line of printable ASCII without spaces, at most %d characters", maxTokenBytes)
	}
	return nil
}

// CheckListen returns an error if the admin address addr (host:port) is reachable from other hosts without
// authentication. hasAuth means that callers need a token or certificate, and insecure that the operator accepts the
// risk. The error includes the remedy.
func CheckListen(addr string, hasAuth, insecure bool) error {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("admin address %q: want host:port: %w", addr, err)
	}
	if hasAuth || insecure || userinput.LocalHost(host) {
		return nil
	}
	return fmt.Errorf("admin address %q can be reached from other machines, and without a token anyone there could control this daemon: "+
		"set --admin-token-file, listen on 127.0.0.1, or use --insecure-admin if the network is trusted", addr)
}

const (
	minToken      = 16
	maxTokenBytes = 4 << 10
)

// ReadTokenFile returns the token in a file: its text without surrounding blanks, which must be one word of at least 16
// characters. If other users can read the file, it removes that permission and logs a warning.
func ReadTokenFile(path string) (string, error) {
	b, err := userinput.ReadFile(path, maxCallersBytes)
	if err != nil {
		return "", fmt.Errorf("token file: %w", err)
	}
	token := strings.TrimSpace(string(b))
	if err := checkToken(token); err != nil {
		return "", fmt.Errorf("token file %s: %w", path, err)
	}
	secretfile.Protect(path)
	return token, nil
}

// Audit logs the admin requests that require MayAct and those that were refused, with their caller and outcome. A nil
// *Audit logs nothing. It is safe for concurrent use.
type Audit struct {
	log     *slog.Logger // writes to both the daemon's log and the audit file
	refuses *rate.Limiter
	closer  io.Closer
}

const (
	auditMegabytes = 16
	auditFiles     = 8 // rotated files, in addition to the current one
	// refusedPerSecond limits the rate at which refused requests are logged, so that unauthenticated clients cannot
	// fill the disk.
	refusedPerSecond = 5
)

// OpenAudit returns an Audit that writes to log. If file is not empty, it also appends a line of JSON to that file for
// each request. The file is rotated at 16 MiB, and the last 8 rotated files are kept.
func OpenAudit(file string, log *slog.Logger) (*Audit, error) {
	a := &Audit{log: cmp.Or(log, slog.New(slog.DiscardHandler)), refuses: rate.NewLimiter(refusedPerSecond, 10*refusedPerSecond)}
	if file == "" {
		return a, nil
	}
	w := &lumberjack.Logger{Filename: file, MaxSize: auditMegabytes, MaxBackups: auditFiles}
	if _, err := w.Write(nil); err != nil { // check that the file can be opened
		return nil, err
	}
	a.log, a.closer = slog.New(slog.NewMultiHandler(a.log.Handler(), slog.NewJSONHandler(w, nil))), w
	return a, nil
}

// Close closes the file.
func (a *Audit) Close() error {
	if a == nil || a.closer == nil {
		return nil
	}
	return a.closer.Close()
}

func (a *Audit) write(level slog.Level, r *http.Request, text string, attrs ...any) {
	if a.log != nil { // nil in the zero Audit
		a.log.Log(r.Context(), level, text, append(attrs, "remote", r.RemoteAddr, "method", r.Method, "path", r.URL.Path)...)
	}
}

// heard serves h, and logs each request that may change something with the caller's name.
func (a *Audit) heard(h http.Handler, caller Caller) http.Handler {
	if a == nil {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if needed(r) == MayLook {
			h.ServeHTTP(w, r)
			return
		}
		start, m := time.Now(), httpsnoop.Metrics{Code: http.StatusOK}
		defer func() { // also if h panics
			a.write(slog.LevelInfo, r, "admin action", "caller", caller.Name, "role", caller.Right.String(),
				"status", m.Code, "elapsed", time.Since(start))
		}()
		m.CaptureMetrics(w, func(w http.ResponseWriter) { h.ServeHTTP(w, r) })
	})
}

func (a *Audit) refused(r *http.Request, caller string, err error) {
	if a != nil && a.refuses.Allow() {
		a.write(slog.LevelWarn, r, "admin request refused", "caller", caller, "err", err)
	}
}
