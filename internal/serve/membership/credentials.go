package membership

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/network/fastpath"
	"github.com/signpost-index/signpost/internal/network/host"
)

const (
	// A certificate is valid from certificateValidity before it is issued until that long afterwards. The next handshake after
	// renewAfter gets a new one. The difference is the clock skew that the pool tolerates.
	certificateValidity = 7 * 24 * time.Hour
	renewAfter          = 24 * time.Hour

	dialTimeout = 10 * time.Second // includes the handshake
)

// The reasons why one machine does not accept another.
var (
	errNotMember  = errors.New("it is not the pool port of a Signpost machine")
	errOtherPool  = errors.New("it belongs to another pool than the join token")
	errNewerToken = errors.New("it has a newer join token; copy the file " + TokenFile + " from the data directory of a member")
	errOlderToken = errors.New("its join token has been replaced; it needs the current file " + TokenFile)
	errWrongToken = errors.New("it has a different join token")
	errWasRemoved = errors.New("it was removed from the pool")
	errDisplaced  = errors.New("another machine has taken its address, and its join token has been replaced")
	errOtherIndex = errors.New("it has the secret of another index")
	errClockSkew  = errors.New("the clocks of the two machines differ by several days")
)

// isDistrust reports whether err is one of those reasons, so that another attempt would fail too.
func isDistrust(err error) bool {
	reasons := []error{
		errNotMember, errOtherPool, errNewerToken, errOlderToken, errWrongToken, errWasRemoved, errDisplaced, errOtherIndex, errClockSkew,
	}
	return slices.ContainsFunc(reasons, func(reason error) bool { return errors.Is(err, reason) })
}

// credentials issues one machine's certificates, and checks those of others. It is safe for concurrent use.
type credentials struct {
	key       ed25519.PrivateKey
	directory func() *Directory

	mu      sync.Mutex
	current *tls.Certificate
	issuers []token
	issued  time.Time
}

func newCredentials(key crypto.PrivKey, directory func() *Directory) (*credentials, error) {
	raw, err := key.Raw()
	if err != nil || key.Type() != crypto.Ed25519 {
		return nil, fmt.Errorf("a member of a pool needs an Ed25519 identity key, but %s has the type %v", identityFile, key.Type())
	}
	return &credentials{key: raw, directory: directory}, nil
}

// authority returns the key and the name of the token's certificate authority. The name is public, and serves only to explain errors.
func (t token) authority() (ed25519.PrivateKey, pkix.Name) {
	seed, _ := hkdf.Key(sha256.New, t.Secret[:], t.Pool[:], "signpost pool certificate authority", ed25519.SeedSize) // the size is valid
	return ed25519.NewKeyFromSeed(seed), pkix.Name{CommonName: authorityPrefix + t.poolID(), SerialNumber: fmt.Sprint(t.Generation)}
}

const authorityPrefix = "signpost pool "

// certificate returns this machine's certificate, followed by one from each retired token. It issues new ones if the tokens have
// changed, or the last ones are a day old.
func (c *credentials) certificate() (*tls.Certificate, error) {
	d := c.directory()
	issuers := append([]token{d.token}, d.retired...)
	now := time.Now().Round(0) // validity depends on the wall clock, which can be set
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Equal(c.issuers, issuers) && now.Sub(c.issued).Abs() < renewAfter {
		return c.current, nil
	}
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "signpost member"},
		NotBefore:   now.Add(-certificateValidity),
		NotAfter:    now.Add(certificateValidity),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	chain := &tls.Certificate{PrivateKey: c.key}
	for _, t := range issuers {
		key, name := t.authority()
		der, err := x509.CreateCertificate(rand.Reader, template, &x509.Certificate{Subject: name}, c.key.Public(), key)
		if err != nil {
			return nil, fmt.Errorf("issue a certificate: %w", err)
		}
		chain.Certificate = append(chain.Certificate, der)
	}
	c.current, c.issuers, c.issued = chain, issuers, now
	return c.current, nil
}

// identityOf returns the peer ID of the other end of a connection. The handshake has proved that it has the private key.
func identityOf(state *tls.ConnectionState) (peer.ID, error) {
	if state == nil || len(state.PeerCertificates) == 0 {
		return "", errNotMember
	}
	raw, ok := state.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	if !ok {
		return "", errNotMember
	}
	key, err := crypto.UnmarshalEd25519PublicKey(raw)
	if err != nil {
		return "", errNotMember
	}
	return peer.IDFromPublicKey(key)
}

// accept applies the rules in the package comment to the other end of a connection. It ignores the certificate's period of
// validity, because a connection may outlast it; see checkValidity.
func (c *credentials) accept(state *tls.ConnectionState) error {
	id, err := identityOf(state)
	if err != nil {
		return err
	}
	d, certificate := c.directory(), state.PeerCertificates[0]
	generation, err := strconv.ParseUint(certificate.Issuer.SerialNumber, 10, 32)
	listed, _ := d.Machine(id)
	switch {
	case err != nil:
		return errNotMember
	case certificate.Issuer.CommonName != authorityPrefix+d.token.poolID():
		return errOtherPool
	case d.removed[id]:
		return errWasRemoved
	case listed.Indexer:
		return nil
	case uint32(generation) > d.token.Generation && len(d.Machines) == 0:
		return errNewerToken // this machine is joining, and would be refused
	case d.token.certifies(state.PeerCertificates):
		return nil
	case uint32(generation) > d.token.Generation:
		return errNewerToken
	case uint32(generation) == d.token.Generation:
		return errWrongToken
	case d.isDisplaced(id):
		return errDisplaced
	}
	return errOlderToken
}

// certifies reports whether t has signed one of the certificates, for the key of the first. The handshake proves only that key.
func (t token) certifies(chain []*x509.Certificate) bool {
	key, name := t.authority()
	i := slices.IndexFunc(chain, func(c *x509.Certificate) bool { return c.Issuer.SerialNumber == name.SerialNumber })
	if i < 0 || !bytes.Equal(chain[i].RawSubjectPublicKeyInfo, chain[0].RawSubjectPublicKeyInfo) {
		return false
	}
	return chain[i].CheckSignatureFrom(&x509.Certificate{PublicKey: key.Public(), PublicKeyAlgorithm: x509.Ed25519}) == nil
}

// checkValidity returns an error if the certificate of the other end has expired, or is not valid yet.
func checkValidity(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return errNotMember
	}
	if certificate, now := state.PeerCertificates[0], time.Now(); now.Before(certificate.NotBefore) || now.After(certificate.NotAfter) {
		return errClockSkew
	}
	return nil
}

// serverConfig returns the configuration of the pool port. It completes the handshake with any client certificate, so that the
// server can say why it refuses the client. The server must call accept for each request, which also cuts off open connections.
func (c *credentials) serverConfig() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{"http/1.1"}, // multiplexed lookup connections need its Upgrade mechanism
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.certificate() },
		ClientAuth:             tls.RequireAnyClientCert,
		VerifyConnection:       checkValidity,
		SessionTicketsDisabled: true,
	}
}

// clientConfig returns the configuration for connections to pool ports. The client checks the server before it sends its
// certificate.
func (c *credentials) clientConfig() *tls.Config {
	return &tls.Config{
		MinVersion:           tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.certificate() },
		InsecureSkipVerify:   true, // members are identified by key and not by host name, so VerifyConnection replaces the default check
		VerifyConnection: func(state tls.ConnectionState) error {
			if err := c.accept(&state); err != nil {
				return err
			}
			return checkValidity(state)
		},
	}
}

// dial connects to a pool port. It offers the given protocols in addition to HTTP.
func (c *credentials) dial(ctx context.Context, from host.Host, network, addr string, protocols ...string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	raw, err := from.Network().Dialer(dialTimeout)(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	cfg := c.clientConfig()
	cfg.NextProtos = append([]string{"http/1.1"}, protocols...)
	cfg.ServerName, _, _ = net.SplitHostPort(addr) // a proxy may route by this name; the dial has checked the address
	conn := tls.Client(fastpath.RawConn(raw), cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		if _, plain := errors.AsType[tls.RecordHeaderError](err); plain {
			return nil, errNotMember
		}
		return nil, err
	}
	return conn, nil
}
