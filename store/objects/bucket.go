package objects

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/time/rate"
)

// bucket is a part of a bucket of an S3 server. A file is one PUT of at most 5 GiB, which servers
// make visible whole or not at all; parts would leave something behind in a crash.
type bucket struct {
	core         *minio.Core
	name, prefix string
	stall        time.Duration
	pace         *rate.Limiter
	transport    *http.Transport
}

func openBucket(ctx context.Context, p Place, cfg Config) (*bucket, error) {
	core, transport, err := p.Connect(cfg.Stall)
	if err != nil {
		return nil, err
	}
	b := &bucket{core: core, name: p.Bucket, stall: cfg.Stall, pace: newPace(cfg.RateBytes), transport: transport}
	if p.Prefix != "" {
		b.prefix = p.Prefix + "/"
	}
	ctx, cancel := context.WithTimeout(ctx, MaxTries*b.stall)
	defer cancel()
	is, err := core.BucketExists(ctx, b.name)
	switch {
	case minio.ToErrorResponse(err).StatusCode == http.StatusForbidden:
		err = nil // a user who may read and write files may still be forbidden to ask
	case err == nil && !is:
		err = errors.New("no such bucket")
	}
	if err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

func (b *bucket) Close() { b.transport.CloseIdleConnections() }

// Put reads r twice: the server compares the bytes with their SHA-256.
func (b *bucket) Put(ctx context.Context, r io.ReadSeeker, name func(sum string) string) error {
	hash, source := sha256.New(), pacedSource{ctx, r, b.pace}
	n, err := io.Copy(hash, source)
	if err != nil {
		return err
	}
	sum := hex.EncodeToString(hash.Sum(nil))
	to := name(sum)
	if to == "" {
		return nil
	}
	if _, err := r.Seek(0, io.SeekStart); err != nil {
		return err
	}
	limit := b.stall + TimeFor(n)
	if b.pace != nil {
		limit += time.Duration(float64(n) / float64(b.pace.Limit()) * 8 * float64(time.Second)) // other uploads share the rate
	}
	ctx, cancel := context.WithTimeout(ctx, MaxTries*limit)
	defer cancel()
	body := struct { // it can be sent again from its beginning
		io.Reader
		io.Seeker
	}{source, r}
	_, err = b.core.PutObject(ctx, b.name, b.prefix+to, body, n, "", sum, minio.PutObjectOptions{
		ContentType: "application/octet-stream", DisableMultipart: true,
	})
	return err
}

func (b *bucket) Move(ctx context.Context, path, name string) error {
	return putFile(ctx, b, path, name)
}

func (b *bucket) Get(ctx context.Context, name string, limitBytes int64) (io.ReadCloser, error) {
	var opts minio.GetObjectOptions
	if limitBytes > 0 {
		if err := opts.SetRange(0, limitBytes-1); err != nil {
			return nil, err
		}
	}
	return Paced(ctx, limitBytes, MaxTries*b.stall, b.stall, func(ctx context.Context) (io.ReadCloser, error) {
		body, _, _, err := b.core.GetObject(ctx, b.name, b.prefix+name, opts)
		if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
			return io.NopCloser(strings.NewReader("")), nil // the file is empty
		}
		return body, getError(err)
	})
}

func (b *bucket) Open(ctx context.Context, name string) (io.ReadSeekCloser, Info, error) {
	o, err := b.core.Client.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, Info{}, getError(err)
	}
	st, err := o.Stat()
	if err != nil {
		_ = o.Close()
		return nil, Info{}, getError(err)
	}
	return o, Info{name, st.Size, st.LastModified}, nil
}

func (b *bucket) List(ctx context.Context, folder string) iter.Seq2[Info, error] {
	prefix := b.prefix
	if folder != "" {
		prefix += folder + "/"
	}
	return func(yield func(Info, error) bool) {
		ctx, cancel := context.WithCancel(ctx) // ends the listing
		defer cancel()
		for o := range b.core.Client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
			if o.Err != nil {
				yield(Info{}, o.Err)
				return
			}
			if !yield(Info{strings.TrimPrefix(o.Key, b.prefix), o.Size, o.LastModified}, nil) {
				return
			}
		}
	}
}

func (b *bucket) Has(ctx context.Context, name string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, MaxTries*b.stall)
	defer cancel()
	_, err := b.core.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
	if err = getError(err); errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

func (b *bucket) Remove(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, MaxTries*b.stall)
	defer cancel()
	err := b.core.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
	if minio.ToErrorResponse(err).StatusCode == http.StatusNotFound {
		return nil
	}
	return err
}

// getError is what to return for an error of a request for a file; nil for none. To a reader who
// may not list the bucket, S3 says of a missing file that access is denied.
func getError(err error) error {
	r := minio.ToErrorResponse(err)
	if r.StatusCode == http.StatusNotFound && r.Code != minio.NoSuchBucket || r.StatusCode == http.StatusForbidden && r.Code == minio.AccessDenied {
		return fmt.Errorf("%w: %w", ErrNotFound, err)
	}
	return err
}
