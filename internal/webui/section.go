package webui

import (
	"context"
	"html/template"
	"net/http"
)

type sectionKey struct{}

// WithSection returns a copy of r that carries an additional section for the page that it requests. This lets a
// middleware extend a page without adding to the exported configuration of the page's package.
func WithSection(r *http.Request, render func() template.HTML) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), sectionKey{}, render))
}

// Section renders the section that WithSection added to r. It returns "" if there is none.
func Section(r *http.Request) template.HTML {
	render, ok := r.Context().Value(sectionKey{}).(func() template.HTML)
	if !ok {
		return ""
	}
	return render()
}
