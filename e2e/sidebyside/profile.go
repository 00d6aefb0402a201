package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// startProfiles writes consecutive CPU profiles of each indexer to files with the given prefix, until the returned
// function is called. The admin API needs the duration of a profile in advance, so each profile covers two seconds. `go
// tool pprof` can merge the files.
func startProfiles(ctx context.Context, admins []adminAPI, prefix string) (stop func()) {
	var stopped atomic.Bool
	var profilers sync.WaitGroup
	for indexer, admin := range admins {
		profilers.Go(func() {
			for n := 0; !stopped.Load(); n++ {
				if err := saveProfile(ctx, admin, "profile?seconds=2", fmt.Sprintf("%s-%d-%d.pprof", prefix, indexer+1, n)); err != nil {
					log.Printf("profile of indexer %d: %v", indexer+1, err)
					return
				}
			}
		})
	}
	return func() {
		stopped.Store(true)
		profilers.Wait()
	}
}

func saveProfile(ctx context.Context, admin adminAPI, request, file string) error {
	resp, body, err := rig.GetWith(ctx, admin.client, admin.url+"/debug/pprof/"+request, "")
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("status %d: %.200s", resp.StatusCode, body)
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, body, 0o644)
}
