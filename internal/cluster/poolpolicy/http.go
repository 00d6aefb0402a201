package poolpolicy

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

// Path serves the entries of the policy to frontends, on the find port of an indexer and on the announce port of an assigner. They do not
// say who requested a rule, or why.
const Path = "/signpost/v1/poolpolicy"

// Handler serves Path with the policy that current returns.
func Handler(current func() *Policy) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !api.Method(w, r, http.MethodGet) {
			return
		}
		p := current()
		p.encode.Do(func() {
			p.encoded, _ = json.Marshal(poolstate.Copy{Digest: p.digest, Entries: p.entries}) // cannot fail for these types
		})
		w.Header().Set("Cache-Control", "no-store")
		api.JSONBytes(w, http.StatusOK, p.encoded)
	})
}

// Fetch requests Path from a daemon.
func Fetch(ctx context.Context, server *fetch.Server) (poolstate.Copy, error) {
	var answer poolstate.Copy
	if _, err := server.Do(ctx, fetch.Ask{Path: Path, Limit: poolstate.MaxBytes}, &answer); err != nil {
		return poolstate.Copy{}, err
	}
	return answer, answer.Entries.Validate()
}
