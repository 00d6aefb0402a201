package routing

import (
	"cmp"
	"net/url"

	"github.com/signpost-index/signpost/internal/content/selection"
)

// Clients send the same few query strings, so a handler caches up to cachedQueries parsed queries. A cached query
// string keeps the whole request target in memory, so it is cached only if the target has at most maxCachedTarget
// bytes.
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

// parseQuery returns the query for a providers request. The query asks for more providers than fit in a JSON response,
// so that successive responses from the cache can list different providers. It asks for twice as many results as
// providers, because a JSON record combines the protocols of several results.
func parseQuery(raw string) *query {
	values, _ := url.ParseQuery(raw) // malformed parameters are ignored, as in URL.Query
	filter, err := selection.ParseFilter(values)
	localOnly, localErr := selection.ParseLocalOnly(values)
	q := selection.Query{Limit: 2 * maxLines, MaxProviders: maxLines, Distinct: true, Filter: filter, LocalOnly: localOnly}
	return &query{Query: q, key: q.Encode(), err: cmp.Or(err, localErr)}
}
