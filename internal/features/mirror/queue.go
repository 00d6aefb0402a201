package mirror

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	maxUploads = 32
	// maxQueued limits the number of files in the queue, and with it their memory and inodes.
	maxQueued = 100_000
	// maxRefusals is how often the upload of a file may fail while other uploads succeed.
	maxRefusals = 20

	retryMin = 200 * time.Millisecond
	retryMax = 30 * time.Second
	// stuckAfter is how long the queue may go without a completed upload before Status reports it.
	stuckAfter = 30 * time.Second
	// closeWithin is how long Close waits for uploads to finish, and then for canceled uploads to end.
	closeWithin = 500 * time.Millisecond
)

// queue moves complete files from the spool to the mirror in the background, so that writers never wait for the mirror.
// Failed uploads are retried, also after a restart. The mirror therefore misses a file only if the queue overflows, or
// if it keeps refusing that particular file.
type queue struct {
	m      *Mirror
	ctx    context.Context
	cancel context.CancelFunc
	idle   chan struct{} // signaled when the last worker ends

	mu         sync.Mutex // never held across I/O
	waiting    []*upload
	publishers map[peer.ID]*backlog
	workers    int
	files      int       // waiting or being uploaded
	written    uint64    // files uploaded
	progress   time.Time // when an upload last succeeded, or the queue stopped being empty
	failures   int       // consecutive
	err        error     // of the last upload
	suspended  error     // see Mirror.Limit
}

// backlog is the queued work of one publisher.
type backlog struct {
	uploads int
	head    cid.Cid // to be written when no uploads remain; may be undefined
}

func newQueue(m *Mirror) *queue {
	q := &queue{m: m, idle: make(chan struct{}, 1), publishers: make(map[peer.ID]*backlog)}
	q.ctx, q.cancel = context.WithCancel(context.Background())
	return q
}

// addFile queues a file, or discards it if the queue is full.
func (q *queue) addFile(u *upload) {
	q.mu.Lock()
	full := q.files >= maxQueued
	if !full {
		q.files++
		q.push(u)
	}
	q.mu.Unlock()
	if full {
		u.file.release()
		q.m.Missed(u.publisher, u.ad, ErrSpoolFull)
	}
}

// EnqueueHead is like [Mirror.SetHead], but writes the head in the background, after the publisher's queued files. A
// head that is still queued at Close is dropped.
func (m *Mirror) EnqueueHead(publisher peer.ID, head cid.Cid) {
	q := m.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if b := q.publishers[publisher]; b != nil {
		b.head = head
	} else if m.spool != nil {
		q.push(&upload{publisher: publisher, ad: head})
	}
}

// push adds an upload, and starts a worker if there is room for one. The caller holds mu.
func (q *queue) push(u *upload) {
	if q.publishers[u.publisher] == nil {
		q.publishers[u.publisher] = new(backlog)
	}
	q.publishers[u.publisher].uploads++
	q.waiting = append(q.waiting, u)
	if q.workers == 0 {
		q.progress = time.Now()
	}
	if q.workers < maxUploads {
		q.workers++
		go q.work()
	}
}

// pop removes and returns the first waiting upload, or nil. The caller holds mu.
func (q *queue) pop() *upload {
	if len(q.waiting) == 0 {
		return nil
	}
	u := q.waiting[0]
	q.waiting[0] = nil
	q.waiting = q.waiting[1:]
	return u
}

func (q *queue) work() {
	for {
		q.mu.Lock()
		u, err := q.pop(), q.suspended
		if u == nil || q.ctx.Err() != nil {
			q.workers--
			if q.workers == 0 {
				wait.Wake(q.idle)
			}
			q.mu.Unlock()
			return
		}
		q.mu.Unlock()
		if err == nil {
			err = u.run(q.ctx, q.m)
		}
		switch {
		case err != nil && q.ctx.Err() != nil: // the file stays in the spool for the next process
		case err == nil, errors.Is(err, ErrCorrupt), u.refusals == maxRefusals:
			q.finish(u, err)
		default:
			wait.For(q.ctx, q.retryLater(u, err))
		}
	}
}

// retryLater puts a failed upload at the end of the queue, and returns how long the worker should pause.
func (q *queue) retryLater(u *upload, err error) time.Duration {
	q.mu.Lock()
	if u.writtenAtFailure != q.written {
		u.writtenAtFailure = q.written
		u.refusals++
	}
	q.waiting = append(q.waiting, u)
	q.err = err
	q.failures++
	failures := q.failures
	q.mu.Unlock()
	if failures == 1 {
		q.m.cfg.Logger.Warn("cannot write to the mirror; files wait in the spool", "publisher", u.publisher, "ad", u.ad, "err", err)
	}
	return wait.Backoff(failures, retryMin, retryMax)
}

// finish ends an upload that is no longer waiting. If err is not nil, the mirror has missed it.
func (q *queue) finish(u *upload, err error) {
	if u.file != nil {
		u.file.release()
		if err != nil {
			q.m.Missed(u.publisher, u.ad, err)
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err == nil {
		q.progress, q.failures, q.err = time.Now(), 0, nil
	}
	if u.file != nil {
		q.files--
		if err == nil {
			q.written++
		}
	}
	b := q.publishers[u.publisher]
	b.uploads--
	if b.uploads > 0 {
		return
	}
	delete(q.publishers, u.publisher)
	if b.head.Defined() {
		q.push(&upload{publisher: u.publisher, ad: b.head})
	}
}

// Limit adapts a writable mirror to the available disk space. It limits the spool to spoolBytes, or to
// Config.MaxSpoolBytes if that is less, and discards queued files that no longer fit. If full is not nil, queued uploads
// are suspended for that reason until the next call.
func (m *Mirror) Limit(spoolBytes int64, full error) {
	if m.spool == nil {
		return
	}
	m.spool.maxBytes.Store(min(spoolBytes, m.cfg.MaxSpoolBytes))
	q := m.queue
	var evicted []*upload
	q.mu.Lock()
	q.suspended = full
	excess := m.spool.used.Load() - spoolBytes
	for n := len(q.waiting); n > 0 && excess > 0; n-- {
		u := q.pop()
		if u.file == nil {
			q.waiting = append(q.waiting, u)
			continue
		}
		excess -= u.file.sizeBytes
		evicted = append(evicted, u)
	}
	q.mu.Unlock()
	for _, u := range evicted {
		q.finish(u, ErrSpoolFull)
	}
}

// isSuspended reports whether Mirror.Limit has found the mirror to be full.
func (q *queue) isSuspended() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.suspended != nil
}

// close stops the workers. It abandons those that are blocked in a file system.
func (q *queue) close() {
	q.awaitIdle()
	q.cancel()
	q.awaitIdle()
}

func (q *queue) awaitIdle() {
	ctx, cancel := context.WithTimeout(context.Background(), closeWithin)
	defer cancel()
	for {
		q.mu.Lock()
		workers := q.workers
		q.mu.Unlock()
		if workers == 0 || !wait.Or(ctx, closeWithin, q.idle) {
			return
		}
	}
}

// Status describes the background work of a [Mirror].
type Status struct {
	Queued          int    // advertisements that wait to be written
	Written, Missed uint64 // advertisements since Open
	Err             error  // why the mirror is not open, or why queued files are not being written
}

// Status returns the current status without accessing the mirror. For a nil Mirror, it returns the zero Status.
func (m *Mirror) Status() Status {
	if m == nil {
		return Status{}
	}
	q := m.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	s := Status{Queued: q.files, Written: q.written, Missed: m.missed.count.Load()}
	l, lazy := m.files.(*lazyFiles)
	switch {
	case m.spoolErr != nil:
		s.Err = fmt.Errorf("%w; fix that and restart", m.spoolErr)
	case lazy && l.last.Load().err != nil:
		s.Err = l.last.Load().err
	case q.workers == 0:
	case q.err != nil:
		s.Err = q.err
	case time.Since(q.progress) >= stuckAfter:
		s.Err = fmt.Errorf("no upload has completed since %s", q.progress.UTC().Format(time.RFC3339))
	}
	return s
}
