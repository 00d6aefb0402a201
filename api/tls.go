package api

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"

	"github.com/signpost-index/signpost/internal/secretfile"
	"github.com/signpost-index/signpost/internal/userinput"
)

// maxPEM bounds a file with certificates or a key, far beyond what all public authorities take.
const maxPEM = 16 << 20

// TLSConfig names the files of a daemon's TLS. All are read again when they change.
type TLSConfig struct {
	// Cert and Key are the certificate chain and its key, PEM: shown to clients by
	// listeners, and to servers that ask for one. Empty: none is.
	Cert, Key string
	// Roots are certificates, PEM, of authorities trusted besides the system's when
	// this process asks others.
	Roots string
	// Clients has certificates of authorities, in PEM. Listeners that ask for client
	// certificates accept those that these authorities signed. Empty: none are
	// accepted.
	Clients string
	// Logger may be nil.
	Logger *slog.Logger
}

// TLS is what a TLSConfig's files say. A nil *TLS is none.
type TLS struct {
	cert    *Reloaded[*tls.Certificate] // nil: there is none
	roots   *Reloaded[*x509.CertPool]
	clients *Reloaded[*x509.CertPool]
}

// OpenTLS reads the files, and returns nil if none is named. If other users can read the key, it removes that permission and logs
// a warning.
func OpenTLS(cfg TLSConfig) (*TLS, error) {
	t := &TLS{}
	var err error
	switch {
	case cfg == TLSConfig{Logger: cfg.Logger}:
		return nil, nil
	case (cfg.Cert == "") != (cfg.Key == ""):
		return nil, errors.New("a certificate needs its key, and a key its certificate: name both files")
	case cfg.Clients != "" && cfg.Cert == "":
		return nil, errors.New("clients can show certificates on TLS only: name this server's certificate and key too")
	}
	if cfg.Cert != "" {
		t.cert, err = Reload("TLS certificate", cfg.Logger, func() (*tls.Certificate, error) {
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
			}
			return &c, err
		}, cfg.Cert, cfg.Key)
	}
	if err == nil && cfg.Roots != "" {
		t.roots, err = reloadPool("trusted authorities", cfg.Logger, cfg.Roots, func() *x509.CertPool {
			system, _ := x509.SystemCertPool()
			return cmp.Or(system, x509.NewCertPool())
		})
	}
	if err == nil && cfg.Clients != "" {
		t.clients, err = reloadPool("authorities of clients", cfg.Logger, cfg.Clients, x509.NewCertPool)
	}
	if err != nil {
		return nil, fmt.Errorf("TLS: %w", err)
	}
	return t, nil
}

// HasCert tells whether listeners can speak TLS.
func (t *TLS) HasCert() bool { return t != nil && t.cert != nil }

// KnowsClients tells whether clients can be known by certificates.
func (t *TLS) KnowsClients() bool { return t != nil && t.clients != nil }

// Roots are the authorities to trust, nil for those of the system alone.
func (t *TLS) Roots() *x509.CertPool {
	if t == nil || t.roots == nil {
		return nil
	}
	return t.roots.Get()
}

// ListenHTTP2 is Listen for a server that has no lines, and offers HTTP/2 too. Clients
// such as Kubo fetch content over HTTP/2 only.
func (t *TLS) ListenHTTP2(ln net.Listener) net.Listener { return t.listen(ln, false, "h2", "http/1.1") }

// Listen is ln with TLS, if there is a certificate. With clients, those that show one are
// known by it; none has to. HTTP/1.1 only: lines are taken out of HTTP.
func (t *TLS) Listen(ln net.Listener, clients bool) net.Listener {
	return t.listen(ln, clients, "http/1.1")
}

func (t *TLS) listen(ln net.Listener, clients bool, protocols ...string) net.Listener {
	if !t.HasCert() {
		return ln
	}
	cfg := &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: protocols,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return t.cert.Get(), nil },
	}
	if clients && t.clients != nil {
		cfg.ClientAuth = tls.VerifyClientCertIfGiven
		cfg.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
			c := cfg.Clone()
			c.ClientCAs = t.clients.Get()
			return c, nil
		}
	}
	return secure{tls.NewListener(ln, cfg)}
}

// secure is a listener of ours that speaks TLS.
type secure struct{ net.Listener }

// IsTLS tells whether a listener is one that Listen has made.
func IsTLS(ln net.Listener) bool {
	_, ok := ln.(secure)
	return ok
}

// client is the part of t that counts when others are asked, as it is now.
func (t *TLS) client() *tls.Config {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: t.Roots()}
	if t.HasCert() {
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return t.cert.Get(), nil }
	}
	return cfg
}

// dialTLS connects over TLS, and trusts the authorities that UseTLS names at that moment. Connection
// and handshake share the timeout of dialer.
func dialTLS(dialer *net.Dialer) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		d := tls.Dialer{NetDialer: dialer, Config: clientTLS.Load().client()}
		return d.DialContext(ctx, network, addr)
	}
}

// clientTLS is that of all clients made by NewHTTPClient.
var clientTLS atomic.Pointer[TLS]

// UseTLS has all clients of NewHTTPClient trust t's authorities, and show its certificate,
// also those made before. A process calls it once, when it starts.
func UseTLS(t *TLS) { clientTLS.Store(t) }

// reloadPool adds the certificates of a file to a pool that begin makes.
func reloadPool(what string, log *slog.Logger, file string, begin func() *x509.CertPool) (*Reloaded[*x509.CertPool], error) {
	return Reload(what, log, func() (*x509.CertPool, error) {
		pool := begin()
		b, err := userinput.ReadFile(file, maxPEM)
		if err == nil && !pool.AppendCertsFromPEM(b) {
			err = fmt.Errorf("%s: no certificate in PEM", file)
		}
		return pool, err
	}, file)
}
