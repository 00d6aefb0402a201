package backup

import (
	"context"
	"io"
	"os"

	"github.com/shirou/gopsutil/v4/disk"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/features/snapshot"
	"github.com/signpost-index/signpost/internal/network/objects"
)

const (
	// A temporary file may have maxSpooledBytes, and 1/spoolDivisor of the free space. Four files are copied at a time.
	maxSpooledBytes = 256 << 20
	spoolDivisor    = 16
	// pacedBytes is the size of one read under a rate limit.
	pacedBytes = 32 << 10
)

// downloader reads the files of another machine. An upload to a bucket reads a file twice, because its name is its checksum. The
// downloader therefore keeps it in a temporary file if there is room, and applies the rate limit to all that crosses the network.
type downloader struct {
	toBucket bool
	pace     *rate.Limiter
}

func newDownloader(cfg snapshot.TakeConfig) downloader {
	place, err := objects.Parse(cfg.URL) // snapshot.TakeFrom reports the error
	d := downloader{toBucket: err == nil && place.Dir == "", pace: rate.NewLimiter(rate.Inf, pacedBytes)}
	if d.toBucket && cfg.RateBytes > 0 {
		d.pace.SetLimit(rate.Limit(cfg.RateBytes))
	}
	return d
}

// open returns a reader with the content of a remote file.
func (d downloader) open(ctx context.Context, remote io.ReadSeeker, size int64) (io.ReadSeekCloser, error) {
	paced := pacedFile{remote, ctx, d.pace}
	if !d.toBucket || !hasTemporaryRoom(size) {
		return paced, nil
	}
	spool, err := os.CreateTemp("", "signpost-backup-")
	if err != nil {
		return paced, nil // a container may have no writable temporary directory
	}
	if err = os.Remove(spool.Name()); err == nil {
		_, err = io.Copy(spool, paced)
	}
	if err == nil {
		_, err = spool.Seek(0, io.SeekStart)
	}
	if err != nil {
		_ = spool.Close()
		return nil, err
	}
	return spool, nil
}

func hasTemporaryRoom(size int64) bool {
	usage, err := disk.Usage(os.TempDir())
	return err == nil && uint64(size) <= min(maxSpooledBytes, usage.Free/spoolDivisor)
}

type pacedFile struct {
	io.ReadSeeker
	ctx  context.Context
	pace *rate.Limiter
}

func (f pacedFile) Read(p []byte) (int, error) {
	n, err := f.ReadSeeker.Read(p[:min(len(p), pacedBytes)])
	if waitErr := f.pace.WaitN(f.ctx, n); waitErr != nil {
		return n, waitErr
	}
	return n, err
}

func (pacedFile) Close() error { return nil }
