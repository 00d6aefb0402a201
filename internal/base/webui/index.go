package webui

import (
	"context"
	"html/template"
	"net/http"
)

// Index supplies the parts of the search page that only a complete index knows. A middleware attaches it to a request, which extends the
// page without adding to the exported configuration of the page's package.
type Index interface {
	// Overview renders the description of the index on the home page.
	Overview(r *http.Request) template.HTML
	// Multihashes returns the size of the index without replicas, if that is known.
	Multihashes() (n int64, known bool)
	// Incomplete returns sentences that say why the index lacks content, or "".
	Incomplete() string
}

type indexKey struct{}

// WithIndex returns a copy of r that carries ix.
func WithIndex(r *http.Request, ix Index) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), indexKey{}, ix))
}

// IndexOf returns the Index that WithIndex has added to r, or nil.
func IndexOf(r *http.Request) Index {
	ix, _ := r.Context().Value(indexKey{}).(Index)
	return ix
}
