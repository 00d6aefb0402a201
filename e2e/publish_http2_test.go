package e2e

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestContentIsFetchedOverHTTP2 checks that a publisher serves content over HTTP/2, which Kubo requires on the public Internet.
// The indexer trusts the publisher's certificate through --tls-ca, so it fetches the chain from the same address.
func TestContentIsFetchedOverHTTP2(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	ca := newAuthority(t, dir, "authority")
	ix := startIndexer(t, dir, "indexer", "--tls-ca", ca.file)
	file := filepath.Join(dir, "hello.txt")
	if err := os.WriteFile(file, []byte("hello over HTTP/2"), 0o600); err != nil {
		t.Fatal(err)
	}
	args := append([]string{"publish", file, "--data", filepath.Join(dir, "publisher"), "--listen", anyPort,
		"--announce", ix.Ingest, "--find", ix.Find, "--tls-ca", ca.file}, ca.issue("publisher")...)
	spawn(t, dir, "publisher", args...)
	var out string
	eventually(t, "the content is published and indexed", func() error {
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
	client := ca.client("")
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
