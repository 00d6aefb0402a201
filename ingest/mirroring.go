package ingest

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/features/mirror"
)

// mirrorFiles holds the mirror files of one ad: one to read from Config.MirrorFrom and one to write to Config.Mirror.
// Both are optional, and mirror errors never fail the ad. After a read error, the block is fetched from the publisher.
// After a write error, the ad is missing from the mirror.
type mirrorFiles struct {
	l        *lane
	ad       cid.Cid
	read     *mirrorEntries
	readErr  error // of the last read
	write    *mirror.Writer
	writeErr error // why write is nil
}

// startMirrorFile starts writing the mirror file for an ad, if a mirror is configured. entriesRoot must be
// schema.NoEntries if the ad has no entries or they have no effect.
func (l *lane) startMirrorFile(j job, entriesRoot cid.Cid) *mirrorFiles {
	m := &mirrorFiles{l: l, ad: j.id}
	if l.i.cfg.Mirror == nil || j.raw == nil {
		return m
	}
	l.releaseCPU()
	m.write, m.writeErr = l.i.cfg.Mirror.Create(j.id, entriesRoot)
	m.appendBlock(j.id, j.raw)
	return m
}

// appendBlock appends a block to the mirror file. The caller must have verified the block.
func (m *mirrorFiles) appendBlock(c cid.Cid, block []byte) {
	if m == nil || m.write == nil {
		return
	}
	if m.writeErr = m.write.Block(c, block); m.writeErr != nil {
		m.write.Abort()
		m.write = nil
	}
}

// commit queues the mirror file for its upload. It is called after the ad has been applied.
func (m *mirrorFiles) commit() {
	to := m.l.i.cfg.Mirror
	if to == nil {
		return
	}
	m.l.releaseCPU()
	switch {
	case m.write != nil:
		m.write.Enqueue(m.l.publisher)
	case m.writeErr != nil:
		to.Missed(m.l.publisher, m.ad, m.writeErr)
	default:
		to.Missed(m.l.publisher, m.ad, errors.New("the ad was interrupted, and only the rest of its entries was fetched again"))
	}
}

// close closes the reader. It also discards the file being written, unless that file has been committed.
func (m *mirrorFiles) close() {
	if m.write != nil {
		m.write.Abort()
	}
	m.closeReader()
}

func (m *mirrorFiles) closeReader() {
	if m.read != nil {
		go m.read.close() // an abandoned read may still be running
		m.read = nil
	}
}

// entryBlock reads an entries block from the mirror. After an error, the rest of the ad comes from the publisher, unless
// the mirror was only skipped and the publisher fails.
func (m *mirrorFiles) entryBlock(ctx context.Context, c cid.Cid) ([]byte, error) {
	if m == nil {
		return nil, mirror.ErrNotFound
	}
	retry := errors.Is(m.readErr, errMirrorSkipped) && m.l.needsMirror.Load()
	if m.readErr != nil && !retry {
		return nil, m.readErr
	}
	if m.read == nil {
		m.read = &mirrorEntries{from: m.l.i.cfg.MirrorFrom, ad: m.ad}
	}
	entries, i := m.read, m.l.i
	block, err := m.l.readMirror(ctx, c, mirrorRead{healthy: mirrorWait, get: func() ([]byte, error) { return entries.block(i.ctx, c) }})
	if m.readErr = err; err != nil {
		m.closeReader()
	}
	return block, err
}

// mirrorEntries is a mirror file that is opened by its first read. Each read runs in its own goroutine.
type mirrorEntries struct {
	from *mirror.Mirror
	ad   cid.Cid

	mu   sync.Mutex // makes close wait for an abandoned read; ingest never waits for it
	file *mirror.Entries
	err  error
}

func (e *mirrorEntries) block(ctx context.Context, c cid.Cid) ([]byte, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.file == nil && e.err == nil {
		e.file, e.err = e.from.Entries(ctx, e.ad)
	}
	if e.err != nil {
		return nil, e.err
	}
	return e.file.Block(c)
}

func (e *mirrorEntries) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.err = mirror.ErrNotFound
	if e.file != nil {
		_ = e.file.Close()
	}
}

// mirrorAd reads an ad's block from the mirror.
func (s *session) mirrorAd(ctx context.Context, c cid.Cid) ([]byte, error) {
	return s.readMirror(ctx, c, mirrorRead{healthy: mirrorAdTime, get: func() ([]byte, error) { return s.i.cfg.MirrorFrom.Ad(s.i.ctx, c) }})
}

// readMirror reads block c through the gate, and records the result. A missing file is not a failure.
func (s *session) readMirror(ctx context.Context, c cid.Cid, r mirrorRead) ([]byte, error) {
	i := s.i
	r.needed, r.misses = s.needsMirror.Load(), &s.st.mirrorMisses
	block, err := i.mirrorGate.read(ctx, r)
	switch {
	case err == nil:
		i.mirrorReads.End()
		i.metrics.mirrorBlocks.Inc()
		return block, nil
	case errors.Is(err, mirror.ErrSuspended): // the failure that caused it has been reported
	case errors.Is(err, mirror.ErrNotFound):
		i.mirrorReads.End()
	case err != errMirrorSkipped && ctx.Err() == nil: // a timeout wraps errMirrorSkipped, and is a failure
		i.metrics.mirrorUnread.Inc()
		i.log.Log(ctx, i.mirrorReads.Fail(slog.LevelWarn), "cannot read the mirror; fetching from the publisher", "cid", c, "err", err)
	}
	return nil, err
}

// fetchMirrored returns a block from the mirror or, failing that, from the publisher. The caller must release it.
func (s *session) fetchMirrored(
	ctx context.Context, c cid.Cid, hint ipnihttp.Hint, memory *ipnihttp.Budget, fromMirror func(context.Context, cid.Cid) ([]byte, error),
) (ipnihttp.Block, error) {
	if s.i.cfg.MirrorFrom == nil {
		return s.fetch(ctx, c, hint, memory)
	}
	mirrored, mirrorErr := fromMirror(ctx, c)
	if mirrorErr == nil {
		return ipnihttp.Block{Bytes: mirrored}, nil
	}
	block, err := s.fetch(ctx, c, hint, memory)
	s.needsMirror.Store(err != nil)
	if err != nil && errors.Is(mirrorErr, errMirrorSkipped) {
		if mirrored, mirrorErr = fromMirror(ctx, c); mirrorErr == nil {
			return ipnihttp.Block{Bytes: mirrored}, nil
		}
	}
	return block, err
}

// prefersMirror reports whether blocks are requested from the mirror first. Batch requests to the publisher are then
// not used.
func (s *session) prefersMirror() bool {
	i := s.i
	return i.cfg.MirrorFrom != nil && i.mirrorGate.works() && (s.needsMirror.Load() || i.mirrorGate.isOpen(&s.st.mirrorMisses))
}

// mirrorHead queues an update of the head of the publisher's chain in the mirror. The head is the newest ad that is done
// and has no unfinished ads before it. It is durable before it is queued.
func (s *session) mirrorHead() {
	if s.i.cfg.Mirror == nil {
		return
	}
	st := s.i.cfg.Store
	mark := st.ProgressSummary(s.publisher).Mark.Ad
	if !mark.Defined() || mark == s.w.mirrored {
		return
	}
	// No further session may follow, so wait for the disk. If the store has failed, its recovery starts another session.
	if st.DurableProgressSummary(s.publisher).Mark.Ad == mark || st.Sync() == nil {
		s.i.cfg.Mirror.EnqueueHead(s.publisher, mark)
		s.w.mirrored = mark
	}
}
