package monitor

import (
	"slices"
	"testing"

	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// TestSingleMachineHasOnlyActionsThatApply checks that the page offers nothing that needs a second member unless the pool has one.
func TestSingleMachineHasOnlyActionsThatApply(t *testing.T) {
	member := pool.Seen{State: pool.StateActive, Facts: &pool.Facts{}}
	mon := &Monitor{Config: Config{Controller: &control.Controller{}}}
	for alone, want := range map[bool][]string{
		true: {"Freeze", "Set name", "Deny", "Add an indexer"},
		false: {
			"Freeze", "Drain", "Remove", "Set name", "Pin to indexers", "Set replicas", "Deny",
			"Add an indexer", "Delete surplus replicas", "Disable rebalancing",
		},
	} {
		var got []string
		for _, action := range slices.Concat(
			nodeActions(member, alone), publisherActions("", intents.Requests{}, alone), mon.poolActions(false, alone),
		) {
			got = append(got, action.Label)
		}
		if !slices.Equal(got, want) {
			t.Errorf("alone is %t: got the actions %q, want %q", alone, got, want)
		}
	}
}
