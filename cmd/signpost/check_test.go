package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestCheckFailsIfStoreWasNotChecked checks that the command does not report success if the store is unreadable or its secret is missing.
func TestCheckFailsIfStoreWasNotChecked(t *testing.T) {
	dir := t.TempDir()
	secret := filepath.Join(dir, "secret")
	for _, name := range []string{secret, filepath.Join(dir, "store")} {
		if err := os.WriteFile(name, make([]byte, secretBytes), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for want, args := range map[string][]string{
		"check store":                            {"--index-secret", secret},
		"give the indexer's with --index-secret": nil,
	} {
		var out, errs bytes.Buffer
		code := run(append([]string{"signpost", "check", dir}, args...), &out, &errs)
		if code != exitMisused || !strings.Contains(errs.String(), want) || strings.Contains(errs.String(), "nothing is damaged") {
			t.Errorf("%q: status %d, %s", args, code, errs.String())
		}
	}
}
