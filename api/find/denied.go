package find

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/features/answer"
)

// HeaderDenied is set on a 410 response, and holds the kind of the denylist entry that blocked the lookup. If the
// denial occurs after a stream has started, it is sent as a trailer that holds the kind followed by the reason.
const HeaderDenied = answer.HeaderDenied

// cacheDenied is the Cache-Control value of a denial. The lifetime is short because a denylist can change at any time.
const cacheDenied = "public, max-age=60"

// DenyKind identifies what a denylist entry blocks.
type DenyKind string

// The kinds of denylist entries.
const (
	DenyMultihash  DenyKind = "multihash"
	DenyDoubleHash DenyKind = "double-hash"
	DenyProvider   DenyKind = "provider"
	DenyContext    DenyKind = "context"
)

// DeniedError reports that a denylist blocks a lookup. It is a definitive result, not a failure of the server.
type DeniedError struct {
	Kind DenyKind
	// Reason is an optional one-line explanation for humans.
	Reason string
}

// Error returns a message that includes the reason, if there is one.
func (e *DeniedError) Error() string {
	if e.Reason == "" {
		return "denied"
	}
	return "denied: " + e.Reason
}

// Whole reports whether the requested multihash or provider is itself denied. Such a denial blocks the results of all
// nodes. If Whole returns false, only this node's results are denied, because of their providers or contexts. Other
// nodes may then have results that are allowed.
func (e *DeniedError) Whole() bool { return e.Kind != DenyProvider && e.Kind != DenyContext }

// Answer writes the 410 response for e. It may be cached for a minute, unless the caller has set Cache-Control.
//
// This is an implementation detail of Signpost.
func (e *DeniedError) Answer(w http.ResponseWriter) {
	header := w.Header()
	if e.Kind != "" {
		header.Set(HeaderDenied, string(e.Kind))
	}
	header.Set("Access-Control-Expose-Headers", HeaderDenied)
	header.Set("Cache-Control", cmp.Or(header.Get("Cache-Control"), cacheDenied))
	api.Error(w, http.StatusGone, cmp.Or(e.Reason, "denied"))
}

// Trailer returns the value of the HeaderDenied trailer: the kind and the reason, in printable ASCII.
//
// This is an implementation detail of Signpost.
func (e *DeniedError) Trailer() string {
	return strings.TrimSpace(printable(string(cmp.Or(e.Kind, DenyMultihash)) + " " + e.Reason))
}

// deniedBy returns the denial that resp reports in its status or trailer, or nil if there is none. A 410 without
// HeaderDenied comes from another implementation, and is treated as a denial of the requested key itself.
func deniedBy(resp *http.Response, body string) *DeniedError {
	if trailer := resp.Trailer.Get(HeaderDenied); trailer != "" {
		kind, reason, _ := strings.Cut(trailer, " ")
		return &DeniedError{Kind: DenyKind(kind), Reason: api.PlainText(reason, 0)}
	}
	if resp.StatusCode != http.StatusGone {
		return nil
	}
	kind := cmp.Or(DenyKind(resp.Header.Get(HeaderDenied)), DenyMultihash)
	if body == "denied" {
		body = ""
	}
	return &DeniedError{Kind: kind, Reason: body}
}
