package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
)

// TestDevForgetsDemoPublisher checks that dev removes the demo's publisher when it restarts without --demo. Otherwise the
// indexers would keep polling it and logging warnings.
func TestDevForgetsDemoPublisher(t *testing.T) {
	t.Setenv("SIGNPOST_FREEZE_AT", "-1")
	dir := t.TempDir()
	content := filepath.Join(dir, "hello.txt")
	if err := os.WriteFile(content, []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{"signpost", "dev", "--data", filepath.Join(dir, "data"), "--listen", "127.0.0.1:0", "--listen-announce", "127.0.0.1:0", "--listen-p2p", "none"}
	// The demo and the logger write concurrently, so standard error must be a file, as it is in a real process.
	stderr, err := os.Create(filepath.Join(dir, "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer stderr.Close()
	code := run(append(args, "--demo", content, "--exit"), io.Discard, stderr)
	printed, err := os.ReadFile(stderr.Name())
	if err != nil {
		t.Fatal(err)
	}
	if code != 0 {
		t.Fatalf("the demo exited with status %d:\n%s", code, printed)
	}
	// During shutdown, the indexers must outlive the frontend. If they stop first, the frontend warns that it cannot read their
	// fingerprints.
	if _, after, _ := bytes.Cut(printed, []byte("verified against the CID")); bytes.Contains(after, []byte("in every lookup")) {
		t.Errorf("the frontend lost an indexer during the shutdown:\n%s", printed)
	}
	pr, pw := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		err := newApp(pw, io.Discard).RunContext(ctx, args)
		_ = pw.CloseWithError(io.EOF)
		ended <- err
	}()
	defer func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	var ready readyLine
	if err := json.NewDecoder(pr).Decode(&ready); err != nil {
		t.Fatal(err)
	}
	for _, ix := range ready.Indexers {
		client, err := admin.NewClient(ix.Admin, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		publishers, err := client.Publishers(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range publishers {
			if p.Allowed || !p.NextPoll.IsZero() {
				t.Errorf("an indexer still follows %+v", p)
			}
		}
	}
}
