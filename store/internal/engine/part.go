package engine

// PartError identifies the component of the store that failed to open.
type PartError struct {
	Part string
	Err  error
}

func (e *PartError) Error() string { return e.Part + ": " + e.Err.Error() }

func (e *PartError) Unwrap() error { return e.Err }

func inPart(part string, err error) error {
	if err == nil {
		return nil
	}
	return &PartError{part, err}
}
