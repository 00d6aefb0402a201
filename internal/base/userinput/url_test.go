package userinput_test

import (
	"testing"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

func TestURLWithoutSchemeIsHTTP(t *testing.T) {
	for s, want := range map[string]string{
		"127.0.0.1:3000":     "http://127.0.0.1:3000",
		"host:3000":          "http://host:3000",
		" host/path\n":       "http://host/path",
		"[::1]:3000":         "http://[::1]:3000",
		"https://host:3000/": "https://host:3000/",
		"HTTP://host":        "HTTP://host",
		"ftp://host":         "ftp://host",
		"http:/host":         "http:/host",
		"":                   "",
	} {
		if got := userinput.URL(s); got != want {
			t.Errorf("%q: got %q, want %q", s, got, want)
		}
	}
}
