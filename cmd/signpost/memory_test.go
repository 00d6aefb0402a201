package main

import "testing"

func TestOnlyDefaultBudgetsShrink(t *testing.T) {
	for name, tc := range map[string]struct {
		mebibytes                 int64
		storeChosen, ingestChosen bool
		wantStore, wantIngest     int64
	}{
		"ample":        {mebibytes: 8192, wantStore: 1024, wantIngest: 512},
		"small":        {mebibytes: 300, wantStore: 200, wantIngest: 100},
		"tiny":         {mebibytes: -50, wantStore: 64, wantIngest: 32},
		"store chosen": {mebibytes: 1200, storeChosen: true, wantStore: 1024, wantIngest: 176},
		"both chosen":  {mebibytes: 300, storeChosen: true, ingestChosen: true, wantStore: 1024, wantIngest: 512},
	} {
		store, ingest := int64(1024<<20), int64(512<<20)
		shrinkDefaults(tc.mebibytes<<20,
			memoryBudget{&store, minStoreMemory, tc.storeChosen}, memoryBudget{&ingest, minIngestMemory, tc.ingestChosen})
		if store != tc.wantStore<<20 || ingest != tc.wantIngest<<20 {
			t.Errorf("%s: got %d and %d MiB, want %d and %d", name, store>>20, ingest>>20, tc.wantStore, tc.wantIngest)
		}
	}
}
