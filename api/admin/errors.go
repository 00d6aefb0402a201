package admin

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

// HeaderError is the response header that names the kind of an error.
//
// This is an implementation detail of Signpost.
const HeaderError = httpheader.ErrorKind

// Sentinel errors. Their texts match those of storetheindex where it has an equivalent.
var (
	// ErrNotAssigner means that the indexer is not configured to accept assignments from an assigner.
	ErrNotAssigner = errors.New("not configured to work with assigner service")
	// ErrAlreadyAssigned means that the publisher is already assigned to the indexer.
	ErrAlreadyAssigned = errors.New("publisher already assigned to this indexer")
	// ErrNotAssigned means that the publisher is not assigned to the indexer.
	ErrNotAssigned = errors.New("peer was not assigned")
	// ErrNotAllowed means that the indexer's policy rejects the publisher or provider.
	ErrNotAllowed = errors.New("publisher not allowed by policy")
	// ErrFrozen means that the indexer is frozen and accepts no assignments.
	ErrFrozen = errors.New("indexer is frozen")
	// ErrFreezeDisabled means that the indexer is configured never to freeze.
	ErrFreezeDisabled = errors.New("freezing disabled")
	// ErrDiskFull means that the indexer cannot be unfrozen because its disk usage is above the limit.
	ErrDiskFull = errors.New("disk is above the limit")
	// ErrHeld means that the indexer has promised to stay frozen for maintenance, and the promised time has not passed.
	// See Node.Hold.
	ErrHeld = errors.New("the indexer is in a maintenance hold")
	// ErrSyncRunning means that a manual sync of the publisher is running.
	ErrSyncRunning = errors.New("sync in progress")
	// ErrBusy means that another operation on the store must finish first.
	ErrBusy = errors.New("the store is busy")
	// ErrNotFound means that the subject of the request is unknown.
	ErrNotFound = errors.New("not found")
	// ErrBadRequest means that the request is invalid.
	ErrBadRequest = errors.New("bad request")
	// ErrUnavailable means that the indexer, or another indexer that it needs for the request, could not be reached.
	// The request may or may not have taken effect.
	ErrUnavailable = errors.New("unavailable")
	// ErrNotSupported means that the indexer does not implement the request.
	ErrNotSupported = errors.New("not supported")
	// ErrRefused means that the request would be harmful. The message explains why, and what to do first.
	ErrRefused = errors.New("refused")
	// ErrUnauthorized means that the token is missing or wrong.
	ErrUnauthorized = errors.New("token missing or wrong: the server wants the token of its --admin-token-file")
	// ErrForbidden means that a viewer sent a request that requires an operator.
	ErrForbidden = errors.New("viewers have read-only access: this request requires an operator's token or certificate")
)

// errorKinds maps each sentinel to its wire representation. If an error matches several sentinels, the first one wins.
var errorKinds = []struct {
	err    error
	name   string // in HeaderError
	status int
}{
	{ErrNotAssigner, "not-assigner", http.StatusServiceUnavailable},
	{ErrAlreadyAssigned, "already-assigned", http.StatusBadRequest},
	{ErrNotAssigned, "not-assigned", http.StatusNotFound},
	{ErrNotAllowed, "not-allowed", http.StatusForbidden},
	{ErrFrozen, "frozen", http.StatusConflict},
	{ErrFreezeDisabled, "freeze-disabled", http.StatusBadRequest},
	{ErrDiskFull, "disk-full", http.StatusConflict},
	{ErrHeld, "held", http.StatusConflict},
	{ErrSyncRunning, "sync-running", http.StatusConflict},
	{ErrBusy, "busy", http.StatusConflict},
	{ErrNotFound, "not-found", http.StatusNotFound},
	{ErrBadRequest, "bad-request", http.StatusBadRequest},
	{ErrUnavailable, httpheader.KindUnavailable, http.StatusBadGateway},
	{ErrNotSupported, "not-supported", http.StatusNotImplemented},
	{ErrRefused, "refused", http.StatusConflict},
	{ErrUnauthorized, httpheader.KindUnauthorized, http.StatusUnauthorized},
	{ErrForbidden, "forbidden", http.StatusForbidden},
}

// WriteError writes the response for err. If err matches a sentinel, the response has the text of err and the
// sentinel's status and kind. An exceeded deadline gets 504. Any other error gets 500 without details, which belong in
// the server's log. WriteError returns false only in that last case.
//
// This is an implementation detail of Signpost.
func WriteError(w http.ResponseWriter, err error) (known bool) {
	for _, k := range errorKinds {
		if errors.Is(err, k.err) {
			w.Header().Set(HeaderError, k.name)
			if commands := advice.CommandsOf(err); commands != "" {
				w.Header().Set(advice.Header, string(commands))
			}
			api.Error(w, k.status, oneLine(err.Error()))
			return true
		}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		w.Header().Set(HeaderError, httpheader.KindUnavailable)
		api.Error(w, http.StatusGatewayTimeout, "timed out")
		return true
	}
	api.Error(w, http.StatusInternalServerError, "")
	return false
}

// remoteError is an error response together with the sentinel that it corresponds to.
type remoteError struct {
	kind   error // may be nil
	status *api.StatusError
}

func (e *remoteError) Error() string { return e.status.Error() }

func (e *remoteError) Unwrap() []error {
	if e.kind == nil {
		return []error{e.status}
	}
	return []error{e.kind, e.status}
}

// ReadError returns the error for an unsuccessful response. It wraps an *api.StatusError and the sentinel that the
// response corresponds to, if any.
//
// This is an implementation detail of Signpost.
func ReadError(resp *http.Response) error {
	status := api.ReadStatusError(resp)
	commands := advice.Commands(resp.Header.Get(advice.Header))
	return commands.InError(&remoteError{kind: kindOf(status), status: status})
}

// kindOf returns the sentinel for an error response, or nil if there is none. storetheindex names no kind, and uses one status
// for several errors, so its responses can be told apart only by their text.
func kindOf(status *api.StatusError) error {
	for _, k := range errorKinds {
		if k.name == status.Kind || status.Kind == "" && k.status == status.Status && strings.Contains(status.Body, k.err.Error()) {
			return k.err
		}
	}
	return statusKinds[status.Status]
}

// statusKinds maps a status to a sentinel if the text is not recognized. storetheindex uses 409 only for a running
// sync.
var statusKinds = map[int]error{
	http.StatusBadRequest: ErrBadRequest, http.StatusUnauthorized: ErrUnauthorized, http.StatusForbidden: ErrNotAllowed,
	http.StatusNotFound: ErrNotFound, http.StatusConflict: ErrSyncRunning, http.StatusNotImplemented: ErrNotSupported,
	http.StatusBadGateway: ErrUnavailable, http.StatusServiceUnavailable: ErrUnavailable, http.StatusGatewayTimeout: ErrUnavailable,
}

// oneLine collapses all white space in s, including line breaks, to single spaces.
func oneLine(s string) string {
	return strings.Join(strings.Fields(s), " ")
}

// badRequest returns err as an ErrBadRequest.
func badRequest(err error) error { return kindError{ErrBadRequest, err.Error()} }

// kindError is an error that has its own message, but that errors.Is matches with a sentinel error.
type kindError struct {
	kind error
	text string
}

func (e kindError) Error() string { return e.text }
func (e kindError) Unwrap() error { return e.kind }
