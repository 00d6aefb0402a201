package admin

import (
	"context"
	"net/http"

	"github.com/signpost-index/signpost/internal/cluster/measure"
)

// measurer is a RoleKeeper that can count the entries in parts of chains.
type measurer interface {
	Measure(ctx context.Context, request measure.Request) (measure.Response, error)
}

func measureEndpoint(m measurer) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		var request measure.Request
		if err := readBody(r, &request); err != nil {
			return nil, err
		}
		return m.Measure(r.Context(), request)
	}
}
