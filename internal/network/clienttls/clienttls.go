// Package clienttls holds the certificates for outgoing connections. They apply to the whole process, as api.UseTLS promises.
package clienttls

import (
	"crypto/tls"
	"crypto/x509"
	"sync/atomic"

	"github.com/signpost-index/signpost/internal/base/reload"
)

// Certificates are the certificates of a TLS client.
type Certificates struct {
	Own   *reload.Value[*tls.Certificate] // nil if the client presents none
	Roots *reload.Value[*x509.CertPool]   // nil if only the system's certificate authorities are trusted
}

var current atomic.Pointer[Certificates]

// Use sets the certificates for all later connections.
func Use(c Certificates) { current.Store(&c) }

// Roots returns the certificate authorities to trust, or nil if only the system's are trusted. It is meant for libraries that open
// their own connections.
func Roots() *x509.CertPool {
	if c := current.Load(); c != nil && c.Roots != nil {
		return c.Roots.Get()
	}
	return nil
}

// Config returns the configuration for a new connection.
func Config() *tls.Config {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: Roots()}
	if c := current.Load(); c != nil && c.Own != nil {
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.Own.Get(), nil }
	}
	return cfg
}
