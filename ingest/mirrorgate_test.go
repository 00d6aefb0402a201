package ingest

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/internal/features/mirror"
)

func TestMirrorGateLimitsTheDelayOfIngest(t *testing.T) {
	for name, tc := range map[string]struct {
		delay time.Duration
		err   error
	}{
		"hangs":       {time.Hour, io.ErrUnexpectedEOF},
		"fails":       {time.Second, io.ErrUnexpectedEOF},
		"slow misses": {200 * time.Millisecond, mirror.ErrNotFound},
		"slow hits":   {time.Second, nil},
		"trickles":    {10 * time.Second, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			var gate mirrorGate
			r := mirrorRead{healthy: mirrorAdTime, misses: new(wasteBudget), get: func() ([]byte, error) {
				time.Sleep(tc.delay)
				return nil, tc.err
			}}
			const ads, fromPublisher = 2000, 50 * time.Millisecond
			start := time.Now()
			for range ads {
				if _, err := gate.read(t.Context(), r); err != nil {
					time.Sleep(fromPublisher)
				}
			}
			if took := time.Since(start); took > ads*fromPublisher*11/10 {
				t.Errorf("%s: ingest took %s, want at most 10%% more than %s", name, took, ads*fromPublisher)
			}
			r.needed = true
			if _, err := gate.read(t.Context(), r); tc.err == nil && err != nil {
				t.Errorf("%s: got %v, want the block that the publisher does not serve", name, err)
			}
			time.Sleep(2 * time.Hour)
			if !gate.isOpen(r.misses) {
				t.Errorf("%s: the mirror is never tried again", name)
			}
		})
	}
}

// One chain is missing from the mirror. Another lacks every second file, because storetheindex does not mirror ads without entries.
func TestMirrorMissesDoNotHideTheFilesThatExist(t *testing.T) {
	for _, miss := range []error{mirror.ErrNotFound, mirror.ErrCorrupt} {
		synctest.Test(t, func(t *testing.T) {
			var gate mirrorGate
			var missing, mirrored wasteBudget
			read := func(chain *wasteBudget, result error) error {
				_, err := gate.read(t.Context(), mirrorRead{healthy: mirrorAdTime, misses: chain, get: func() ([]byte, error) {
					time.Sleep(50 * time.Millisecond)
					return nil, result
				}})
				return err
			}
			for n := range 1000 {
				_ = read(&missing, miss)
				_ = read(&mirrored, miss)
				if err := read(&mirrored, nil); err != nil {
					t.Fatalf("file %d: got %v, want it from the mirror", n, err)
				}
			}
		})
	}
}
