package selection

import (
	"testing"

	"github.com/signpost-index/signpost/ingest/metadata"
)

// TestProtocolsOfDoesNotAllocate uses metadata that consists of as many records as possible. A publisher can attach it to
// thousands of results, and a lookup ranks each of them several times.
func TestProtocolsOfDoesNotAllocate(t *testing.T) {
	md := make([]byte, metadata.MaxBytes) // each pair of zeros is a record
	var got Protocols
	if allocations := testing.AllocsPerRun(10, func() { got = ProtocolsOf(md) }); allocations > 0 {
		t.Errorf("ProtocolsOf allocated %v times, want 0", allocations)
	}
	if got != firstUnnamed {
		t.Errorf("ProtocolsOf = %#x, want %#x", got, firstUnnamed)
	}
}
