package secretfile

import (
	"os"
	"testing"
)

func TestIsMisplaced(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("an-existing-token-file", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for value, want := range map[string]bool{
		"":                                 false,
		"admin-token":                      false,
		"an-existing-token-file":           false,
		"./a-missing-token-file":           false,
		"a-missing-private-key.pem":        false,
		"/missing/signpost/token":          false,
		"/etc/Signpost/AdminToken":         false,
		"~/secrets/Admin-Token":            false,
		"5d0f3c9a5d0f3c9a5d0f3c9a":         true,
		"correct-horse-battery":            true,
		"q8Zr/0pLx+T3mW9vKc2Hbg==":         true,
		"/8Zr/0pLx+T3mW9vKc2Hbg==":         true,
		"/8Zr00pLx+T3mW9vKc2Hbg==":         true,
		"\x08\x01\x12/\xff":                true,
		"operator alice token=a/b":         true,
		"-----BEGIN PRIVATE KEY----- M/Qa": true,
	} {
		if got := IsMisplaced(value, MinTokenLength); got != want {
			t.Errorf("IsMisplaced(%q) = %v, want %v", value, got, want)
		}
	}
}
