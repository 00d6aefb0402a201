package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"net/http"
	"slices"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/cluster/readkey"
	"github.com/signpost-index/signpost/internal/network/httpheader"
	"github.com/signpost-index/signpost/internal/network/localuser"
)

const poolOnlyRefusal = "this path is only for the pool's own daemons and operators: " +
	"give the frontend or the command --admin-token-file with a token of the pool, or call 127.0.0.1 as the daemon's user"

// PoolOnly wraps a read-only handler that reveals the members of a pool, on a port that is not an admin port. It responds with 401 unless
// one of these conditions holds:
//
//   - The request has a token of a in any role, one that moreTokens returns, or the read key of either. moreTokens may be nil.
//   - The request comes over loopback from this process's user or from root, and neither from a web page nor through a proxy. A reverse
//     proxy on this machine normally runs as another user, adds a forwarding header, or passes a public Host header on.
//
// It ignores a.Insecure, which applies only to the admin port.
//
// This is an implementation detail of Signpost.
func PoolOnly(h http.Handler, a Access, moreTokens func() []string) http.Handler {
	owners, local := localuser.Owners(), api.GuardLocal(h)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tokens := []string{a.Token}
		if moreTokens != nil {
			tokens = append(tokens, moreTokens()...)
		}
		switch {
		case hasReadKey(r, a.Callers.current(), tokens):
			h.ServeHTTP(w, r)
		case !httpheader.IsProxied(r.Header) && owners.Check(r) == nil:
			local.ServeHTTP(w, r)
		default:
			w.Header().Set("Cache-Control", "no-store")
			w.Header().Set("WWW-Authenticate", `Bearer realm="signpost pool"`)
			api.Error(w, http.StatusUnauthorized, poolOnlyRefusal)
		}
	})
}

// hasReadKey reports whether r has the token of a known caller, one of the other tokens, or the read key of either.
func hasReadKey(r *http.Request, known callers, tokens []string) bool {
	given := r.Header.Get(readkey.Header)
	if token, found := bearerToken(r); found {
		given = readkey.Of(sha256.Sum256([]byte(token)))
	}
	if given == "" {
		return false
	}
	for _, token := range tokens {
		if token != "" {
			known = append(slices.Clip(known), Caller{token: sha256.Sum256([]byte(token))})
		}
	}
	return slices.ContainsFunc(known, func(c Caller) bool {
		return c.token != [32]byte{} && subtle.ConstantTimeCompare([]byte(given), []byte(readkey.Of(c.token))) == 1
	})
}
