// Package answer contains the response code that the find API and the Delegated Routing API share. A [Server] collects
// the results of a lookup, selects and encodes them, and returns an [Answer] that is sent in one piece, so that HTTP
// caches can keep it. It streams NDJSON only if an indexer is slow. It tells the client when the results are
// incomplete.
//
// The answer for a multihash with many records can cost thousands of times as much as an ordinary answer. Three
// mechanisms keep such an answer from delaying other lookups:
//
//   - Requests share a lookup and its encoded answer (cache.go).
//   - Only a few large lookups run at a time (collect.go).
//   - Large bodies are written at a limited rate (send.go).
package answer

import (
	"errors"
	"net/http"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// These headers are re-exported and documented by package find.
const (
	HeaderPartial = "X-Signpost-Partial"
	HeaderDenied  = "X-Signpost-Denied"
	HeaderLeftOut = "X-Signpost-Left-Out"
	LeftUncounted = "uncounted"
)

// HeaderSource has the value "fallback" if all results of a key come from the fallback index. It never has the URL, which may be secret.
const HeaderSource = "X-Signpost-Source"

// ErrUnavailable is re-exported as find.ErrUnavailable.
var ErrUnavailable = errors.New("unavailable")

type (
	// isDenied matches *find.DeniedError, which this package cannot import.
	isDenied interface {
		error
		Answer(http.ResponseWriter)
		Trailer() string
	}
	// isPartial matches *find.PartialError, which this package cannot import.
	isPartial interface {
		error
		Header() string
	}
)

// MarkPartial sets the headers of a partial response. They describe the backends that did not respond, and disable caching.
func MarkPartial(header http.Header, missing string) {
	header.Set("Cache-Control", "no-store")
	header.Set(HeaderPartial, missing)
	header.Set("Access-Control-Expose-Headers", HeaderPartial+", Retry-After")
}

// PartialOutcome returns the outcome of a response that has results, but lacks those of the named backends. It is "fallback-partial" if
// only the fallback index is missing, which is normal for a distant one, and otherwise "partial".
func PartialOutcome(missing string) string {
	if missing == selection.FallbackBackend {
		return "fallback-partial"
	}
	return "partial"
}

// markSource sets HeaderSource, unless source is empty.
func markSource(header http.Header, source string) {
	if source != "" {
		header.Set(HeaderSource, selection.FallbackBackend)
		header.Add("Access-Control-Expose-Headers", HeaderSource)
	}
}

// Refuse writes the error response for a lookup that has no usable results, and returns the outcome:
//
//   - "denied" (410) if a denylist blocks the lookup;
//   - "undecided" (503) if backends were unavailable;
//   - "fallback-failed" (503) if only the fallback index was unavailable, which is not a failure of this index;
//   - "failed" (500) for any other error.
//
// A denial may be cached for as long as the given policy allows for a response with results. The other responses must
// not be cached.
func Refuse(w http.ResponseWriter, err error, cache *api.CachePolicy) (outcome string) {
	if denied, ok := errors.AsType[isDenied](err); ok {
		w.Header().Set("Cache-Control", cache.Hit())
		denied.Answer(w)
		return "denied"
	}
	header := w.Header()
	header.Set("Cache-Control", "no-store")
	if !errors.Is(err, ErrUnavailable) {
		api.Error(w, http.StatusInternalServerError, "")
		return "failed"
	}
	header.Set("Retry-After", "5")
	text := "undecided"
	if partial, ok := errors.AsType[isPartial](err); ok {
		names := partial.Header()
		header.Set(HeaderPartial, names)
		if names == selection.Overloaded {
			text += ": the index is overloaded"
		} else {
			text += ": no answer from " + names
		}
	}
	api.Error(w, http.StatusServiceUnavailable, text)
	if header.Get(HeaderPartial) == selection.FallbackBackend {
		return "fallback-failed"
	}
	return "undecided"
}
