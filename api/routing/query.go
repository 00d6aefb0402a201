package routing

import (
	"net/url"

	"github.com/signpost-index/signpost/internal/selection"
)

// Clients send the same few query strings, so a handler caches up to cachedQueries parsed ones. A query string shares the
// memory of its request target, which may therefore have at most maxCachedTarget bytes.
const (
	cachedQueries   = 256
	maxCachedTarget = 1 << 10
)

// query is the parsed query string of a request. It is immutable.
type query struct {
	selection.Query
	key string // Query.Encode()
	err error  // set if the query string is invalid
}

// parseQuery returns the query for a providers request. It asks for more providers than a JSON response holds, so that
// a cached answer can rotate among them, and for two results of each, because a JSON record combines the protocols of
// several.
func parseQuery(raw string) *query {
	values, _ := url.ParseQuery(raw) // malformed parameters are ignored, as in URL.Query
	filter, err := selection.ParseFilter(values)
	q := selection.Query{Limit: 2 * maxLines, MaxProviders: maxLines, Distinct: true, Filter: filter}
	return &query{Query: q, key: q.Encode(), err: err}
}
