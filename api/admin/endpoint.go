package admin

import (
	"context"
	"maps"
	"net/http"
	"path"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// methods maps the HTTP methods of a path to their implementations. The result of an implementation determines the
// response:
//
//   - nil is sent as 200 without a body;
//   - an int is sent as the status, without a body;
//   - any other value is sent as JSON.
type methods map[string]func(*http.Request) (any, error)

// reply is a JSON response with a status other than 200.
type reply struct {
	status int
	body   any
}

func (h *handler) serve(by methods) http.HandlerFunc {
	allowed := slices.Sorted(maps.Keys(by))
	return func(w http.ResponseWriter, r *http.Request) {
		if !api.Method(w, r, allowed...) {
			return
		}
		call, ok := by[r.Method]
		if !ok {
			call = by[http.MethodGet] // for HEAD
		}
		answer, err := call(r)
		if err != nil {
			if !WriteError(w, err) && r.Context().Err() == nil { // log internal errors, but not canceled requests
				h.log.Error("admin request failed", "method", r.Method, "path", r.URL.Path, "err", err)
			}
			return
		}
		switch v := answer.(type) {
		case nil:
		case int:
			w.WriteHeader(v)
		case reply:
			api.JSON(w, v.status, v.body)
		default:
			api.JSON(w, http.StatusOK, v)
		}
	}
}

// valueEndpoint returns an endpoint that responds with the result of f.
func valueEndpoint[T any](f func(context.Context) (T, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) { return f(r.Context()) }
}

// listEndpoint returns an endpoint that responds with the list that f returns, or with 204 if the list is empty.
func listEndpoint[T any](f func(context.Context) ([]T, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		list, err := f(r.Context())
		if len(list) == 0 {
			return reply{status: http.StatusNoContent}, err // sets a JSON content type, as storetheindex does
		}
		return list, err
	}
}

// actionEndpoint returns an endpoint that runs f, and responds with its error or with an empty 200.
func actionEndpoint(f func(*http.Request) error) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) { return nil, f(r) }
}

// contextEndpoint is like actionEndpoint, for an action that needs only the request's context.
func contextEndpoint(f func(context.Context) error) func(*http.Request) (any, error) {
	return actionEndpoint(func(r *http.Request) error { return f(r.Context()) })
}

// peerEndpoint reads a peer ID from the last element of the path, and passes it to f.
func peerEndpoint(f func(*http.Request, peer.ID) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		id, err := userinput.PeerID(path.Base(r.URL.Path))
		if err != nil {
			return nil, kindError{ErrBadRequest, userinput.Refusal("Cannot decode peer id", err)}
		}
		return f(r, id)
	}
}

// peerActionEndpoint is like peerEndpoint, for an action without a response body.
func peerActionEndpoint(f func(context.Context, peer.ID) error) func(*http.Request) (any, error) {
	return peerEndpoint(func(r *http.Request, id peer.ID) (any, error) { return nil, f(r.Context(), id) })
}

// emptyIfNil replaces a nil list with an empty one, so that the list is not encoded as JSON null.
func emptyIfNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// putEndpoint returns an endpoint that decodes the request body with the read function, and passes the decoded value to
// the set function.
func putEndpoint[T any](read func(*http.Request, any) error, set func(context.Context, T) error) func(*http.Request) (any, error) {
	return actionEndpoint(func(r *http.Request) error {
		var v T
		if err := read(r, &v); err != nil {
			return err
		}
		return set(r.Context(), v)
	})
}
