package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/network/httpheader"
	"github.com/signpost-index/signpost/internal/network/localuser"
	"github.com/signpost-index/signpost/internal/network/mount"
)

// Right is the access level of a caller.
//
// This is an implementation detail of Signpost.
type Right uint8

// This is an implementation detail of Signpost.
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

// Access decides which callers an admin listener accepts, and in which role. The zero value accepts loopback
// connections of the process's own user and of root as operators, and refuses all other callers; see CheckListen.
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
// 401, and a viewer's request that requires MayAct gets 403. Request bodies are limited to 1 MiB.
//
// If neither Token nor Callers is set, Protect accepts the loopback connections of this process's user and of root,
// unless a web page has caused the request. With Insecure, it accepts all callers.
//
// This is an implementation detail of Signpost.
func Protect(h http.Handler, a Access) http.Handler {
	return a.guard(http.MaxBytesHandler(h, maxRequestBody))
}

func (a Access) guard(h http.Handler) http.Handler {
	switch {
	case a.Token != "" || a.Callers != nil:
		return refuseOtherPages(a.authenticated(h))
	case a.Insecure:
		return refuseOtherPages(a.Audit.logChanges(h, Caller{Name: "anybody", Right: MayAct}))
	default:
		h = a.Audit.logChanges(h, Caller{Name: "local", Right: MayAct})
		return api.GuardLocal(localuser.Owners().Guard(h, "call it as that user or with sudo, or start the daemon with --admin-token-file"))
	}
}

// refuseOtherPages wraps h so that a web page cannot act with the client certificate or the network access of an operator's browser.
// A request with a token is exempt, because a browser never adds one automatically.
func refuseOtherPages(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, hasToken := bearerToken(r); !hasToken && requiredRight(r) == MayAct && httpheader.IsCrossOrigin(r) {
			api.Error(w, http.StatusForbidden, "requests from other web pages are refused here; a proxy must preserve the Host header")
			return
		}
		h.ServeHTTP(w, r)
	})
}

func bearerToken(r *http.Request) (token string, found bool) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	return strings.TrimSpace(token), strings.EqualFold(scheme, "Bearer")
}

// authenticated wraps h so that only callers with a known token or certificate reach it.
func (a Access) authenticated(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, ok := a.caller(r)
		switch {
		case !ok:
			w.Header().Set("WWW-Authenticate", `Bearer realm="signpost admin"`)
			a.Audit.refused(r, "", ErrUnauthorized)
			WriteError(w, ErrUnauthorized)
		case caller.Right < requiredRight(r):
			a.Audit.refused(r, caller.Name, ErrForbidden)
			WriteError(w, ErrForbidden)
		default:
			r = r.WithContext(context.WithValue(r.Context(), callerKey{}, caller))
			a.Audit.logChanges(h, caller).ServeHTTP(w, r)
		}
	})
}

type callerKey struct{}

// RightOf returns the caller's right for a request that Protect has accepted.
//
// This is an implementation detail of Signpost.
func RightOf(r *http.Request) Right {
	if c, ok := r.Context().Value(callerKey{}).(Caller); ok {
		return c.Right
	}
	return MayAct // the listener has no roles
}

// NameOf returns the caller's name in the callers file, for a request that Protect has accepted. It is empty if the
// caller used the daemon's single, unnamed token.
//
// This is an implementation detail of Signpost.
func NameOf(r *http.Request) string {
	if c, ok := r.Context().Value(callerKey{}).(Caller); ok && c.named {
		return c.Name
	}
	return ""
}

// requiredRight returns the right that r requires.
func requiredRight(r *http.Request) Right {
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
	given, found := bearerToken(r)
	if !found {
		return Caller{}, false
	}
	if a.Token != "" { // appended last, to override a caller in the file with the same token
		name := cmp.Or(mount.Caller(r.Context()), "token")
		known = append(slices.Clip(known), Caller{Name: name, Right: MayAct, token: sha256.Sum256([]byte(a.Token))})
	}
	return known.byToken(sha256.Sum256([]byte(given)))
}

// CheckListen returns an error if the admin address addr (host:port) is reachable from other hosts without
// authentication. It returns nil if hasAuth is true (callers need a token or certificate), or if insecure is true (the
// operator accepts the risk). The error includes the remedy.
//
// This is an implementation detail of Signpost.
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
