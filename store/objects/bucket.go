package objects

import (
	"context"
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

// bucket stores files under a prefix in a bucket of an S3 server.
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
		err = nil // credentials that can read and write objects may lack permission for this check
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
		ctx, cancel := context.WithCancel(ctx) // stops the listing if the caller breaks early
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

// getError wraps err in ErrNotFound if it indicates a missing object, and otherwise returns it unchanged. AccessDenied
// is treated as a missing object, because S3 returns that code for a missing object if the client may not list the
// bucket.
func getError(err error) error {
	r := minio.ToErrorResponse(err)
	if r.StatusCode == http.StatusNotFound && r.Code != minio.NoSuchBucket ||
		r.StatusCode == http.StatusForbidden && r.Code == minio.AccessDenied {
		return fmt.Errorf("%w: %w", ErrNotFound, err)
	}
	return err
}
