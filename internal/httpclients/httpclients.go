// Package httpclients exposes HTTP clients from package api to the rest of this module, without adding them to the
// public API. Package api sets the variables.
package httpclients

import (
	"crypto/x509"
	"net/http"

	"github.com/signpost-index/signpost/internal/host"
)

var (
	// Member is like api.NewHTTPClient, for requests between the daemons of a pool. Its connections fail after a few
	// seconds without a TCP acknowledgement, which would be too strict for a command that runs on an operator's laptop.
	Member func(host.Host) *http.Client
	// Outside is like api.NewHTTPClient, for servers outside the pool. It honors HTTP_PROXY, HTTPS_PROXY and NO_PROXY.
	// Call it after api.UseTLS.
	Outside func() *http.Client
	// Roots returns the certificate authorities set by api.UseTLS, or nil if only the system's are trusted. It is meant
	// for libraries that open their own connections.
	Roots = func() *x509.CertPool { return nil }
)
