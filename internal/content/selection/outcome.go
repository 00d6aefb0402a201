package selection

// Outcome is what the lookup of one key reports.
type Outcome uint8

const (
	// NotFound means that the key has no matching records.
	NotFound Outcome = iota
	// Found means that there are results. They may be incomplete or truncated.
	Found
	// Inconclusive means that there are no results, but matching records may exist.
	Inconclusive
	// Denied means that a denylist blocks the key, or all of its records.
	Denied
)

// Evidence is what a component knows about one key after it has looked the key up and applied its own filters.
type Evidence struct {
	// HasResults is true if any results remain.
	HasResults bool
	// Partial is true if a backend that may have more records did not respond.
	Partial bool
	// Truncated is true if records were omitted because of a limit.
	Truncated bool
	// KeyDenied is true if a denylist blocks the key itself.
	KeyDenied bool
	// RecordsDenied is true if a denylist removed records because of their provider or context ID.
	RecordsDenied bool
}

// Outcome returns the outcome of the lookup. A key without results is reported as not found, or as denied because of its
// records, only if all records were seen: any other record might match the query and be allowed.
func (e Evidence) Outcome() Outcome {
	switch {
	case e.KeyDenied:
		return Denied
	case e.HasResults:
		return Found
	case e.Partial || e.Truncated:
		return Inconclusive
	case e.RecordsDenied:
		return Denied
	}
	return NotFound
}
