package selection

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// The query parameters of a lookup. The parameters limit, provider and fallback are public. Frontends send the "x-" parameters to
// indexers, and servers that do not know these parameters ignore them.
const (
	paramLimit     = "limit"
	paramProvider  = "provider"
	paramFallback  = "fallback"
	paramProviders = "x-providers"
	paramExcept    = "x-except"
	paramContext   = "x-context"
	paramAddrs     = "x-addrs"
	paramProtocols = "x-protocols"
	paramDistinct  = "x-distinct"
	paramSeed      = "x-seed"
)

// MaxListed is the maximum length of Query.Except and Query.Contexts in a request.
const MaxListed = 64

// Encode returns q as the query string of a URL. It omits Unranked, AllOrNothing and Fresh.
func (q *Query) Encode() string {
	values := make(url.Values)
	if q.Max() < MaxLimit {
		values.Set(paramLimit, strconv.Itoa(q.Limit))
	}
	if q.Provider != "" {
		values.Set(paramProvider, q.Provider.String())
	}
	if q.MaxProviders > 0 {
		values.Set(paramProviders, strconv.Itoa(q.MaxProviders))
	}
	for _, id := range q.Except {
		values.Add(paramExcept, id.String())
	}
	for _, id := range q.Contexts {
		values.Add(paramContext, base64.RawURLEncoding.EncodeToString(id))
	}
	if len(q.Filter.Addrs) > 0 {
		values.Set(paramAddrs, strings.Join(q.Filter.Addrs, ","))
	}
	if len(q.Filter.Protocols) > 0 {
		values.Set(paramProtocols, strings.Join(q.Filter.Protocols, ","))
	}
	if q.Distinct {
		values.Set(paramDistinct, "1")
	}
	if q.Seed != 0 {
		values.Set(paramSeed, strconv.FormatUint(q.Seed, 10))
	}
	if q.LocalOnly {
		values.Set(paramFallback, "false")
	}
	return values.Encode()
}

// Parse reads the parameters that Encode writes, and ignores all others.
func Parse(values url.Values) (q Query, err error) {
	for name, list := range values {
		most := 1
		if name == paramExcept || name == paramContext {
			most = MaxListed
		}
		for n, value := range list {
			known, err := q.set(name, value)
			if err != nil {
				return Query{}, fmt.Errorf("invalid %s %.80q: %w", name, value, err)
			}
			if known && n >= most {
				return Query{}, fmt.Errorf("%s is given %d times: want at most %d", name, len(list), most)
			}
		}
	}
	return q, nil
}

// ParseLocalOnly reads only the parameter for Query.LocalOnly.
func ParseLocalOnly(values url.Values) (bool, error) {
	q, err := Parse(url.Values{paramFallback: values[paramFallback]})
	return q.LocalOnly, err
}

// set applies one parameter to q, and reports whether its name is known.
func (q *Query) set(name, value string) (known bool, err error) {
	switch name {
	case paramLimit:
		q.Limit, err = parseCount(value)
	case paramProviders:
		q.MaxProviders, err = parseCount(value)
	case paramProvider:
		q.Provider, err = userinput.PeerID(value)
	case paramExcept:
		id, err := userinput.PeerID(value)
		q.Except = append(q.Except, id)
		return true, err
	case paramContext:
		id, err := base64.RawURLEncoding.DecodeString(value)
		q.Contexts = append(q.Contexts, id)
		return true, err
	case paramAddrs:
		q.Filter.Addrs, err = filterNames([]string{value})
	case paramProtocols:
		q.Filter.Protocols, err = filterNames([]string{value})
	case paramDistinct:
		q.Distinct, err = strconv.ParseBool(value)
	case paramFallback:
		var allowed bool
		if allowed, err = strconv.ParseBool(value); err != nil {
			return true, errors.New("want true or false")
		}
		q.LocalOnly = !allowed
	case paramSeed:
		q.Seed, err = strconv.ParseUint(value, 10, 64)
	default:
		return false, nil
	}
	return true, err
}

// parseCount parses a positive number, and caps it at MaxLimit.
func parseCount(value string) (int, error) {
	n, err := strconv.ParseUint(value, 10, 64)
	if n == 0 || err != nil && !errors.Is(err, strconv.ErrRange) {
		return 0, errors.New("want a whole number of at least 1")
	}
	return int(min(n, MaxLimit)), nil
}
