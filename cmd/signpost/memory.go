package main

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/signpost-index/signpost/cmd/signpost/internal/hostmemory"
	"github.com/signpost-index/signpost/indexer"
)

// This file fits an indexer's memory budgets into the machine or its control group.

const (
	// Default budgets leave 1/spareMemoryDivisor of the memory for the page cache, and for peaks that the runtime's soft limit allows.
	spareMemoryDivisor = 4
	// pageIndexDivisor is the size of the store's page files, relative to that of their index in memory.
	pageIndexDivisor = 1024
)

// memoryBudget is the value of --store-memory or --ingest-memory.
type memoryBudget struct {
	bytes  *int64
	least  int64
	chosen bool // the user has set it
}

// fitMemory reduces the default budgets in cfg if the memory is too small for them. It warns if the result still does not fit.
func (s *service) fitMemory(cfg *indexer.Config) {
	available := hostmemory.Available()
	fixed := runtimeMemoryBytes + pageIndexBytes(cfg.DataDir) + 2*cfg.Denylist.MemoryBytes()
	shrunk := shrinkDefaults(available-available/spareMemoryDivisor-fixed,
		memoryBudget{&cfg.StoreMemory, minStoreMemory, s.settings.IsChosen(flagStoreMemory)},
		memoryBudget{&cfg.IngestMemory, minIngestMemory, s.settings.IsChosen(flagIngestMemory)},
	)
	size := func(bytes int64) string { return humanize.IBytes(uint64(bytes)) }
	log := s.log.With("available", size(available), "store", size(cfg.StoreMemory), "ingest", size(cfg.IngestMemory))
	if needed := fixed + cfg.StoreMemory + cfg.IngestMemory; needed > available {
		log.Warn("the indexer may run out of memory: give its machine or container more, or lower --store-memory and --ingest-memory",
			"needed", size(needed))
	} else if shrunk {
		log.Info("reduced the default memory budgets to fit the machine or container")
	}
}

// shrinkDefaults reduces the budgets that the user has not chosen by a common factor, until all fit into the given bytes or reach their
// minimums. It reports whether that was necessary.
func shrinkDefaults(bytes int64, budgets ...memoryBudget) (shrunk bool) {
	var defaults int64
	for _, b := range budgets {
		if b.chosen {
			bytes -= *b.bytes
		} else {
			defaults += *b.bytes
		}
	}
	if defaults == 0 || defaults <= bytes {
		return false
	}
	const mebibyte = 1 << 20
	for _, b := range budgets {
		if !b.chosen {
			*b.bytes = max(*b.bytes/mebibyte*max(bytes, 0)/defaults*mebibyte, b.least)
		}
	}
	return true
}

// pageIndexBytes estimates the memory that the store in a data directory needs in addition to its budget.
func pageIndexBytes(dataDir string) (bytes int64) {
	entries, _ := os.ReadDir(filepath.Join(dataDir, "store", "postings", "buckets")) // opening the store reports any error
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), "pages-") {
			continue
		}
		if info, err := entry.Info(); err == nil {
			bytes += info.Size() / pageIndexDivisor
		}
	}
	return bytes
}
