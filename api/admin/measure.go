package admin

import (
	"net/http"

	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

func measureEndpoint(m RangeKeeper) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		var request roleops.Measure
		if err := readBody(r, &request); err != nil {
			return nil, err
		}
		return m.Measure(r.Context(), request)
	}
}
