// Package redirect keeps a redirect from changing the meaning of a request. After status 301, 302 or 303, an [http.Client] sends a GET
// without the body, whose success says nothing about the original request.
package redirect

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
)

// maxRedirects is the default limit of package net/http.
const maxRedirects = 10

// ErrElsewhere means that a request was redirected to another resource, such as a home page or a login page.
var ErrElsewhere = errors.New("the server redirects the request to this other page; give the final URL of the service")

// Do is like hc.Do, but keeps the method and the body if a redirect leads to the same path at another base URL, as one from HTTP to HTTPS
// does. For any other redirect that would change the method, the error matches ErrElsewhere.
func Do(hc *http.Client, req *http.Request) (*http.Response, error) {
	if req.Method == http.MethodGet || req.Method == http.MethodHead {
		return hc.Do(req)
	}
	client := *hc
	client.CheckRedirect = func(next *http.Request, via []*http.Request) error {
		if hc.CheckRedirect != nil {
			if err := hc.CheckRedirect(next, via); err != nil {
				return err
			}
		}
		if len(via) >= maxRedirects {
			return fmt.Errorf("stopped after %d redirects", maxRedirects)
		}
		return restore(next, req)
	}
	return client.Do(req)
}

// restore gives a redirected request the method and the body of the first one.
func restore(next, first *http.Request) (err error) {
	isSameResource := strings.HasSuffix(next.URL.Path, first.URL.Path) && next.URL.RawQuery == first.URL.RawQuery
	isRepeatable := first.Body == nil || first.GetBody != nil
	if next.Method != first.Method && (!isSameResource || !isRepeatable) {
		return ErrElsewhere
	}
	next.Method = first.Method
	if next.Body == nil && first.GetBody != nil {
		next.Header["Content-Type"] = first.Header["Content-Type"]
		next.ContentLength, next.GetBody = first.ContentLength, first.GetBody
		next.Body, err = first.GetBody()
	}
	return err
}
