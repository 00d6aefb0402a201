package fetch

import "context"

type patientKey struct{}

// Patient returns a context that asks a client not to apply its own, shorter timeout. ctx must have a deadline.
func Patient(ctx context.Context) context.Context { return context.WithValue(ctx, patientKey{}, true) }

// IsPatient reports whether ctx derives from Patient.
func IsPatient(ctx context.Context) bool { return ctx.Value(patientKey{}) != nil }
