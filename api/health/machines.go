package health

// Machines describes the machines that a pool needs, each of which runs one indexer.
type Machines struct {
	// Machines is the number of machines to add.
	Machines int
	// BytesEach is the size of the disk or quota that the number assumes for each of them. It is 0 if no member reports its size.
	BytesEach int64 `json:",omitzero"`
	// Zones has the zone of each machine, sorted. It is empty if zones do not matter.
	Zones []string `json:",omitempty"`
}

// Count returns the number of machines to add. It returns 0 if m is nil.
func (m *Machines) Count() int {
	if m == nil {
		return 0
	}
	return m.Machines
}
