// Package protocol makes the members of a pool refuse each other unless they have the same protocol number.
//
// A member that lacks a field of a report would appear to state its zero value, and the assigner could delete content on that evidence.
// Both sides therefore check [Header]:
//
//  1. A server refuses a request for one of the members' routes if it has another number; see [Handler] and [Require].
//  2. A member turns a response with another number into an error, as if the server were down; see [Check]. Lookups that depend on that
//     server are then partial, or fail with 503.
//
// Releases that predate the number send none, and so do storetheindex, indexstar and scripts. Only the former are a mismatch. They are
// the only ones that use Signpost's own routes or headers.
package protocol

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// Number identifies the messages between members. Increase it with any change that a member of the previous release would
// misunderstand, and add the upgrade step to the changelog.
const Number = "3"

const (
	// Header carries the sender's Number in a request, and the server's in the response to such a request.
	Header = "X-Signpost-Protocol"
	// ProcessHeader is in every response of a pool member's find port; see package process.
	ProcessHeader = "X-Signpost-Process"
	// UserAgent is the User-Agent of Signpost's API clients.
	UserAgent = "signpost"
)

const (
	routePrefix    = "/signpost/v1/"
	membershipPath = "/signpost/members"
)

// sharedRoutes lists the path prefixes that members and scripts use. The last one includes poolmap, poolpolicy and poolstate.
var sharedRoutes = []string{membershipPath, routePrefix + "roles", routePrefix + "coverage", routePrefix + "pool"}

// ErrMismatch means that two members have different protocol numbers.
var ErrMismatch = errors.New("the releases cannot run in one pool")

// mismatch returns the error for the numbers of a client and a server. An empty number is that of a release that sends none.
func mismatch(client, server string) error {
	return fmt.Errorf("%w (the caller has %s, the server has %s): stop all machines, upgrade all, and start all",
		ErrMismatch, describe(client), describe(server))
}

func describe(number string) string {
	if number == "" {
		return "no protocol number"
	}
	return fmt.Sprintf("protocol %.8q", number)
}

// Handler responds with 503 to members that have another number, and passes all other requests to next. Lookups, announces and
// storetheindex's admin API are never refused.
func Handler(next http.Handler) http.Handler {
	own, required := []string{Number}, Require(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.Header[Header]) > 0 {
			w.Header()[Header] = own
		}
		if isFromMember(r) {
			required.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// Require wraps the handler of a route that only members use. It responds with 503 to every request that lacks Number.
func Require(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if theirs := r.Header.Get(Header); theirs != Number {
			http.Error(w, mismatch(theirs, Number).Error(), http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isFromMember reports whether a member has sent a request for one of the sharedRoutes.
func isFromMember(r *http.Request) bool {
	if !strings.HasPrefix(r.URL.Path, "/signpost/") {
		return false
	}
	// On a pool port, a route follows the path of a service.
	matches := func(route string) bool { return strings.Contains(r.URL.Path, route) }
	isMember := len(r.Header[Header]) > 0 || r.UserAgent() == UserAgent // a proxy may replace the User-Agent
	return isMember && slices.ContainsFunc(sharedRoutes, matches)
}

// Check returns an error that matches ErrMismatch if resp is from a Signpost server with another number. The request for the given path
// must have had Header.
func Check(path string, resp *http.Response) error {
	theirs := resp.Header.Get(Header)
	if theirs == Number || theirs == "" && !isFromSignpost(path, resp) {
		return nil
	}
	return mismatch(Number, theirs)
}

// isFromSignpost reports whether a response without a number is from Signpost. An error on one of Signpost's routes proves nothing, because
// it can be from storetheindex or a proxy. The path can start with that of a base URL.
func isFromSignpost(path string, resp *http.Response) bool {
	path = "/" + strings.TrimPrefix(path, "/") // URL.JoinPath omits the slash if the base URL has no path
	isOwnRoute := strings.Contains(path, routePrefix) || strings.HasPrefix(path, membershipPath)
	isServed := resp.StatusCode < http.StatusMultipleChoices || resp.StatusCode == http.StatusNotModified
	return isOwnRoute && isServed || resp.Header.Get(ProcessHeader) != ""
}
