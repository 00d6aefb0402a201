package pool

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	neturl "net/url"
	"syscall"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

// callError wraps the client's error from a failed call to an indexer. Its text gives the cause, and also the remedy if
// one is known for certain. The caller adds the names of the indexer and the operation.
type callError struct {
	text string
	err  error
}

func (e *callError) Error() string { return e.text }
func (e *callError) Unwrap() error { return e.err }

// WithCause wraps err in an error whose text is Cause(err). It returns nil if err is nil.
func WithCause(err error) error {
	if err == nil {
		return nil
	}
	return &callError{Cause(err), err}
}

// Cause returns a short description of why a call to an indexer failed. If err already wraps a result of WithCause,
// Cause returns err's full text.
func Cause(err error) string {
	var known *callError
	var status *api.StatusError
	var timeout net.Error
	var errno syscall.Errno
	var request *neturl.Error
	switch {
	case errors.As(err, &known):
		return err.Error()
	case errors.Is(err, admin.ErrNotAssigner):
		return "it was started without --assigned-only: restart it with --assigned-only"
	case errors.Is(err, admin.ErrUnauthorized), errors.Is(err, admin.ErrForbidden):
		denial := denialOf(err)
		return denial.Cause + ": " + denial.Remedy
	case errors.As(err, &status):
		from := fmt.Sprintf("%d %s from %s", status.Status, http.StatusText(status.Status), status.URL)
		if status.Body == "" {
			return from
		}
		return status.Body + " (" + from + ")"
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return "request timed out"
	case errors.As(err, &errno):
		return errno.Error()
	case errors.As(err, &request):
		return request.Err.Error()
	}
	return err.Error()
}

// Denial explains why an indexer denies the assigner access.
type Denial struct{ Cause, Remedy string }

// denialOf explains a 401 or 403 response from an indexer.
func denialOf(err error) Denial {
	status, _ := errors.AsType[*api.StatusError](err)
	switch {
	case errors.Is(err, admin.ErrForbidden):
		return Denial{"the assigner's token has only viewer rights",
			"set token-file in the indexer's pool line to a file with an operator's token"}
	case status == nil, status.Kind == httpheader.KindUnauthorized:
		return Denial{"it rejects the assigner's token",
			"set token-file in its pool line to a copy of the token from the indexer's --admin-token-file"}
	case status.Kind == httpheader.KindOtherUser:
		return Denial{"it accepts only its own user",
			"start it with --admin-token-file and add token-file to its pool line, or run both daemons as the same user"}
	case status.Kind == httpheader.KindNotLocalhost:
		return Denial{"it accepts only requests for localhost", "start it with --admin-token-file and add token-file to its pool line. " +
			"If the indexer is on this machine, you can use 127.0.0.1 in that line instead"}
	}
	return Denial{
		fmt.Sprintf("a proxy or firewall in front of the indexer responds with %d %s", status.Status, http.StatusText(status.Status)),
		"allow the assigner to access " + status.URL,
	}
}
