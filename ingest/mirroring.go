package ingest

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/mirror"
)

const (
	// maxUploads limits the concurrent uploads of mirror files. At the limit, ingest waits for one to finish.
	maxUploads = 8
	// uploadTimeout limits the duration of one upload.
	uploadTimeout = 10 * time.Minute
)

// mirrorFiles holds the mirror files of one ad: one to read from Config.MirrorFrom and one to write to Config.Mirror.
// Both are optional, and mirror errors never fail the ad. After a read error, the block is fetched from the publisher.
// After a write error, the ad is missing from the mirror.
type mirrorFiles struct {
	l     *lane
	ad    cid.Cid
	read  *mirror.Entries
	tried bool // opening the file in Config.MirrorFrom has been attempted
	write *mirror.Writer
}

// startMirrorFile starts writing the mirror file for an ad, if a mirror is configured. entriesRoot must be
// schema.NoEntries if the ad has no entries or they have no effect.
func (l *lane) startMirrorFile(j job, entriesRoot cid.Cid) *mirrorFiles {
	m := &mirrorFiles{l: l, ad: j.Ad}
	if l.i.cfg.Mirror == nil || j.raw == nil {
		return m
	}
	l.releaseCPU()
	var err error
	if m.write, err = l.i.cfg.Mirror.Create(j.Ad, entriesRoot); err != nil {
		m.writeFailed(err)
	}
	m.appendBlock(j.Ad, j.raw)
	return m
}

// fetch returns an entries block from the mirror, and reports whether it was found.
func (m *mirrorFiles) fetch(ctx context.Context, c cid.Cid) (ipnihttp.Block, bool) {
	if m == nil || m.l.i.cfg.MirrorFrom == nil {
		return ipnihttp.Block{}, false
	}
	if !m.tried {
		m.tried = true
		var err error
		if m.read, err = m.l.i.cfg.MirrorFrom.Entries(ctx, m.ad); err != nil {
			m.l.i.mirrorReadFailed(m.ad, err)
		}
	}
	if m.read == nil {
		return ipnihttp.Block{}, false
	}
	b, err := m.read.Block(c)
	if err != nil {
		m.l.i.mirrorReadFailed(c, err)
		return ipnihttp.Block{}, false
	}
	m.l.i.metrics.mirrorBlocks.Inc()
	return ipnihttp.Block{Bytes: b}, true
}

// appendBlock appends a block to the mirror file. The caller must have verified the block.
func (m *mirrorFiles) appendBlock(c cid.Cid, block []byte) {
	if m == nil || m.write == nil {
		return
	}
	if err := m.write.Block(c, block); err != nil {
		m.write.Abort()
		m.write = nil
		m.writeFailed(err)
	}
}

// commit commits the mirror file in the background. It is called after the ad has been applied.
func (m *mirrorFiles) commit(ctx context.Context) {
	if m.write == nil {
		return
	}
	m.l.releaseCPU()
	w, i := m.write, m.l.i
	m.write = nil
	if err := i.uploads.Acquire(ctx, 1); err != nil {
		w.Abort()
		return
	}
	i.wg.Go(func() {
		defer i.uploads.Release(1)
		ctx, cancel := context.WithTimeout(i.ctx, uploadTimeout)
		defer cancel()
		if err := w.Commit(ctx); err != nil {
			m.writeFailed(err)
			return
		}
		i.mirrorWrites.End()
		i.metrics.mirrorFiles.Inc()
	})
}

// close closes the reader. It also discards the file being written, unless that file has been committed.
func (m *mirrorFiles) close() {
	if m.write != nil {
		m.write.Abort()
	}
	if m.read != nil {
		_ = m.read.Close()
	}
}

func (m *mirrorFiles) writeFailed(err error) {
	m.l.i.metrics.mirrorFailed.Inc()
	level := m.l.i.mirrorWrites.Fail(slog.LevelWarn)
	m.l.i.log.Log(m.l.i.ctx, level, "cannot write ad to the mirror", "publisher", m.l.publisher, "ad", m.ad, "err", err)
}

// mirrorReadFailed records a failed read from the mirror. A missing file is not a failure.
func (i *Ingester) mirrorReadFailed(c cid.Cid, err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	if errors.Is(err, mirror.ErrNotFound) {
		i.mirrorReads.End()
		return
	}
	i.metrics.mirrorUnread.Inc()
	i.log.Log(i.ctx, i.mirrorReads.Fail(slog.LevelWarn), "cannot read the mirror; fetching from the publisher", "cid", c, "err", err)
}

// mirrorAd returns an ad's block from the mirror, and reports whether it was found.
func (s *session) mirrorAd(ctx context.Context, c cid.Cid) ([]byte, bool) {
	if s.i.cfg.MirrorFrom == nil {
		return nil, false
	}
	b, err := s.i.cfg.MirrorFrom.Ad(ctx, c)
	if err != nil {
		s.i.mirrorReadFailed(c, err)
		return nil, false
	}
	s.i.mirrorReads.End()
	s.i.metrics.mirrorBlocks.Inc()
	return b, true
}

// mirrorHead updates the head of the publisher's chain in the mirror. It writes the newest ad that is done and has no
// unfinished ads before it, counting only durable progress.
func (s *session) mirrorHead(ctx context.Context) {
	if s.i.cfg.Mirror == nil {
		return
	}
	mark := s.i.cfg.Store.DurableProgressSummary(s.publisher).Mark.Ad
	if !mark.Defined() || mark == s.w.mirrored {
		return
	}
	if err := s.i.cfg.Mirror.SetHead(ctx, s.publisher, mark); err != nil {
		if ctx.Err() == nil {
			s.i.metrics.mirrorFailed.Inc()
			s.i.log.Log(ctx, s.i.mirrorWrites.Fail(slog.LevelWarn),
				"cannot write head to the mirror", "publisher", s.publisher, "head", mark, "err", err)
		}
		return
	}
	s.w.mirrored = mark
}
