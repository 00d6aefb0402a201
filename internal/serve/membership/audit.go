package membership

import (
	"net/http"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/network/mount"
)

// callerHeader has the peer ID of the member on whose behalf another member forwards an admin request.
const callerHeader = "X-Signpost-Caller"

// AdminAccess returns the access control for the daemons that serve Admin and Operator. The pool port adds its token to the requests of
// members, and the token never leaves the process. From now on, the Member also records its own admin actions in audit, which may be nil.
func (m *Member) AdminAccess(audit *admin.Audit) admin.Access {
	m.audit.Store(audit)
	return admin.Access{Token: m.adminToken, Audit: audit}
}

// withAdminToken authorizes the requests of members for an admin API, and names their callers for its audit log.
func (m *Member) withAdminToken(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sender, _ := identityOf(r.TLS) // membersOnly has accepted it
		name := sender.String()
		// The header is only the sender's claim, so the name includes both.
		if first, err := userinput.PeerID(r.Header.Get(callerHeader)); err == nil && first != sender {
			name = first.String() + " via " + name
		}
		r = r.Clone(mount.WithCaller(r.Context(), name))
		r.Header.Set("Authorization", "Bearer "+m.adminToken)
		r.Header.Set(callerHeader, sender.String())
		h.ServeHTTP(w, r)
	})
}

// audited records the requests for h in the audit log.
func (m *Member) audited(h http.HandlerFunc) http.Handler {
	return m.withAdminToken(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		admin.Protect(h, admin.Access{Token: m.adminToken, Audit: m.audit.Load()}).ServeHTTP(w, r)
	}))
}
