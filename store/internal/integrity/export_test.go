package integrity

// These constants are exported for tests.
const (
	NewSuffix = newSuffix
	PartLost  = partLost
)
