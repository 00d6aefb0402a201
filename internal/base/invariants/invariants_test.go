package invariants

import "testing"

func TestViolationsAreFatalOnlyInOurTests(t *testing.T) {
	if !Fatal() {
		t.Error("violations are not fatal in this test")
	}
	for mainPackage, want := range map[string]bool{
		"github.com/signpost-index/signpost/e2e/sim.test": true,
		"github.com/signpost-index/signpost/cmd/signpost": false,
		"github.com/signpost-index/signpost-plugin.test":  false,
		"example.com/embedder.test":                       false,
	} {
		if got := isOwnTest(mainPackage); got != want {
			t.Errorf("isOwnTest(%q) = %t, want %t", mainPackage, got, want)
		}
	}
}
