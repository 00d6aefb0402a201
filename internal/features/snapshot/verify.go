package snapshot

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/network/objects"
	"github.com/signpost-index/signpost/internal/network/s3client"
)

// This file verifies the files that a snapshot reuses. Reading all of them would make each snapshot as expensive as a restore, so a
// snapshot reads those that were modified at the destination, and a share of the others. Any damage makes it read the rest.

const (
	// A snapshot verifies 1/verifyDivisor of the reused bytes, but at least minVerifiedBytes. Daily snapshots therefore cover a large
	// store in a month.
	verifyDivisor    = 30
	minVerifiedBytes = 1 << 30

	verifyBufferBytes = 256 << 10
)

// verifyReused verifies the given files of a new snapshot, unless this Take has copied them. It returns the checksums of those that must
// be copied again.
func (t *taker) verifyReused(ctx context.Context, files []File) (damaged []string, err error) {
	var reused []File
	seen := map[string]bool{emptySum: true}
	for _, f := range files {
		if !seen[f.SHA256] && !t.copied[f.SHA256] {
			f.Verified = t.verified[f.SHA256]
			reused = append(reused, f)
		}
		seen[f.SHA256] = true
	}
	due, rest := selectDue(reused, t.stored, t.minVerifiedBytes, time.Now())
	if damaged, err = t.findDamaged(ctx, due); err != nil || len(damaged) == 0 && !t.hasLostFiles {
		return nil, err
	}
	more, err := t.findDamaged(ctx, rest)
	return append(damaged, more...), err
}

// selectDue splits the reused files into those that a snapshot must verify and the rest. The former are the files that were modified at
// the destination after their last verification, and those whose verification is oldest.
func selectDue(reused []File, stored map[string]objects.Info, minBytes int64, now time.Time) (due, rest []File) {
	budget := max(minBytes, Manifest{Files: reused}.Bytes()/verifyDivisor)
	slices.SortFunc(reused, func(a, b File) int { return cmp.Or(a.Verified.Compare(b.Verified), cmp.Compare(a.SHA256, b.SHA256)) })
	for _, f := range reused {
		// A time in the future comes from a wrong clock, and would make every snapshot read the file.
		modified := stored[f.SHA256].Modified
		switch {
		case !f.Verified.IsZero() && modified.After(f.Verified) && !modified.After(now):
			due = append(due, f)
		case budget > 0:
			budget -= f.Bytes
			due = append(due, f)
		default:
			rest = append(rest, f)
		}
	}
	return due, rest
}

// findDamaged reads the stored files, and returns the checksums of those that a restore could not use.
func (t *taker) findDamaged(ctx context.Context, files []File) (damaged []string, err error) {
	pace := rate.NewLimiter(rate.Inf, verifyBufferBytes)
	if t.cfg.RateBytes > 0 {
		pace.SetLimit(rate.Limit(t.cfg.RateBytes))
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(workers)
	for _, f := range files {
		g.Go(func() error {
			name := path.Join(filesDir, f.SHA256)
			err := t.place.retry(ctx, func() error { return t.place.verify(ctx, f, pace) })
			isOutage := err != nil && t.place.dir == "" && !errors.Is(err, ErrDamaged) && t.place.mayBeTransient(err)
			if isOutage || ctx.Err() != nil {
				return fmt.Errorf("verify %s: %w", name, cmp.Or(err, ctx.Err()))
			}
			if s3client.IsArchived(err) {
				// Copying the file again would defeat the lifecycle rule. It counts as verified, so that the others get their turn.
				t.noteArchived(name, err)
				err = nil
			}
			if err != nil {
				t.cfg.Logger.Warn("a file of the backup is damaged or unreadable; copying it again", "file", name, "err", err)
			}
			t.mu.Lock()
			defer t.mu.Unlock()
			if err != nil {
				damaged = append(damaged, f.SHA256)
			} else {
				t.verified[f.SHA256] = time.Now().UTC()
			}
			return nil
		})
	}
	err = g.Wait()
	return damaged, err
}

// noteArchived logs the first archived file that a snapshot meets.
func (t *taker) noteArchived(name string, err error) {
	t.archivedWarning.Do(func() {
		t.cfg.Logger.Warn("the bucket has archived files of the backup; they are not verified, and a restore must retrieve them first",
			"file", name, "err", err)
	})
}

// verify reads a stored file, and compares it with its entry in a manifest.
func (p *place) verify(ctx context.Context, f File, pace *rate.Limiter) error {
	r, err := p.Get(ctx, path.Join(filesDir, f.SHA256), 0)
	if err != nil {
		return err
	}
	defer r.Close()
	hash, buffer := sha256.New(), make([]byte, verifyBufferBytes)
	for left := f.Bytes + 1; left > 0; { // the extra byte detects a file that is too long
		n, err := r.Read(buffer[:min(left, verifyBufferBytes)])
		hash.Write(buffer[:n])
		left -= int64(n)
		if err == io.EOF {
			break
		}
		if err := cmp.Or(err, pace.WaitN(ctx, n)); err != nil {
			return err
		}
	}
	if hex.EncodeToString(hash.Sum(nil)) != f.SHA256 {
		return fmt.Errorf("%w: the file does not match its checksum", ErrDamaged)
	}
	return nil
}
