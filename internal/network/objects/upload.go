package objects

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/network/s3client"
)

// A file of up to minPartBytes is uploaded with one PUT, and a larger one as a multipart upload, because S3 limits a
// request to 5 GiB. Either way the object becomes visible atomically. Parts are streamed from the file one after the
// other, so memory use does not depend on their size.
//
// Each request carries the MD5 and the SHA-256 of its body. Buckets with Object Lock require the Content-MD5 header,
// and the checksums make the server reject a file that changed after its name was derived from its content.
const (
	minPartBytes = 16 << 20
	// maxParts is the S3 limit on the number of parts in one upload.
	maxParts = 10_000

	// partTries is the maximum number of attempts to upload one part. Each attempt makes up to MaxTries requests. The
	// backoff between attempts starts at partBackoff and adds up to about 15 seconds, so that a short outage does not
	// restart the upload of a large file.
	partTries   = 6
	partBackoff = 500 * time.Millisecond

	// abortWithin is the timeout for the cleanup after a failed upload. It is short because the cleanup delays the exit
	// of an interrupted process.
	abortWithin = 10 * time.Second

	contentType = "application/octet-stream"
)

// A part is the range of a file that one request uploads.
type part struct {
	offset, size         int64
	md5Base64, sha256Hex string
}

// partSize returns the size of each part in the upload of a file. The last part may be smaller.
func partSize(fileSize int64) int64 {
	return max(minPartBytes, (fileSize+maxParts-1)/maxParts)
}

// Put reads r twice: first to compute the checksums, then to upload it. The rate limit applies to the upload.
func (b *bucket) Put(ctx context.Context, r io.ReadSeeker, name func(sum string) string) error {
	return b.creds.Explain(b.put(ctx, r, name, minio.PutObjectOptions{ContentType: contentType}))
}

// put implements Put. The options apply only to a file that fits in one request.
func (b *bucket) put(ctx context.Context, r io.ReadSeeker, name func(sum string) string, opts minio.PutObjectOptions) error {
	size, err := r.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	file := &seekingReaderAt{r: r}
	parts, sum, err := split(pacedSource{ctx, io.NewSectionReader(file, 0, size), nil}, size)
	if err != nil {
		return err
	}
	to := name(sum)
	if to == "" {
		return nil
	}
	if len(parts) > 1 {
		return b.putMultipart(ctx, b.prefix+to, file, parts)
	}
	ctx, cancel := context.WithTimeout(ctx, b.uploadTimeout(size))
	defer cancel()
	p := parts[0]
	_, err = b.core.PutObject(ctx, b.name, b.prefix+to, b.body(ctx, file, p), p.size, p.md5Base64, p.sha256Hex, opts)
	return err
}

// split reads a file of the given size. It returns the file's parts and the file's SHA-256 in hex. There is always at
// least one part.
func split(r io.Reader, size int64) (parts []part, sum string, err error) {
	whole := sha256.New()
	for offset := int64(0); offset < size || len(parts) == 0; offset += partSize(size) {
		p := part{offset: offset, size: min(partSize(size), size-offset)}
		partMD5, partSHA256 := md5.New(), sha256.New()
		if _, err := io.CopyN(io.MultiWriter(whole, partMD5, partSHA256), r, p.size); err != nil {
			return nil, "", fmt.Errorf("read the file to upload: %w", err)
		}
		p.md5Base64 = base64.StdEncoding.EncodeToString(partMD5.Sum(nil))
		p.sha256Hex = hex.EncodeToString(partSHA256.Sum(nil))
		parts = append(parts, p)
	}
	return parts, hex.EncodeToString(whole.Sum(nil)), nil
}

// putMultipart uploads a file in parts. If that fails or ctx ends, it aborts the upload, because the server would
// otherwise keep the parts, and charge for them, indefinitely.
func (b *bucket) putMultipart(ctx context.Context, key string, file io.ReaderAt, parts []part) error {
	startCtx, cancel := context.WithTimeout(ctx, MaxTries*b.stall)
	defer cancel()
	id, err := b.core.NewMultipartUpload(startCtx, b.name, key, minio.PutObjectOptions{ContentType: contentType})
	if err != nil {
		return fmt.Errorf("start multipart upload: %w", err)
	}
	err = b.putPartsAndComplete(ctx, key, id, file, parts)
	if err == nil {
		return nil
	}
	abortCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortWithin)
	defer cancel()
	abortErr := b.core.AbortMultipartUpload(abortCtx, b.name, key, id)
	if abortErr != nil && minio.ToErrorResponse(abortErr).Code != minio.NoSuchUpload {
		return fmt.Errorf("%w; the uploaded parts remain in the bucket: %v", err, abortErr)
	}
	return err
}

func (b *bucket) putPartsAndComplete(ctx context.Context, key, id string, file io.ReaderAt, parts []part) error {
	uploaded := make([]minio.CompletePart, len(parts))
	var size int64
	for n, p := range parts {
		etag, err := b.putPart(ctx, key, id, n+1, file, p)
		if err != nil {
			return fmt.Errorf("upload part %d of %d: %w", n+1, len(parts), err)
		}
		uploaded[n] = minio.CompletePart{PartNumber: n + 1, ETag: etag}
		size += p.size
	}
	// Scale the timeout with the file size, because some servers complete an upload by copying the parts into one file.
	ctx, cancel := context.WithTimeout(ctx, MaxTries*b.stall+TimeFor(size))
	defer cancel()
	if _, err := b.core.CompleteMultipartUpload(ctx, b.name, key, id, uploaded, minio.PutObjectOptions{}); err != nil {
		return fmt.Errorf("complete multipart upload: %w", err)
	}
	return nil
}

// putPart uploads one part, with retries, and returns its ETag.
func (b *bucket) putPart(ctx context.Context, key, id string, number int, file io.ReaderAt, p part) (etag string, err error) {
	// DisableContentSha256 only turns off the chunked signature, which not all servers accept for parts. The request is
	// signed with the checksum in Sha256Hex instead.
	opts := minio.PutObjectPartOptions{Md5Base64: p.md5Base64, Sha256Hex: p.sha256Hex, DisableContentSha256: true}
	for try := 1; ; try++ {
		tryCtx, cancel := context.WithTimeout(ctx, b.uploadTimeout(p.size))
		uploaded, err := b.core.PutObjectPart(tryCtx, b.name, key, id, number, b.body(tryCtx, file, p), p.size, opts)
		cancel()
		if err == nil || try == partTries || !s3client.IsTransient(err) {
			return uploaded.ETag, err
		}
		if !wait.For(ctx, wait.Backoff(try, partBackoff, time.Minute)) {
			return "", fmt.Errorf("%w; the last attempt failed: %w", ctx.Err(), err)
		}
	}
}

// uploadTimeout returns the time allowed for a request with a body of the given size, including the client's retries.
func (b *bucket) uploadTimeout(size int64) time.Duration {
	limit := b.stall + TimeFor(size)
	if b.pace != nil {
		const concurrentUploads = 8 // assumed number of uploads that share the rate limit
		limit += time.Duration(float64(size) / float64(b.pace.Limit()) * concurrentUploads * float64(time.Second))
	}
	return MaxTries * limit
}

// body returns the rate-limited body of a request. The body is seekable, which allows the client to retry the request.
func (b *bucket) body(ctx context.Context, file io.ReaderAt, p part) io.ReadSeeker {
	section := io.NewSectionReader(file, p.offset, p.size)
	return struct {
		io.Reader
		io.Seeker
	}{pacedSource{ctx, section, b.pace}, section}
}

// seekingReaderAt gives each request its own position in a file. It needs a lock because the HTTP transport may still
// read the body of a failed request when the next one starts.
type seekingReaderAt struct {
	mu sync.Mutex
	r  io.ReadSeeker
}

func (s *seekingReaderAt) ReadAt(b []byte, offset int64) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := s.r.Seek(offset, io.SeekStart); err != nil {
		return 0, err
	}
	return io.ReadFull(s.r, b)
}
