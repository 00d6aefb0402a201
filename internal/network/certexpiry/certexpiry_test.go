package certexpiry

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestReports(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	cert := func(name string, from, until time.Duration) []byte {
		template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(from), NotAfter: now.Add(until)}
		der, err := x509.CreateCertificate(rand.Reader, template, &x509.Certificate{Subject: pkix.Name{CommonName: "ca"}}, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	}
	leaf := cert("leaf", -day, 90*day)
	for name, test := range map[string]struct {
		previous, own, roots []byte
		expiring, invalid    string
	}{
		"valid":                 {own: leaf},
		"expires soon":          {own: cert("leaf", -day, 13*day), expiring: "CN=leaf"},
		"expired":               {own: cert("leaf", -2*day, -day), invalid: "expired at"},
		"not valid yet":         {own: cert("leaf", day, 90*day), invalid: "not valid before"},
		"intermediate":          {own: slices.Concat(leaf, cert("middle", -day, day)), expiring: "CN=middle"},
		"issuer among others":   {own: leaf, roots: slices.Concat(cert("ca", -day, day), cert("other", -day, 900*day)), expiring: "CN=ca"},
		"replaced issuer":       {own: leaf, roots: slices.Concat(cert("ca", -2*day, -day), cert("ca", -day, 900*day))},
		"short-lived, renewed":  {previous: cert("leaf", -4*day, 2*day), own: cert("leaf", 0, 6*day)},
		"renewals have stopped": {previous: cert("leaf", -9*day, -3*day), own: cert("leaf", -5*day, day), expiring: "CN=leaf"},
	} {
		s := NewSet(func() {})
		s.Loaded(Own, "own.pem", test.previous)
		s.Loaded(Own, "own.pem", test.own)
		s.Loaded(Roots, "roots.pem", test.roots)
		Use(s)
		for _, pair := range [][2]string{{Expiring(now), test.expiring}, {Invalid(now), test.invalid}} {
			got, want := pair[0], pair[1]
			if (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
		}
	}
}
