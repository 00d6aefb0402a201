// Package openapi serves the OpenAPI 3.1 description of Signpost's HTTP APIs: lookups, delegated routing, announces,
// and the APIs used by operators and between the components of a pool. One document covers all roles. The tags of an
// operation identify the listeners that serve it.
//
// This is an implementation detail of Signpost. See [github.com/signpost-index/signpost] for the library.
//
// The tests in e2e/openapi check the document against the code: it must contain every path that a handler registers,
// each operation must be served by the listeners in its tags, and its schemas must match the Go types. Run
// `make golden` to regenerate the schemas.
package openapi

import (
	_ "embed"
	"net/http"

	"github.com/signpost-index/signpost/api"
)

// Path is the URL path of the document.
const Path = "/openapi.json"

//go:embed openapi.json
var document []byte

// Serve serves the document and allows cross-origin requests. It is safe for concurrent use.
func Serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	w.Header().Set("Cache-Control", "public, max-age=300")
	api.JSONBytes(w, http.StatusOK, document)
}
