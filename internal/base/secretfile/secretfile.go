// Package secretfile creates and reads files that hold secrets, and keeps them private.
//
// A secret file may be readable by its group as well as its owner, because that is how files in /etc and Kubernetes
// secrets are usually shared with services. Any other permission is removed. A warning is logged if users outside the group
// could read or write the file. It goes to the default logger because it must not be lost if the caller discards its own log.
package secretfile

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/text"
)

const (
	// IndexSecretName is the file name of the index secret in a data directory, and IndexSecretBytes is the secret's
	// length.
	IndexSecretName  = "index-secret"
	IndexSecretBytes = 32

	createMode    = 0o600
	forbiddenMode = 0o037
	othersRead    = 0o004
	othersWrite   = 0o002
)

// Protect makes a file private. If it cannot change the mode, as on a read-only mount, it logs the command to run.
func Protect(file string) {
	if err := restrict(file); err != nil {
		slog.Warn("a secret file is not private", "err", err)
	}
}

// restrict removes the forbidden permissions from a regular file. It leaves pipes and devices such as /dev/stdin alone.
func restrict(file string) error {
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	mode := info.Mode()
	if !mode.IsRegular() || mode&forbiddenMode == 0 {
		return nil
	}
	err = os.Chmod(file, mode.Perm()&^forbiddenMode)
	switch {
	case mode&othersRead != 0 && err != nil:
		return fmt.Errorf("%s: other users can read it; run: chmod 600 %s", text.Name(file), text.ShellPath(file))
	case mode&othersRead != 0:
		slog.Warn("a secret file was readable by other users until now; replace the secret if someone else may have read it", "file", file)
	case mode&othersWrite != 0 && err != nil:
		return fmt.Errorf("%s: other users can change it; run: chmod 600 %s", text.Name(file), text.ShellPath(file))
	case mode&othersWrite != 0:
		slog.Warn("a secret file was writable by other users until now; check that it is unchanged", "file", file)
	}
	// The remaining permissions expose nothing, so they may stay. Kubernetes gives mode 660 to the files of a volume with fsGroup.
	return nil
}

// Read makes a file private and returns its content. Unlike [Protect], it fails if other users keep their access.
func Read(file string) ([]byte, error) {
	if err := restrict(file); err != nil {
		return nil, err
	}
	return readLimited(file)
}

// maxBytes limits the size of a secret file. The largest secret is an RSA key of a few KiB.
const maxBytes = 64 << 10

func readLimited(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, maxBytes+1))
	if len(content) > maxBytes {
		return nil, fmt.Errorf("%s: it has more than %d bytes, so it is not a key or a secret", text.Name(file), maxBytes)
	}
	return content, err
}

// ReadOrCreate is like [Read], but if the file does not exist, it first creates the file atomically with the given
// content.
func ReadOrCreate(file string, fresh []byte) ([]byte, error) {
	content, err := Read(file)
	if !errors.Is(err, fs.ErrNotExist) {
		return content, err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return nil, err
	}
	tmp := file + "." + rand.Text()
	defer func() { _ = os.Remove(tmp) }()
	if err := durable.Write(tmp, fresh, createMode); err != nil {
		return nil, err
	}
	// Link instead of rename, so that two processes that start concurrently end up with the same content.
	if err = os.Link(tmp, file); durable.IsUnsupported(err) {
		err = os.Rename(tmp, file)
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	if err := durable.SyncDir(filepath.Dir(file)); err != nil {
		return nil, err
	}
	return readLimited(file)
}

// NewIndexSecret returns a random index secret.
func NewIndexSecret() []byte {
	secret := make([]byte, IndexSecretBytes)
	rand.Read(secret)
	return secret
}
