package indexer

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/ingest/mirror"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
)

// mirrorSpoolDir is the subdirectory of the data directory in which files wait to be written to the mirror.
const mirrorSpoolDir = "mirror-spool"

// openMirrors opens Config.MirrorTo and Config.MirrorFrom, sharing one instance if they are equal. If there is a mirror
// listener, it also creates the handler, which serves MirrorTo if that is set, and MirrorFrom otherwise.
func (ix *Indexer) openMirrors() error {
	ctx := context.Background()
	var err error
	if url := ix.cfg.MirrorTo; url != "" {
		spool := filepath.Join(ix.cfg.DataDir, mirrorSpoolDir)
		if ix.mirror, err = mirror.Open(ctx, mirror.Config{URL: url, SpoolDir: spool, Optional: true, Logger: ix.log}); err != nil {
			return err
		}
		ix.closers = append(ix.closers, ix.mirror.Close)
	}
	switch url := ix.cfg.MirrorFrom; url {
	case "":
	case ix.cfg.MirrorTo:
		ix.mirrorFrom = ix.mirror
	default:
		if ix.mirrorFrom, err = mirror.Open(ctx, mirror.Config{URL: url, Optional: true, Logger: ix.log}); err != nil {
			return err
		}
		ix.closers = append(ix.closers, ix.mirrorFrom.Close)
	}
	if ix.cfg.Mirror == nil {
		return nil
	}
	ix.mirrorHandler, err = mirror.NewHandler(cmp.Or(ix.mirror, ix.mirrorFrom))
	return err
}

// mirrorCheck returns the health check of the mirrors. It does not access them.
func (ix *Indexer) mirrorCheck() health.Check {
	counters := ix.ingester.MirrorFailures()
	missed := &health.Growth{Within: recentWindow, Counters: counters[:1]}
	unread := &health.Growth{Within: recentWindow, Counters: counters[1:]}
	return health.Check{Code: health.MirrorFailing, Look: func(now time.Time) string {
		var details []string
		status := ix.mirror.Status()
		if status.Err != nil {
			details = append(details, fmt.Sprintf("--mirror is behind by %s: %v", text.Count(status.Queued, "advertisement"), status.Err))
		}
		if missed.Lately(now) > 0 {
			details = append(details, fmt.Sprintf("--mirror has missed %s: run %s for the publishers in %s",
				text.Count(int(status.Missed), "advertisement"), advice.AdResync, filepath.Join(ix.cfg.DataDir, mirrorSpoolDir, "missed")))
		}
		if err := ix.mirrorFrom.Status().Err; err != nil && ix.mirrorFrom != ix.mirror {
			details = append(details, fmt.Sprintf("--mirror-from: %v", err))
		}
		if n := unread.Lately(now); n > 0 {
			details = append(details, fmt.Sprintf("failed reads of --mirror-from: %.0f", n))
		}
		return strings.Join(details, "; ")
	}}
}

// MirrorPath is the path at which the listener Config.Mirror serves the mirror's files.
const MirrorPath = mirror.Path
