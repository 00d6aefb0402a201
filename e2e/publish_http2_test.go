package e2e

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestContentIsFetchedOverHTTP2 checks that a publisher serves content over HTTP/2, which Kubo requires on the public Internet.
// The indexer trusts the publisher's certificate through --tls-ca, so it fetches the chain from the same address.
func TestContentIsFetchedOverHTTP2(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ca := harness.NewAuthority(t, dir, "authority")
	ix := harness.StartIndexer(t, dir, "indexer", "--tls-ca", ca.File)
	file := filepath.Join(dir, "hello.txt")
	if err := os.WriteFile(file, []byte("hello over HTTP/2"), 0o600); err != nil {
		t.Fatal(err)
	}
	args := append([]string{"publish", file, "--data", filepath.Join(dir, "publisher"), "--listen", harness.AnyPort,
		"--announce", ix.Ingest, "--find", ix.Find, "--tls-ca", ca.File}, ca.Issue("publisher")...)
	harness.Spawn(t, dir, "publisher", args...)
	var out string
	harness.Eventually(t, "the content is published and indexed", func() error {
		b, err := os.ReadFile(filepath.Join(dir, "publisher.log"))
		out = string(b)
		if err == nil && !strings.Contains(out, "indexed head") {
			err = errors.New("it has not said so")
		}
		return err
	})
	root, serves := published.FindStringSubmatch(out), serving.FindStringSubmatch(out)
	if root == nil || serves == nil {
		t.Fatalf("the publisher says\n%s", out)
	}
	client := ca.Client("")
	client.Transport.(*http.Transport).ForceAttemptHTTP2 = true
	resp, err := client.Get("https://" + serves[2] + ":" + serves[3] + "/ipfs/" + root[1] + "?format=raw")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.ProtoMajor != 2 || resp.StatusCode != http.StatusOK {
		t.Errorf("fetched with %s: %s", resp.Proto, resp.Status)
	}
}
