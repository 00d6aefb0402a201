package publish

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
)

// numberedFiles creates n files with different contents, alternately plain files and CARs.
func numberedFiles(t *testing.T, n int) []string {
	t.Helper()
	var paths []string
	for i, data := range numbered("content", n) {
		if i%2 == 1 {
			data = carV1(data)
		}
		paths = append(paths, tempFile(t, fmt.Sprint(i), data))
	}
	return paths
}

func manifestLines(t *testing.T, p *Publisher) int {
	t.Helper()
	data, err := os.ReadFile(p.manifest.path)
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Count(data, []byte("\n"))
}

func TestBatchIsOneChange(t *testing.T) {
	t.Parallel()
	p := open(t, testConfig(t.TempDir()))
	good := numberedFiles(t, 20)
	missing := filepath.Join(t.TempDir(), "missing")
	paths := slices.Concat(good[:10], []string{missing, good[0], good[1]}, good[10:])
	before := manifestLines(t, p)

	var reported []string
	err := p.AddAll(t.Context(), paths, Options{}, nil, func(r AddResult) {
		repeated := slices.Contains(reported, r.Path)
		if errors.Is(r.Err, fs.ErrNotExist) != (r.Path == missing) || r.Added.Unchanged != repeated {
			t.Errorf("%s: error %v, unchanged %t", r.Path, r.Err, r.Added.Unchanged)
		}
		reported = append(reported, r.Path)
	})
	if err != nil || !slices.Equal(reported, paths) {
		t.Fatalf("reported %q, error %v; want each path in order", reported, err)
	}
	if changes, ads := manifestLines(t, p)-before, len(walk(t, p)); changes != 1 || ads != len(good) {
		t.Errorf("%d changes with %d advertisements, want 1 with %d", changes, ads, len(good))
	}
	checkServed(t, p)

	if _, err := p.RemoveAll(t.Context(), paths); !errors.Is(err, ErrNotPublished) || len(p.Contents()) != len(good) {
		t.Errorf("with an unknown name: error %v, %d contents; want ErrNotPublished and no change", err, len(p.Contents()))
	}
	if _, err := p.RemoveAll(t.Context(), append(good, good[0])); err != nil {
		t.Fatal(err)
	}
	if changes, ads := manifestLines(t, p)-before, len(walk(t, p)); changes != 2 || ads != 2*len(good) || len(indexer(t, p)) != 0 {
		t.Errorf("%d changes with %d advertisements, want 2 with %d that leave nothing indexed", changes, ads, 2*len(good))
	}
}

func TestInterruptedLongBatchKeepsWhatItReported(t *testing.T) {
	t.Parallel()
	p := open(t, testConfig(t.TempDir()))
	p.commitEvery = 0 // commit after every path, as if each took longer than the commit interval
	paths := numberedFiles(t, 5)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	reported := 0
	interrupt := func(progress Progress) {
		if progress.Path == paths[3] {
			cancel()
		}
	}
	err := p.AddAll(ctx, paths, Options{}, interrupt, func(AddResult) { reported++ })
	p.Close()
	p = open(t, p.cfg)
	if !errors.Is(err, context.Canceled) || reported != 3 || len(p.Contents()) != 3 {
		t.Errorf("error %v, %d paths reported, %d published; want context.Canceled, 3 and 3", err, reported, len(p.Contents()))
	}
	checkServed(t, p)
}

// TestPowerFailureDuringABatch simulates a power loss at each step of a batch. It damages every new file unless both the file and its
// directory have been synced. The publisher must then be in the state from before or after the batch, and repeating the batch must
// complete it.
func TestPowerFailureDuringABatch(t *testing.T) {
	t.Parallel()
	for _, earlier := range []string{"nothing", "a failed attempt"} {
		t.Run(earlier, func(t *testing.T) {
			t.Parallel()
			cfg := testConfig(t.TempDir())
			p := open(t, cfg)
			var synced sync.Map
			p.sync = func(path string) error {
				synced.Store(path, true)
				return nil
			}
			paths := numberedFiles(t, 3)
			add(t, p, paths[0])
			if earlier != "nothing" { // a failed batch leaves block files that are intact but not synced to disk
				record := p.sync
				p.sync = func(string) error { return errors.New("disk error") }
				if err := p.AddAll(t.Context(), paths, Options{}, nil, nil); err == nil {
					t.Fatal("the batch succeeded although no file could be synced")
				}
				p.sync = record
			}

			before := fingerprint(t, p)
			s := &snapshots{t: t, from: cfg.Dir}
			p.step = func(step string) {
				s.take(step)
				blocks, _ := filepath.Glob(filepath.Join(cfg.Dir, "chain/*/*"))
				cars, _ := filepath.Glob(filepath.Join(cfg.Dir, "cars/*"))
				for _, path := range append(blocks, cars...) {
					_, fileSynced := synced.Load(path)
					_, dirSynced := synced.Load(filepath.Dir(path))
					if fileSynced && dirSynced {
						continue
					}
					if err := os.Truncate(filepath.Join(s.dirs[len(s.dirs)-1], path[len(cfg.Dir):]), 3); err != nil {
						t.Fatal(err)
					}
				}
			}
			if err := p.AddAll(t.Context(), paths, Options{}, nil, nil); err != nil {
				t.Fatal(err)
			}
			after := fingerprint(t, p)

			for n, dir := range s.dirs {
				p := open(t, testConfig(dir))
				want := before
				if s.name[n] == "committed" {
					want = after
				}
				if got := fingerprint(t, p); got != want {
					t.Errorf("after step %d, %s: state is %s, want %s", n, s.name[n], got, want)
				}
				checkServed(t, p)
				if err := p.AddAll(t.Context(), paths, Options{}, nil, nil); err != nil || fingerprint(t, p) != after {
					t.Errorf("after step %d, %s: repeating the batch does not complete it: %v", n, s.name[n], err)
				}
				checkServed(t, p)
			}
		})
	}
}
