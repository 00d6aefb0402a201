package maintenance

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

func TestAbandonedCheckpointYieldsToTheNextClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		st, err := store.Open(store.Config{Dir: filepath.Join(dir, "store")})
		if err != nil {
			t.Fatal(err)
		}
		defer st.Close()
		c := OpenCheckpoints(CheckpointConfig{DataDir: dir, Store: st, Log: slog.New(slog.DiscardHandler)})
		defer c.Close()

		left, leave := context.WithCancel(t.Context())
		leave()
		if _, err := c.BeginSnapshot(left); !errors.Is(err, context.Canceled) {
			t.Fatalf("a client that has left got %v, want context.Canceled", err)
		}
		first, err := c.BeginSnapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		<-time.After(4 * time.Minute)
		if err := c.RenewSnapshot(t.Context(), first.ID); err != nil {
			t.Fatalf("a client that was cut off has lost a checkpoint that nobody else needed: %v", err)
		}
		<-time.After(time.Duration(first.LeaseSeconds-1) * time.Second)
		if _, err := c.BeginSnapshot(t.Context()); !errors.Is(err, admin.ErrBusy) {
			t.Fatalf("within the lease, the next client got %v, want ErrBusy", err)
		}
		<-time.After(time.Second)
		if _, err := c.BeginSnapshot(t.Context()); err != nil || first.LeaseSeconds > 30 {
			t.Fatalf("after %v seconds, the next client got %v, want a checkpoint after at most 30", first.LeaseSeconds, err)
		}
		if err := c.RenewSnapshot(t.Context(), first.ID); !errors.Is(err, admin.ErrNotFound) {
			t.Errorf("the replaced client got %v, want ErrNotFound", err)
		}
	})
}
