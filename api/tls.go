package api

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"github.com/signpost-index/signpost/internal/base/reload"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/network/certexpiry"
	"github.com/signpost-index/signpost/internal/network/clienttls"
	"github.com/signpost-index/signpost/internal/network/fastpath"
)

// maxPEM is the maximum size of a certificate or key file. It is far larger than a bundle of all public certificate
// authorities.
const maxPEM = 16 << 20

// TLSConfig names a daemon's TLS files. Each file is reloaded when it changes.
type TLSConfig struct {
	// Cert and Key are PEM files with the certificate chain and its private key. The certificate is presented to
	// clients, and to servers that request a client certificate. If both are empty, none is presented.
	Cert, Key string
	// Roots is a PEM file of certificate authorities to trust for outgoing connections, in addition to the system's.
	Roots string
	// Clients is a PEM file of the certificate authorities that sign client certificates. If it is empty, listeners
	// accept no client certificates.
	Clients string
	// Logger may be nil.
	Logger *slog.Logger
}

// TLS holds the certificates loaded from the files of a TLSConfig. A nil *TLS is valid and means that no files are
// configured.
type TLS struct {
	cert    *reload.Value[*tls.Certificate] // nil if no certificate is configured
	roots   *reload.Value[*x509.CertPool]
	clients *reload.Value[*x509.CertPool]
	expiry  *certexpiry.Set
}

// OpenTLS loads the files named in cfg. It returns nil if cfg names none. If other users can read the key file, OpenTLS
// removes that permission and logs a warning.
func OpenTLS(cfg TLSConfig) (*TLS, error) {
	t := &TLS{}
	t.expiry = certexpiry.NewSet(t.reload)
	var err error
	switch {
	case cfg == TLSConfig{Logger: cfg.Logger}:
		return nil, nil
	case (cfg.Cert == "") != (cfg.Key == ""):
		return nil, errors.New("a TLS certificate and its key must be given together")
	case cfg.Clients != "" && cfg.Cert == "":
		return nil, errors.New("client certificates require TLS: also give this server's certificate and key")
	}
	if cfg.Cert != "" {
		t.cert, err = reload.New("TLS certificate", cfg.Logger, func() (*tls.Certificate, error) {
			cert, err := userinput.ReadFile(cfg.Cert, maxPEM)
			if err != nil {
				return nil, err
			}
			key, err := userinput.ReadFile(cfg.Key, maxPEM)
			if err != nil {
				return nil, err
			}
			c, err := tls.X509KeyPair(cert, key)
			if err == nil {
				secretfile.Protect(cfg.Key)
				t.expiry.Loaded(certexpiry.Own, cfg.Cert, cert)
			}
			return &c, err
		}, cfg.Cert, cfg.Key)
	}
	if err == nil && cfg.Roots != "" {
		t.roots, err = t.reloadPool(certexpiry.Roots, "trusted certificate authorities", cfg.Logger, cfg.Roots, func() *x509.CertPool {
			system, _ := x509.SystemCertPool()
			return cmp.Or(system, x509.NewCertPool())
		})
	}
	if err == nil && cfg.Clients != "" {
		t.clients, err = t.reloadPool(certexpiry.Clients, "client certificate authorities", cfg.Logger, cfg.Clients, x509.NewCertPool)
	}
	if err != nil {
		return nil, fmt.Errorf("TLS: %w", err)
	}
	return t, nil
}

// reload loads the files that have changed.
func (t *TLS) reload() {
	if t.cert != nil {
		t.cert.Get()
	}
	if t.roots != nil {
		t.roots.Get()
	}
	if t.clients != nil {
		t.clients.Get()
	}
}

// HasCert reports whether a certificate is configured, which listeners need to serve TLS.
func (t *TLS) HasCert() bool { return t != nil && t.cert != nil }

// KnowsClients reports whether certificate authorities for client certificates are configured.
func (t *TLS) KnowsClients() bool { return t != nil && t.clients != nil }

// Roots returns the certificate authorities to trust, or nil if only the system's are trusted.
func (t *TLS) Roots() *x509.CertPool {
	if t == nil || t.roots == nil {
		return nil
	}
	return t.roots.Get()
}

// ListenHTTP2 is [TLS.Listen] without client certificates.
func (t *TLS) ListenHTTP2(ln net.Listener) net.Listener { return t.Listen(ln, false) }

// Listen wraps ln with TLS, or returns ln unchanged if no certificate is configured. If acceptClientCerts is true,
// clients may authenticate with a certificate, but are not required to. The listener offers HTTP/2, HTTP/1.1 and HTTP/1.0.
func (t *TLS) Listen(ln net.Listener, acceptClientCerts bool) net.Listener {
	if !t.HasCert() {
		return ln
	}
	cfg := &tls.Config{
		MinVersion: tls.VersionTLS12,
		// The handshake fails if a client names only protocols that are not in this list.
		NextProtos:     []string{"h2", "http/1.1", "http/1.0"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return t.cert.Get(), nil },
	}
	if acceptClientCerts && t.clients != nil {
		cfg.ClientAuth = tls.VerifyClientCertIfGiven
		cfg.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
			c := cfg.Clone()
			c.ClientCAs = t.clients.Get()
			return c, nil
		}
	}
	return secure{tls.NewListener(fastpath.RawListener(ln), cfg)}
}

// secure marks a TLS listener created by this package.
type secure struct{ net.Listener }

// IsTLS reports whether ln is a TLS listener returned by [TLS.Listen].
//
// This is an implementation detail of Signpost.
func IsTLS(ln net.Listener) bool {
	_, ok := ln.(secure)
	return ok
}

// UseTLS makes all clients from [NewHTTPClient], including existing ones, trust t's certificate authorities and present
// its certificate. The daemons of this process report when t's certificates expire. Call it once, at startup.
func UseTLS(t *TLS) {
	if t == nil {
		t = &TLS{}
	}
	clienttls.Use(clienttls.Certificates{Own: t.cert, Roots: t.roots})
	certexpiry.Use(t.expiry)
}

// reloadPool returns a certificate pool that is reloaded when the file changes. Each load calls basePool for an initial
// pool, and adds the certificates in the file to that pool.
func (t *TLS) reloadPool(
	role certexpiry.Role, description string, log *slog.Logger, file string, basePool func() *x509.CertPool,
) (*reload.Value[*x509.CertPool], error) {
	return reload.New(description, log, func() (*x509.CertPool, error) {
		pool := basePool()
		b, err := userinput.ReadFile(file, maxPEM)
		if err == nil && !pool.AppendCertsFromPEM(b) {
			err = fmt.Errorf("%s: no PEM certificate found", file)
		}
		if err == nil {
			t.expiry.Loaded(role, file, b)
		}
		return pool, err
	}, file)
}
