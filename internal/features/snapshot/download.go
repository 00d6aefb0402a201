package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"

	"github.com/signpost-index/signpost/internal/network/objects"
	"github.com/signpost-index/signpost/internal/network/s3client"
)

// download is the local copy of one file of a snapshot.
type download struct {
	want File
	file *os.File
	size int64     // of the local file
	hash hash.Hash // of the local file
}

// fetch downloads one file and verifies its size and checksum. It continues after any bytes that the local file already
// has. The checksum covers those too, so they need not have survived a crash intact.
func fetch(ctx context.Context, p *place, f File, to string) (err error) {
	if err := os.MkdirAll(filepath.Dir(to), dirMode); err != nil {
		return err
	}
	d := &download{want: f, hash: sha256.New()}
	if d.file, err = os.OpenFile(to, os.O_RDWR|os.O_CREATE|os.O_APPEND, fileMode); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.file.Close()) }()
	if d.size, err = io.Copy(d.hash, d.file); err != nil {
		return err
	}
	err = p.retry(ctx, func() error {
		resumed := d.size > 0
		err := d.complete(ctx, p)
		if resumed && errors.Is(err, ErrDamaged) { // the damage may have been local
			return d.complete(ctx, p)
		}
		return err
	})
	if err != nil {
		return err
	}
	return d.file.Sync()
}

// complete downloads the rest of the file. If the result does not match the manifest, it empties the local file.
func (d *download) complete(ctx context.Context, p *place) error {
	if d.size < d.want.Bytes {
		if err := d.appendRest(ctx, p); err != nil {
			return err
		}
	}
	if d.size == d.want.Bytes && hex.EncodeToString(d.hash.Sum(nil)) == d.want.SHA256 {
		return nil
	}
	if err := d.file.Truncate(0); err != nil {
		return err
	}
	d.size = 0
	d.hash.Reset()
	return fmt.Errorf("%w: file %s does not match the manifest", ErrDamaged, path.Join(filesDir, d.want.SHA256))
}

func (d *download) appendRest(ctx context.Context, p *place) error {
	r, err := objects.GetFrom(ctx, p.Files, path.Join(filesDir, d.want.SHA256), d.size)
	if isAbsent(err) {
		return fmt.Errorf("%w: file %s is missing: %w", ErrDamaged, path.Join(filesDir, d.want.SHA256), err)
	}
	if err != nil {
		return err
	}
	defer r.Close()
	// Read one extra byte to detect a file that is too long.
	n, err := io.Copy(io.MultiWriter(d.file, d.hash), io.LimitReader(r, d.want.Bytes-d.size+1))
	d.size += n
	if err != nil && n > 0 {
		return progressError{err}
	}
	return err
}

// isAbsent reports whether err proves that a file does not exist. objects.ErrNotFound can also stand for a refusal.
func isAbsent(err error) bool {
	return errors.Is(err, objects.ErrNotFound) && s3client.Status(err) != http.StatusForbidden
}
