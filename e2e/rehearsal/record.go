package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/health"
)

// sample has the measurements of one interval.
type sample struct {
	Phase   string
	Elapsed time.Duration

	// These are sums over all machines, for the interval.
	CPU                           time.Duration
	Ingested, Written, Downloaded int64
	Stored                        int64 // entries from publishers and from other machines
	// These are the values of the machine with the largest one. Memory and Disk are from the end of the interval.
	Memory, PeakMemory, Disk int64
	// These describe the whole pool at the end of the interval. Live is the model's number of entries in one replica, and only -aging
	// sets it. Postings counts those in all stores.
	Live, Postings, PoolDisk int64
	Frozen                   int

	// Lookups and Empty are the latencies of lookups and of the empty handler. Findable are the times from an announce until its content
	// was found.
	Lookups, Empty, Findable []time.Duration
	// Required counts the lookups whose answer had to contain a provider. Failed counts errors and partial answers.
	Required, Wrong, Failed int
	Conditions              []health.Condition
}

// merge combines consecutive samples into one, which has the largest value of each level, and the phase of the last sample.
func merge(samples []sample) (sum sample) {
	for _, s := range samples {
		sum.Phase = s.Phase
		sum.Elapsed += s.Elapsed
		sum.CPU += s.CPU
		sum.Ingested += s.Ingested
		sum.Stored += s.Stored
		sum.Written += s.Written
		sum.Downloaded += s.Downloaded
		sum.Memory = max(sum.Memory, s.Memory)
		sum.PeakMemory = max(sum.PeakMemory, s.PeakMemory)
		sum.Disk = max(sum.Disk, s.Disk)
		sum.Live = max(sum.Live, s.Live)
		sum.Postings = max(sum.Postings, s.Postings)
		sum.PoolDisk = max(sum.PoolDisk, s.PoolDisk)
		sum.Frozen = max(sum.Frozen, s.Frozen)
		sum.Lookups = append(sum.Lookups, s.Lookups...)
		sum.Empty = append(sum.Empty, s.Empty...)
		sum.Findable = append(sum.Findable, s.Findable...)
		sum.Required += s.Required
		sum.Wrong += s.Wrong
		sum.Failed += s.Failed
		sum.Conditions = append(sum.Conditions, s.Conditions...)
	}
	return sum
}

// cores returns the average number of CPUs that the machines have used.
func (s sample) cores() float64 { return s.CPU.Seconds() / s.Elapsed.Seconds() }

// p99 returns the 99th percentile in milliseconds, or 0 if there are no times.
func p99(times []time.Duration) float64 {
	if len(times) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(times))
	return 1000 * sorted[int(math.Ceil(0.99*float64(len(sorted))))-1].Seconds()
}

// record is the state of a rehearsal on disk, from which it can continue. It is not safe for concurrent use.
type record struct {
	Size       int // the value of -entries
	Entries    int // in the backlog
	Ads        int // in the backlog
	PhasesDone int
	// Published is at least the number of published advertisements, so that no head moves backward when the rehearsal continues.
	Published int

	dir     string
	samples []sample
}

const (
	stateFile   = "state.json"
	samplesFile = "samples.ndjson"
)

func openRecord(dir string, size int) (*record, error) {
	r := &record{Size: size, dir: dir}
	state, err := os.ReadFile(filepath.Join(dir, stateFile))
	if errors.Is(err, fs.ErrNotExist) {
		// The rehearsal deletes a machine's data, so it must have written everything in the directory.
		if files, _ := os.ReadDir(dir); len(files) > 0 {
			return nil, fmt.Errorf("%s is not empty, and has no rehearsal: use another -dir", dir)
		}
		return r, os.MkdirAll(dir, 0o755)
	}
	if err == nil {
		err = json.Unmarshal(state, r)
	}
	if err != nil {
		return nil, fmt.Errorf("read the rehearsal in %s: %w", dir, err)
	}
	if r.Size != size {
		return nil, fmt.Errorf("%s has a rehearsal with -entries %g: delete it, or use another -dir", dir, float64(r.Size))
	}
	lines, err := os.ReadFile(filepath.Join(dir, samplesFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for line := range bytes.Lines(lines) {
		var s sample
		if err := json.Unmarshal(line, &s); err != nil {
			return nil, fmt.Errorf("read line %d of %s: %w", len(r.samples)+1, samplesFile, err)
		}
		r.samples = append(r.samples, s)
	}
	return r, nil
}

func (r *record) save() error {
	state, err := json.Marshal(r)
	if err != nil {
		return err
	}
	path := filepath.Join(r.dir, stateFile)
	if err := os.WriteFile(path+".new", state, 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// add appends a sample, and saves the record.
func (r *record) add(s sample) error {
	r.samples = append(r.samples, s)
	file, err := os.OpenFile(filepath.Join(r.dir, samplesFile), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(file).Encode(s), file.Close(), r.save())
}

// of returns the samples of a phase.
func (r *record) of(phase string) []sample {
	return slices.DeleteFunc(slices.Clone(r.samples), func(s sample) bool { return s.Phase != phase })
}
