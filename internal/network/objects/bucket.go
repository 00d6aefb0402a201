package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/network/s3client"
)

// bucket stores files under a prefix in a bucket of an S3 server.
type bucket struct {
	core         *minio.Core
	name, prefix string
	stall        time.Duration
	pace         *rate.Limiter
	transport    *http.Transport
	creds        *s3client.Credentials
	mayList      bool // the credentials are known to allow listing the bucket
}

func openBucket(ctx context.Context, p Place, cfg Config) (*bucket, error) {
	creds := s3client.NewCredentials()
	core, transport, err := p.connect(cfg.Stall, creds)
	if err != nil {
		return nil, err
	}
	b := &bucket{core: core, name: p.Bucket, stall: cfg.Stall, pace: newPace(cfg.RateBytes), transport: transport, creds: creds}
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
		return nil, fmt.Errorf("server %s: %w", p.Endpoint, creds.Explain(err))
	}
	b.mayList = is
	return b, nil
}

func (b *bucket) Close() { b.transport.CloseIdleConnections() }

func (b *bucket) Move(ctx context.Context, path, name string) error {
	return putFile(ctx, b, path, name)
}

// moveNew implements MoveNew with a conditional write.
func (b *bucket) moveNew(ctx context.Context, path, name string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	opts := minio.PutObjectOptions{ContentType: contentType}
	opts.SetMatchETagExcept("*")
	err = b.put(ctx, f, func(string) string { return name }, opts)
	switch s3client.Status(err) {
	case http.StatusPreconditionFailed:
		return nil
	case http.StatusNotImplemented, http.StatusBadRequest:
		return b.Move(ctx, path, name)
	}
	return b.creds.Explain(err)
}

// getFrom implements GetFrom for a positive offset.
func (b *bucket) getFrom(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	var opts minio.GetObjectOptions
	if err := opts.SetRange(offset, 0); err != nil {
		return nil, err
	}
	r, partial, err := b.get(ctx, name, 0, opts)
	if err != nil || partial {
		return r, err
	}
	return skip(r, offset)
}

func (b *bucket) Get(ctx context.Context, name string, limitBytes int64) (io.ReadCloser, error) {
	var opts minio.GetObjectOptions
	if limitBytes > 0 {
		if err := opts.SetRange(0, limitBytes-1); err != nil {
			return nil, err
		}
	}
	r, _, err := b.get(ctx, name, limitBytes, opts)
	return r, err
}

// get starts a download, and reports whether the server has applied a range.
func (b *bucket) get(ctx context.Context, name string, limitBytes int64, opts minio.GetObjectOptions) (io.ReadCloser, bool, error) {
	partial := false
	r, err := Paced(ctx, limitBytes, MaxTries*b.stall, b.stall, func(ctx context.Context) (io.ReadCloser, error) {
		body, _, header, err := b.core.GetObject(ctx, b.name, b.prefix+name, opts)
		if s3client.Status(err) == http.StatusRequestedRangeNotSatisfiable {
			return io.NopCloser(strings.NewReader("")), nil // the file ends before the range
		}
		partial = header.Get("Content-Range") != ""
		return body, b.getError(err)
	})
	return r, partial, err
}

func (b *bucket) Open(ctx context.Context, name string) (io.ReadSeekCloser, Info, error) {
	o, err := b.core.Client.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, Info{}, b.getError(err)
	}
	st, err := o.Stat()
	if err != nil {
		_ = o.Close()
		return nil, Info{}, b.getError(err)
	}
	return o, Info{name, st.Size, st.LastModified}, nil
}

func (b *bucket) List(ctx context.Context, folder string) iter.Seq2[Info, error] {
	prefix := b.prefix
	if folder != "" {
		prefix += folder + "/"
	}
	return func(yield func(Info, error) bool) {
		ctx, cancel := context.WithCancelCause(ctx) // stops the listing if the caller breaks early
		defer cancel(nil)
		watchdog := time.AfterFunc(MaxTries*b.stall, func() { cancel(ErrStalled) })
		defer watchdog.Stop()
		for o := range b.core.Client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
			watchdog.Stop()
			if o.Err != nil {
				yield(Info{}, cmp.Or(context.Cause(ctx), b.creds.Explain(o.Err)))
				return
			}
			if !yield(Info{strings.TrimPrefix(o.Key, b.prefix), o.Size, o.LastModified}, nil) {
				return
			}
			watchdog.Reset(MaxTries * b.stall)
		}
		if ctx.Err() != nil { // the listing may be incomplete
			yield(Info{}, context.Cause(ctx))
		}
	}
}

func (b *bucket) Has(ctx context.Context, name string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, MaxTries*b.stall)
	defer cancel()
	_, err := b.core.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
	if err = b.getError(err); errors.Is(err, ErrNotFound) {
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
	return b.creds.Explain(err)
}

// getError explains err, and wraps it in ErrNotFound if it indicates a missing object. If the client may not list the
// bucket, that includes AccessDenied, which S3 then returns for a missing object.
func (b *bucket) getError(err error) error {
	r := minio.ToErrorResponse(err)
	err = b.creds.Explain(err)
	if r.StatusCode == http.StatusNotFound && r.Code != minio.NoSuchBucket ||
		r.StatusCode == http.StatusForbidden && r.Code == minio.AccessDenied && !b.mayList {
		return fmt.Errorf("%w: %w", ErrNotFound, err)
	}
	return err
}
