package fetch

import (
	"errors"
	"net/http"
	"strings"

	"github.com/signpost-index/signpost/api"
)

// Refusal is a cause of an error response on which other members act, and that the status code does not identify. Its value is a part of
// the response's body. All releases send and recognize these texts, so they must not change.
type Refusal string

const (
	// ShuttingDown is the response of /health after SIGTERM.
	ShuttingDown Refusal = "shutting down"
	// Displaced is the response of a pool port to a machine that was replaced, but not removed by an operator.
	Displaced Refusal = "another machine has taken its address, and its join token has been replaced"
)

// RefusalOf returns the cause of an error response, or "" if err has none of them.
func RefusalOf(err error) Refusal {
	response, ok := errors.AsType[*api.StatusError](err)
	switch {
	case !ok:
		return ""
	case response.Status == http.StatusServiceUnavailable && strings.Contains(response.Body, string(ShuttingDown)):
		return ShuttingDown
	case response.Status == http.StatusGone && strings.Contains(response.Body, string(Displaced)):
		return Displaced
	}
	return ""
}
