package indexer

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"github.com/signpost-index/signpost/ingest/mirror"
)

// mirrorTimeout is the timeout for opening the mirrors.
const mirrorTimeout = 30 * time.Second

// openMirrors opens Config.MirrorTo and Config.MirrorFrom, sharing one instance if they are equal. If there is a mirror
// listener, it also creates the handler, which serves MirrorTo if that is set, and MirrorFrom otherwise.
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

// MirrorPath is the path at which the listener Config.Mirror serves the mirror's files.
const MirrorPath = mirror.Path
