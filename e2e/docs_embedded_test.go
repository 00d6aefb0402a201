package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	library "github.com/signpost-index/signpost/indexer"
)

// embed runs an indexer in this process, as doc/reference/go.md shows. It syncs the chain of the publisher b, and closes the indexer once a
// lookup finds the chain's first multihash.
func embed(t *testing.T, data string, b *harness.Ledger) {
	t.Helper()
	ix, err := library.Open(library.Config{DataDir: data, Key: harness.KeyOf(t, data), AllowPrivate: true, FreezePercent: -1,
		StoreMemory: 64 << 20})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- ix.Run(ctx) }()
	defer func() {
		cancel()
		if err := errors.Join(<-done, ix.Close()); err != nil {
			t.Error(err)
		}
	}()
	if err := ix.Admin().Sync(ctx, b.ID, admin.SyncOptions{Addr: b.Addr}); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "the embedded indexer finds the content", func() error {
		for _, err := range ix.Finder().Find(ctx, b.Ads[0].Multihashes[0]) {
			return err
		}
		return errors.New("not found")
	})
}

// TestEmbeddedStoreOpensInBinary checks that the signpost binary can open a store that was written by an indexer embedded in a Go program.
// This must work even if the store was created without an index secret (the key with which multihashes are hashed).
func TestEmbeddedStoreOpensInBinary(t *testing.T) {
	t.Parallel()
	for _, unkeyed := range []bool{false, true} {
		t.Run(fmt.Sprint("unkeyed=", unkeyed), func(t *testing.T) {
			t.Parallel()
			dir := harness.WorkDir(t)
			data := filepath.Join(dir, "indexer")
			secret := filepath.Join(data, "index-secret")
			if !unkeyed {
				if err := errors.Join(os.Mkdir(data, 0o700), os.WriteFile(secret, []byte(strings.Repeat("s", 32)), 0o600)); err != nil {
					t.Fatal(err)
				}
			}
			b := harness.NewLedger(t, t.Name())
			b.Publish(10)
			embed(t, data, b)
			harness.CommandOK(t, "check", data)

			ix := harness.StartIndexer(t, dir, "indexer")
			b.Want.MustFind(t, ix.Find, "with the command")
			if warned := strings.Contains(ix.Log(), "without an index secret"); warned != unkeyed {
				t.Errorf("warned about a missing secret: %v, want %v", warned, unkeyed)
			}
			// A store that was created without the index secret hashes multihashes differently from the frontend. In that case,
			// the frontend must not filter lookups by the store's hashes, because it would miss indexed content.
			frontend := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", harness.WritePool(t, dir, ix),
				"--index-secret", secret).AwaitReady()
			b.Want.MustFind(t, frontend.HTTP, "through a frontend")

			backup := filepath.Join(dir, "backup")
			harness.CommandOK(t, "snapshot", backup, "--with-keys", "--admin", ix.Admin)
			ix.Stop()
			harness.CommandOK(t, "check", data)
			harness.CommandOK(t, "restore", backup, "--data", filepath.Join(dir, "restored"))
			b.Want.MustFind(t, harness.StartIndexer(t, dir, "restored").Find, "after a restore")
			embed(t, data, b)
		})
	}
}
