package fetch

import (
	"errors"
	"net/http"
)

// refusalHeader is the response header that carries a Refusal.
const refusalHeader = "X-Signpost-Refusal"

// Refusal is a cause of an error response on which other members act, and that the status code does not identify.
type Refusal string

const (
	// ShuttingDown is the response of /health after SIGTERM.
	ShuttingDown Refusal = "shutting-down"
	// Displaced is the response of a pool port to a machine that was replaced, but not removed by an operator.
	Displaced Refusal = "displaced"
)

// Set adds the cause to a response whose header has not been written yet.
func (r Refusal) Set(w http.ResponseWriter) { w.Header().Set(refusalHeader, string(r)) }

// refusalError is the error for a response that has a Refusal.
type refusalError struct {
	error
	cause Refusal
}

func (e refusalError) Unwrap() error { return e.error }

// withRefusal attaches the Refusal of a response, if it has one, to the error for that response.
func withRefusal(err error, resp *http.Response) error {
	if cause := resp.Header.Get(refusalHeader); cause != "" {
		return refusalError{err, Refusal(cause)}
	}
	return err
}

// RefusalOf returns the cause of an error response, or "" if it has none.
func RefusalOf(err error) Refusal {
	refused, _ := errors.AsType[refusalError](err)
	return refused.cause
}
