package repository

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// ownHTTP matches code that creates an HTTP client or uses the default one.
var ownHTTP = regexp.MustCompile(`\bhttp\.(DefaultClient|DefaultTransport|Get\(|Post\(|PostForm\(|Head\(|Client\{|Transport\{)`)

// TestHTTPClientsComeFromOnePlace checks that only package httpclients creates HTTP clients, apart from the listed exceptions. This
// ensures that all components of a daemon trust the same certificate authorities, and connect to pool members directly.
func TestHTTPClientsComeFromOnePlace(t *testing.T) {
	others := map[string]string{
		"internal/cluster/httpclients/httpclients.go": "makes them",
		"api/find/lineclient.go":                      "has the transport of one, without its time limit",
		"ingest/ipnisync/ipnihttp/client.go":          "asks publishers, which may be anybody",
		"ingest/ipnisync/ipnihttp/streams.go":         "asks publishers on libp2p streams",
		"announce/message/sender.go":                  "is for programs that give no client",
		"e2e/internal/rig/lookups.go":                 "is the client of a benchmark, not part of a daemon",
		"e2e/internal/harness/authority.go":           "is a client of the tests",
		"e2e/internal/harness/cluster.go":             "is a client of the tests",
		"e2e/internal/harness/netns_linux.go":         "is a client of the tests",
		"e2e/sidebyside/transports.go":                "is the client of a benchmark, which compares ways to connect",
		"e2e/sidebyside/floor/main.go":                "is the baseline of a benchmark, and must not depend on Signpost",
		"cmd/signpost/member.go":                      "asks this machine's public port, at an address that its certificate lacks",
		"ingest/publish/fetch.go":                     "is for programs that give no client",
	}
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		name, _ := filepath.Rel("..", path)
		_, known := others[name]
		if found := ownHTTP.Find(b); known != (found != nil) {
			t.Errorf("%s has %q: use api.NewHTTPClient, or say here why not", name, found)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
