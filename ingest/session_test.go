package ingest

import "testing"

// TestLanesFollowTheSizeOfEntries checks that a session applies many ads concurrently if they are small, and few if they are large.
func TestLanesFollowTheSizeOfEntries(t *testing.T) {
	s := &session{i: &Ingester{maxLanes: maxLanes, capacity: newCapacity(2, 0)}, weight: firstWeight}
	if most := s.laneLimit(); most != firstLanes {
		t.Errorf("%d lanes before the publisher has served a block, want %d", most, firstLanes)
	}
	s.served = true
	for _, step := range []struct{ bytes, most int }{
		{500, maxLanes},
		{1 << 20, 32},
		{8 << 20, 4},
		{500, maxLanes},
	} {
		s.weight = step.bytes
		if most := s.laneLimit(); most != step.most {
			t.Errorf("%d lanes with entries of %d bytes, want %d", most, step.bytes, step.most)
		}
	}
}
