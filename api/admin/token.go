package admin

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

const (
	minToken      = secretfile.MinTokenLength
	maxTokenBytes = 4 << 10
)

// ReadTokenFile reads a token from a file. Apart from surrounding white space, the file must contain one word of at
// least 16 characters. If other users can read the file, ReadTokenFile removes that permission and logs a warning.
func ReadTokenFile(path string) (string, error) {
	b, err := userinput.ReadFile(path, maxCallersBytes)
	// The path in a pool file has been joined to that file's directory.
	if errors.Is(err, fs.ErrNotExist) && secretfile.IsMisplaced(filepath.Base(path), minToken) {
		err = hiddenPathError{err}
	}
	if err != nil {
		return "", fmt.Errorf("token file: %w", err)
	}
	token := strings.TrimSpace(string(b))
	if err := checkToken(token); err != nil {
		return "", fmt.Errorf("token file %s: %w", path, err)
	}
	secretfile.Protect(path)
	return token, nil
}

// hiddenPathError wraps an error whose text may contain a secret.
type hiddenPathError struct{ cause error }

func (e hiddenPathError) Error() string { return secretfile.ErrMisplaced.Error() }
func (e hiddenPathError) Unwrap() error { return e.cause }

func checkToken(token string) error {
	switch {
	case len(token) < minToken:
		return fmt.Errorf("want at least %d characters; for example from: openssl rand -hex 32", minToken)
	case len(token) > maxTokenBytes || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return fmt.Errorf("want one line of printable ASCII without spaces, at most %d characters", maxTokenBytes)
	}
	return nil
}
