//go:build !linux && !darwin

package restore

// identityOf returns the same value for all files, so a copy goes unnoticed on this system.
func identityOf(string) (string, error) { return "", nil }
