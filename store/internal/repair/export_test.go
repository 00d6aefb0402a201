package repair

// These constants are exported for tests.
const (
	NewSuffix = newSuffix
	PartLost  = partLost
)
