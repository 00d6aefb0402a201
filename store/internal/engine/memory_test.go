package engine

import "testing"

func TestMemoryIsFullyDivided(t *testing.T) {
	for _, bytes := range []int64{minMemoryBytes, 64 << 20, DefaultMemoryBytes, 1<<40 + 7} {
		m := memoryOf(bytes)
		if m.work+m.rows+m.postings != bytes || m.work < 4<<20 || m.rows < 3<<20 || m.postings < 9<<20 {
			t.Errorf("%d bytes are divided into %+v", bytes, m)
		}
		if off := OffHeapBytes(bytes); off <= 0 || off >= bytes-m.work {
			t.Errorf("%d of %d bytes are off the heap", off, bytes)
		}
	}
	if OffHeapBytes(0) != OffHeapBytes(DefaultMemoryBytes) {
		t.Error("no memory given is not the default")
	}
}
