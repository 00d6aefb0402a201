package api

import (
	"strings"
	"testing"
)

// TestTLSRejectsInvalidFiles checks that invalid TLS settings cause a helpful error, and that empty settings disable TLS.
// Package e2e tests TLS itself, with real processes.
func TestTLSRejectsInvalidFiles(t *testing.T) {
	for name, tc := range map[string]struct {
		cfg  TLSConfig
		says string
	}{
		"cert without key":   {TLSConfig{Cert: "a"}, "must be given together"},
		"key without cert":   {TLSConfig{Key: "a"}, "must be given together"},
		"clients without":    {TLSConfig{Clients: "a"}, "give this server's certificate"},
		"files not there":    {TLSConfig{Cert: "/nowhere/a", Key: "/nowhere/b"}, "/nowhere/a"},
		"roots not there":    {TLSConfig{Roots: "/nowhere/c"}, "/nowhere/c"},
		"roots that are not": {TLSConfig{Roots: "tls_test.go"}, "no PEM certificate"},
	} {
		if _, err := OpenTLS(tc.cfg); err == nil || !strings.Contains(err.Error(), tc.says) {
			t.Errorf("%s: %v, want a text with %q", name, err, tc.says)
		}
	}
	none, err := OpenTLS(TLSConfig{})
	if none != nil || err != nil || none.HasCert() || none.KnowsClients() {
		t.Errorf("without files: %v, %v", none, err)
	}
}
