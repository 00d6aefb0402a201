package publish

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/crypto"
)

func TestSecretsAreNeverPublished(t *testing.T) {
	identity, err := crypto.MarshalPrivateKey(testKey(2))
	if err != nil {
		t.Fatal(err)
	}
	base64 := strings.Repeat("AbC0", 11)
	secrets := map[string]string{
		"copy of a token": "signpost-join-" + strings.Repeat("a2", 39) + "\n",
		"notes.md":        randomBytes(1, 300<<10) + "join with signpost-join-" + strings.Repeat("b3", 39),
		"node":            string(identity),
		"server.pem":      "-----BEGIN CERTIFICATE-----\n...\n-----BEGIN EC PRIVATE KEY-----\n" + base64,
		"config":          `{"Identity": {"PrivKey": "CAES` + base64 + `"}}`,
		"callers":         "# admins\noperator alice token=" + base64,
		"index-secret":    randomBytes(2, 32),
		"private/pool":    randomBytes(3, 32),
		"private/admin":   base64[1:] + "=\n",

		"index/identity.key": "damaged",
		"index/members.json": "the addresses of the pool",

		"backup/snapshots/20260102T150405.000Z.json": "the settings of the pool",
		"backup/files/0123":                          "a table",
	}
	public := map[string]string{
		"digest":      randomBytes(4, 32),
		"checksum":    strings.Repeat("0f", 32),
		"token1.json": `{"name":"the-first-token"}`,
		"manual.md":   "A token begins with signpost-join-, and a key with -----BEGIN PRIVATE KEY-----.\noperator alice token=5d0f3c…",
		"large":       randomBytes(5, 256<<10),
	}
	p, dir := open(t, testConfig(t.TempDir())), write(t, public)
	add(t, p, dir)

	// The secrets appear after the first run.
	if err := os.CopyFS(dir, os.DirFS(write(t, secrets))); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"private/pool", "private/admin"} {
		if err := os.Chmod(filepath.Join(dir, name), 0o640); err != nil {
			t.Fatal(err)
		}
	}
	for name := range public { // the umask may have made them private
		if err := os.Chmod(filepath.Join(dir, name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	var notes string
	if _, err := p.Add(t.Context(), dir, func(at Progress) { notes += at.Note + "\n" }); err != nil {
		t.Fatal(err)
	}
	for name, content := range secrets {
		if parent := filepath.Dir(name); parent != "." && parent != "private" {
			name, _, _ = strings.Cut(name, "/")
		}
		path := filepath.Join(dir, name)
		if _, err := p.Add(t.Context(), path, nil); err == nil {
			t.Errorf("%s is accepted as a path, want an error", name)
		}
		if _, err := p.ReadBlock(t.Context(), rawCID([]byte(content[:min(len(content), 256<<10)]))); err == nil {
			t.Errorf("%s is served", name)
		}
		if !strings.Contains(notes, path+" is skipped") {
			t.Errorf("no note names %s:\n%s", name, notes)
		}
	}
	for name, content := range public {
		if _, err := p.ReadBlock(t.Context(), rawCID([]byte(content))); err != nil {
			t.Errorf("%s is not served: %v", name, err)
		}
	}
}

// TestFileThatBecomesSecretIsWithdrawn checks that a directory with only secrets does not count as a disk that is not mounted.
func TestFileThatBecomesSecretIsWithdrawn(t *testing.T) {
	p, dir := open(t, testConfig(t.TempDir())), write(t, map[string]string{"a": "a", "keys/b": "b"})
	add(t, p, dir)
	if err := os.WriteFile(filepath.Join(dir, "keys/b"), []byte("signpost-join-"+strings.Repeat("a", 77)), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := p.AddWith(t.Context(), dir, Options{RefuseEmptied: true}, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := p.ReadBlock(t.Context(), rawCID([]byte("b"))); err == nil {
		t.Error("the previous version is still served")
	}
}
