// Package clients has the HTTP clients that package api makes for packages of this module, but not for
// programs. Package api sets the variables.
package clients

import (
	"crypto/x509"
	"net/http"
)

var (
	// Member is api.NewHTTPClient for requests from one daemon of a pool to another. Its connections fail after a few seconds
	// without a TCP acknowledgement, which would be too strict for a command that runs on an operator's laptop.
	Member func() *http.Client
	// Outside is api.NewHTTPClient for servers beyond the pool: it uses the proxies that HTTP_PROXY,
	// HTTPS_PROXY and NO_PROXY name. Call it after api.UseTLS.
	Outside func() *http.Client
	// Roots returns the authorities that api.UseTLS named, nil for those of the system alone. They are for
	// libraries that make connections of their own.
	Roots = func() *x509.CertPool { return nil }
)
