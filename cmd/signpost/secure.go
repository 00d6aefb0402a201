package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/network/certexpiry"
)

const (
	flagTLSCert  = "tls-cert"
	flagTLSKey   = "tls-key"
	flagTLSRoots = cliflag.TLSRoots
	flagClientCA = "client-ca"
	flagAuditLog = "audit-log"
)

// tlsFlags returns the TLS flags. purpose describes the certificate in the help text of --tls-cert.
func tlsFlags(purpose string) []cli.Flag {
	return []cli.Flag{
		stringFlag(flagTLSCert, "", "PEM `FILE` with a "+purpose),
		stringFlag(flagTLSKey, "", "PEM `FILE` with the private key for --tls-cert"),
		stringFlag(flagTLSRoots, "", "PEM `FILE` with certificate authorities to trust in addition to the system's"),
	}
}

const forDaemon = "certificate chain for TLS on all HTTP listeners; also the client certificate for other servers"

// adminServerFlags returns the flags of a daemon that has an admin listener.
func adminServerFlags() []cli.Flag {
	return append(tlsFlags(forDaemon),
		stringFlag(flagAdminToken, "",
			"`FILE` with the token for callers of the admin API, or with a line for each caller (doc/reference/admin.md)"),
		stringFlag(flagClientCA, "",
			"PEM `FILE` with certificate authorities whose client certificates the admin API accepts instead of a token"),
		stringFlag(flagAuditLog, "",
			"`FILE` to which each admin API action and refusal is appended as a JSON line; rotated at 16 MiB, "+
				"keeping the last eight files"),
		boolFlag(flagInsecureAdmin, "serve the admin API without a token on any address, not only on loopback"),
	)
}

// openTLS loads the TLS files, and makes them the default for clients that are created afterwards.
func openTLS(c *cli.Context, log *slog.Logger) (*api.TLS, error) {
	t, err := readTLS(c, log)
	if err == nil {
		api.UseTLS(t)
	}
	return t, err
}

func readTLS(c *cli.Context, log *slog.Logger) (*api.TLS, error) {
	t, err := api.OpenTLS(api.TLSConfig{Cert: c.String(flagTLSCert), Key: c.String(flagTLSKey), Roots: c.String(flagTLSRoots),
		Clients: c.String(flagClientCA), Logger: log})
	if err != nil {
		return nil, misused("--%s, --%s, --%s, --%s: %w", flagTLSCert, flagTLSKey, flagTLSRoots, flagClientCA, err)
	}
	return t, nil
}

// logCertificateExpiry warns every hour about certificates that have expired or soon will, until ctx is done. It is for
// daemons that have no health checks.
func (s *service) logCertificateExpiry(ctx context.Context) error {
	for range wait.Ticks(ctx, time.Hour) {
		if detail := cmp.Or(certexpiry.Invalid(time.Now()), certexpiry.Expiring(time.Now())); detail != "" {
			s.log.Warn("a TLS certificate must be renewed", "detail", detail)
		}
	}
	return nil
}

// access loads the admin listener's access control and opens the audit log.
func (s *service) access() (a admin.Access, err error) {
	if a.Callers, err = adminCallers(s.c, s.log); err != nil {
		return a, err
	}
	a.Insecure = s.c.Bool(flagInsecureAdmin)
	if a.Audit, err = admin.OpenAudit(s.c.String(flagAuditLog), s.log); err != nil {
		return a, misused("--%s: %w", flagAuditLog, err)
	}
	s.closers = append(s.closers, a.Audit.Close)
	return a, nil
}

// adminCallers loads the list of clients that may call the admin API, with their credentials. The list is required if
// other machines can reach the admin listener, unless --insecure-admin is set.
func adminCallers(c *cli.Context, log *slog.Logger) (callers *admin.Callers, err error) {
	if file := c.String(flagAdminToken); file != "" {
		if callers, err = admin.OpenCallers(file, log); err != nil {
			return nil, misused("--%s: %w", flagAdminToken, err)
		}
	}
	if n := callers.Operators(); c.Bool(flagSecondApproval) && n < 2 {
		return nil, misused("--%s: at least 2 named operators are required, but the number configured is %d; "+
			"list each operator in the --%s file, such as: operator alice token=…", flagSecondApproval, n, flagAdminToken)
	}
	if c.String(flagClientCA) != "" && callers == nil {
		return nil, misused(
			"--%s: list the certificates and their roles in the --%s file, such as: operator alice cert=alice.example.com",
			flagClientCA, flagAdminToken)
	}
	if addr := c.String(flagListenAdmin); addr != none {
		if err := admin.CheckListen(addr, callers != nil, c.Bool(flagInsecureAdmin)); err != nil {
			return nil, misused("--%s: %w", flagListenAdmin, err)
		}
	}
	return callers, nil
}

const secretBytes = secretfile.IndexSecretBytes

// loadIdentity returns the libp2p private key in file, which uses libp2p's protobuf encoding. If the file is missing,
// it creates an Ed25519 key, so no separate initialization step is needed.
func loadIdentity(file string) (crypto.PrivKey, error) {
	fresh, _, _ := crypto.GenerateEd25519Key(rand.Reader) // rand.Reader never fails
	raw, err := crypto.MarshalPrivateKey(fresh)
	if err == nil {
		raw, err = secretfile.ReadOrCreate(file, raw)
	}
	if err != nil {
		return nil, fmt.Errorf("identity key: %w", err)
	}
	key, err := crypto.UnmarshalPrivateKey(raw)
	if err != nil {
		return nil, fmt.Errorf("identity key %s: %w; restore it from a backup, or move it away for a new identity", file, err)
	}
	return key, nil
}

// loadSecret returns the pool's index secret. It creates the file if it is missing.
func loadSecret(file string) ([]byte, error) {
	raw, err := secretfile.ReadOrCreate(file, secretfile.NewIndexSecret())
	if err != nil {
		return nil, fmt.Errorf("--%s: %w", flagIndexSecret, err)
	}
	if len(raw) != secretBytes {
		return nil, misused("--%s %s: holds %d bytes, want %d; use the file of another indexer of the pool",
			flagIndexSecret, file, len(raw), secretBytes)
	}
	return raw, nil
}
