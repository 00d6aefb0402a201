package store

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/race"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestCheckpointUnderLoadIsConsistent creates checkpoints while ads are written, and opens each one. A checkpoint must be a complete
// snapshot of a single point in time, no earlier than the call.
func TestCheckpointUnderLoadIsConsistent(t *testing.T) {
	fs := vfs.NewMem()
	cfg := testConfig(fs)
	cfg.MemoryBytes = 1 // forces frequent flushes and splits
	s := openWith(t, cfg)
	const each = 100
	ads := uint64(60)
	if race.Enabled {
		ads = 20
	}
	taken := make(chan uint64, ads)
	done := make(chan error)
	go func() {
		defer close(done)
		n := 0
		for height := range taken {
			dir := fmt.Sprintf("copy-%d", n)
			if n++; n > 4 {
				continue
			}
			if err := s.Checkpoint(dir); err != nil {
				done <- err
				return
			}
			if err := checkCopy(cfg, dir, height, each); err != nil {
				done <- fmt.Errorf("%s: %w", dir, err)
				return
			}
		}
	}()
	c := storetest.NewChain("pub", "prov")
	for i := range ads {
		write(t, s, c.Next(fmt.Sprint(i), "m"), storetest.Content, storetest.MHs(i*each, each)...)
		if i%5 == 0 {
			storetest.Must(t, s.state.TruncateLog(t.Context(), true))
		}
		if i%12 == 7 {
			taken <- i + 1
		}
	}
	close(taken)
	storetest.Must(t, <-done)
	if err := s.Checkpoint("copy-0"); err == nil {
		t.Error("a checkpoint went into a directory that exists")
	}
}

func checkCopy(cfg Config, dir string, atLeast, each uint64) error {
	cfg.Dir = dir
	s, err := Open(cfg)
	if err != nil {
		return err
	}
	defer s.Close()
	mark := markHeight(s, "pub")
	if mark < atLeast {
		return fmt.Errorf("mark is %d, %d was committed before", mark, atLeast)
	}
	for i := range mark * each {
		values, err := s.Find(storetest.MH(i))
		if err != nil || len(values) != 1 {
			return fmt.Errorf("multihash %d of an ad at or below mark %d: %v %w", i, mark, values, err)
		}
	}
	return checkInvariants(s)
}
