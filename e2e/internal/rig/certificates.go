package rig

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"time"
)

// Authority is the certificate authority of servers that use HTTPS.
type Authority struct {
	key  *ecdsa.PrivateKey
	cert *x509.Certificate
}

// NewAuthority creates a certificate authority, and writes its certificate to a PEM file.
func NewAuthority(file string) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	cert := newCertificate("side-by-side")
	cert.IsCA = true
	cert.BasicConstraintsValid = true
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)
	if err != nil {
		return nil, err
	}
	return &Authority{key, cert}, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600)
}

// issue returns a certificate for an IP address and a key, in DER form.
func (a *Authority) issue(ip string, key crypto.Signer) ([]byte, error) {
	cert := newCertificate(ip)
	cert.IPAddresses = []net.IP{net.ParseIP(ip)}
	return x509.CreateCertificate(rand.Reader, cert, a.cert, key.Public(), a.key)
}

// serverConfig returns the TLS configuration of a server at an IP address. The server shares the authority's key.
func (a *Authority) serverConfig(ip string) (*tls.Config, error) {
	der, err := a.issue(ip, a.key)
	if err != nil {
		return nil, err
	}
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: a.key}}}, nil
}

// WriteKeyPair issues a certificate for an IP address and a key, and writes both to one PEM file.
func (a *Authority) WriteKeyPair(ip string, key crypto.Signer, file string) error {
	cert, err := a.issue(ip, key)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	pair := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	pair = append(pair, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	return os.WriteFile(file, pair, 0o600)
}

func newCertificate(name string) *x509.Certificate {
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now(), NotAfter: time.Now().Add(24 * time.Hour)}
}
