package mirrorprune

import (
	"context"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/network/s3client"
)

const (
	// maxOutage is the longest outage of the mirror that a walk outlasts.
	maxOutage = 30 * time.Minute

	retryMin = 200 * time.Millisecond
	retryMax = 10 * time.Second
)

// patientFiles retries the transient errors of a mirror. S3 refuses requests while it adapts to a higher rate, so a long walk that
// started again after each refusal might never finish.
type patientFiles struct {
	files    Files
	patience time.Duration
}

func (p patientFiles) Read(ctx context.Context, ad cid.Cid) (f File, err error) {
	err = p.retry(ctx, func() (err error) {
		f, err = p.files.Read(ctx, ad)
		return err
	})
	return f, err
}

func (p patientFiles) WriteBare(ctx context.Context, name string, ad cid.Cid, block []byte) error {
	return p.retry(ctx, func() error { return p.files.WriteBare(ctx, name, ad, block) })
}

func (p patientFiles) Remove(ctx context.Context, name string) error {
	return p.retry(ctx, func() error { return p.files.Remove(ctx, name) })
}

func (p patientFiles) retry(ctx context.Context, do func() error) error {
	start := time.Now()
	for failures := 1; ; failures++ {
		err := do()
		if err == nil || !s3client.IsTransient(err) || time.Since(start) >= p.patience {
			return err
		}
		if !wait.For(ctx, wait.Backoff(failures, retryMin, retryMax)) {
			return err
		}
	}
}
