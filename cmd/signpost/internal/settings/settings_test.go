package settings

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"
)

// TestSettingsAreReadInAnyTextFormat covers files that were saved by Windows editors or pasted from a web page.
func TestSettingsAreReadInAnyTextFormat(t *testing.T) {
	const clean = "# für alle\nindexer:\n  data: d#1 # here\n  gossip-peer:\n    - a\n    - b\n"
	path := filepath.Join(t.TempDir(), "f")
	roles := Roles{{Name: "indexer", Make: func() *cli.Command {
		return &cli.Command{Flags: []cli.Flag{&cli.StringFlag{Name: "data"}, ListFlag("gossip-peer", "")}}
	}}}
	read := func(text string) (*File, error) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return roles.ReadFile(path)
	}
	sections := func(text string) map[string]map[string]fileValue {
		f, err := read(text)
		if err != nil {
			t.Fatal(err)
		}
		return f.sections
	}
	want := sections(clean)
	for name, text := range map[string]string{
		"byte-order mark":     "\ufeff" + clean,
		"CRLF":                strings.ReplaceAll(clean, "\n", "\r\n"),
		"CR":                  strings.ReplaceAll(clean, "\n", "\r"),
		"tabs":                strings.ReplaceAll(clean, "  ", "\t"),
		"non-breaking spaces": strings.ReplaceAll(clean, " ", "\u00a0"),
		"spaces at the end":   strings.ReplaceAll(clean, "\n", "  \n"),
		"capitals":            strings.NewReplacer("indexer", "Indexer", "data", "DATA").Replace(clean),
	} {
		if diff := cmp.Diff(want, sections(text), cmp.AllowUnexported(fileValue{})); diff != "" {
			t.Errorf("%s (-clean +got):\n%s", name, diff)
		}
	}
	for name, text := range map[string]string{
		"UTF-16 without a mark": "i\x00n\x00",
		"code page":             strings.ReplaceAll(clean, "ü", "\xfc"),
	} {
		if _, err := read(text); err == nil || !strings.Contains(err.Error(), path+": ") || !strings.Contains(err.Error(), "save the file as UTF-8") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSecretsAreNotShown(t *testing.T) {
	for in, want := range map[string]string{
		"https://me:sesame@a.example/x":                           "https://(hidden)@a.example/x",
		"https://sesame@a.example":                                "https://(hidden)@a.example",
		"s3://bucket/prefix?endpoint=https://me:sesame@b.example": "s3://bucket/prefix?endpoint=https://(hidden)@b.example",
		"s3://b/p?endpoint=https%3A%2F%2Fme%3Asesame%40b.example": "s3://b/p?endpoint=https%3A%2F%2F(hidden)%40b.example",
		"https://a.example/?x=1&access_token=sesame&y=2":          "https://a.example/?x=1&access_token=(hidden)&y=2",
		"https://a.example/@home":                                 "https://a.example/@home",
		"/ip4/127.0.0.1/tcp/3003":                                 "/ip4/127.0.0.1/tcp/3003",
		"/etc/signpost/token":                                     "/etc/signpost/token",
		"http://[::1]:3000":                                       "http://[::1]:3000",
	} {
		if got := WithoutSecrets(in); got != want {
			t.Errorf("%s: %s, want %s", in, got, want)
		}
	}
}
