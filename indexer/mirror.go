package indexer

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"github.com/signpost-index/signpost/ingest/mirror"
)

// mirrorTimeout bounds finding out whether a mirror is there.
const mirrorTimeout = 30 * time.Second

// openMirrors opens what Config.MirrorTo and MirrorFrom name, once if they name the same,
// and prepares to serve the first of them.
func (ix *Indexer) openMirrors() error {
	ctx, cancel := context.WithTimeout(context.Background(), mirrorTimeout)
	defer cancel()
	var err error
	if url := ix.cfg.MirrorTo; url != "" {
		spool := filepath.Join(ix.cfg.DataDir, "mirror-spool")
		if ix.mirror, err = mirror.Open(ctx, mirror.Config{URL: url, SpoolDir: spool, Logger: ix.log}); err != nil {
			return err
		}
		ix.closers = append(ix.closers, ix.mirror.Close)
	}
	switch url := ix.cfg.MirrorFrom; url {
	case "":
	case ix.cfg.MirrorTo:
		ix.mirrorFrom = ix.mirror
	default:
		if ix.mirrorFrom, err = mirror.Open(ctx, mirror.Config{URL: url, Logger: ix.log}); err != nil {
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

// MirrorPath is where the listener Config.Mirror has the mirror's files.
const MirrorPath = mirror.Path
