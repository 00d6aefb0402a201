package fanout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
)

// noBackends is a pseudo backend name that is listed in PartialError.Missing when there are no backends to query.
const noBackends = "(no backends)"

// errLate is the error of a backend that did not answer in time.
var errLate = fmt.Errorf("%w: no answer in time", find.ErrUnavailable)

// errOpen is the error for a request that was skipped because the backend's circuit breaker is open.
var errOpen = errors.New("the indexer's circuit breaker is open after recent failures; the frontend retries once a second")

// errAbsent is the immediate result of every request to a link that has no server.
var errAbsent = fmt.Errorf("%w: there is no server to ask", find.ErrUnavailable)

// isBackendFailure reports whether err indicates a failure of the backend. A denied or rejected query is not a failure,
// because otherwise one client with bad queries could trip the circuit breaker for all clients. A partial answer from a
// backend that is itself a fan-out is not a failure either.
func isBackendFailure(err error) bool {
	if err == nil {
		return false
	}
	var partial *find.PartialError
	var status *api.StatusError
	switch {
	case deniedBy(err) != nil, errors.As(err, &partial):
		return false
	case errors.As(err, &status):
		return errors.Is(err, find.ErrUnavailable)
	}
	return true
}

// partialError returns the final error of an answer, given the backends that did not respond. It returns nil if all
// backends responded. Otherwise it returns a *find.PartialError, or the cause of the cancellation if ctx was cancelled.
func partialError(ctx context.Context, missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return context.Cause(ctx)
	}
	slices.Sort(missing)
	return &find.PartialError{Missing: slices.Compact(missing)}
}

// recoverPanic converts a backend's panic to an error in *err. It must be called directly by defer.
func recoverPanic(err *error) {
	if v := recover(); v != nil {
		*err = fmt.Errorf("%w: panic: %v", find.ErrUnavailable, v)
	}
}
