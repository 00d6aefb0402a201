package find

import (
	"bufio"
	"context"
	"crypto/subtle"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

const (
	maxLines       = 1024 // maximum number of open multiplexed connections
	maxLineWorkers = 128  // maximum number of workers per connection
	maxLineBatch   = 16   // maximum number of lookups in a batch, which is answered with one write
	lineIdle       = 2 * time.Minute
	workerIdle     = time.Second // a worker exits after being idle for this long
	// The goroutine that reads a connection normally answers lookups itself (inline). If two consecutive inline batches
	// each take longer than slowBatch, the store is probably reading from disk. The goroutine then passes a fixed
	// number of lookups (offloadedLookups) to workers, one at a time. One slow batch is not enough evidence, because
	// the process may just have been descheduled.
	slowBatch        = time.Millisecond
	offloadedLookups = 256
	// maxAnonymousLines is the maximum number of open multiplexed connections from clients without the token. It is low
	// enough that these clients cannot run more concurrent lookups than they could over HTTP. maxAnonymousBacklog
	// replaces maxLineBacklog for their connections.
	maxAnonymousLines   = 32
	maxAnonymousBacklog = 1 << 20
)

// serveLine upgrades a frontend's request to a multiplexed connection and serves lookups on it.
func (h *handler) serveLine(w http.ResponseWriter, r *http.Request) {
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	anonymous := !h.hasLineToken(r)
	// A proxy may limit or filter lookups, which it cannot do on a multiplexed connection.
	if anonymous && (!h.allowsAnonymousLines() || httpheader.IsProxied(r.Header)) {
		api.Error(w, http.StatusUnauthorized,
			"a multiplexed connection to this server requires the pool's index secret: start the frontend with --index-secret FILE")
		return
	}
	if r.Header.Get("Upgrade") != lineProtocol {
		api.Error(w, http.StatusUpgradeRequired, "want Upgrade: "+lineProtocol)
		return
	}
	slots, backlog := h.lines, maxLineBacklog
	if anonymous {
		slots, backlog = h.anonymousLines, maxAnonymousBacklog
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	default:
		w.Header().Set("Retry-After", "5")
		api.Error(w, http.StatusServiceUnavailable, "too many multiplexed connections")
		return
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		api.Error(w, http.StatusInternalServerError, "this connection cannot be upgraded to a multiplexed connection")
		return
	}
	defer conn.Close()
	l := &servedLine{
		h:         h,
		conn:      conn,
		anonymous: anonymous,
		work:      make(chan []byte),
		workers:   make(chan struct{}, maxLineWorkers),
		outbox:    outbox{to: conn, maxBacklog: backlog},
	}
	response := "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + lineProtocol + "\r\n"
	response += protocol.Header + ": " + protocol.Number + "\r\n"
	if id := w.Header().Get(protocol.ProcessHeader); id != "" {
		response += protocol.ProcessHeader + ": " + id + "\r\n"
	}
	l.send([]byte(response + "\r\n"))
	// At shutdown, stop reading. Lookups that were already read are still answered.
	defer context.AfterFunc(r.Context(), func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })()
	l.serve(r.Context(), buffered.Reader)
}

func (h *handler) hasLineToken(r *http.Request) bool {
	got, want := r.Header.Get("Authorization"), "Bearer "+h.cfg.LineToken
	return h.cfg.LineToken != "" && subtle.ConstantTimeCompare([]byte(got), []byte(want)) == 1
}

func (h *handler) allowsAnonymousLines() bool {
	return h.cfg.AllowAnonymousLines != nil && h.cfg.AllowAnonymousLines()
}

// servedLine is the server's end of a multiplexed connection.
//
// One goroutine reads lookups in batches. If no further input is waiting, that goroutine answers the batch itself,
// which avoids a goroutine switch. If more input is waiting, or recent lookups were slow, it passes the batch to a pool
// of workers.
type servedLine struct {
	h       *handler
	conn    net.Conn
	work    chan []byte   // passes batches to idle workers
	workers chan struct{} // semaphore with one element per worker
	finds   sync.WaitGroup
	// anonymous is set if the client has not presented the token.
	anonymous bool
	// The heartbeats flag is set once the client has sent a heartbeat.
	heartbeats atomic.Bool
	outbox
}

func (l *servedLine) serve(ctx context.Context, r *bufio.Reader) {
	// Lookups that were already read are answered even if ctx is canceled.
	ended := ctx
	ctx = context.WithoutCancel(ctx)
	defer l.finds.Wait()
	defer close(l.work)
	toOffload := 0 // number of upcoming lookups that must go to workers
	slow := false  // the previous inline batch took longer than slowBatch
	for {
		timeout := lineIdle
		if l.heartbeats.Load() {
			timeout = heartbeatTimeout
		}
		_ = l.conn.SetReadDeadline(time.Now().Add(timeout))
		if ended.Err() != nil { // shutting down: restore the expired deadline, which the call above may have replaced
			_ = l.conn.SetReadDeadline(time.Unix(1, 0))
		}
		most := maxLineBatch
		if toOffload > 0 {
			most = 1
		}
		finds, err := readRequests(r, most)
		if err != nil || l.anonymous && !l.h.allowsAnonymousLines() {
			return
		}
		if len(finds) == findHeader { // a heartbeat needs no worker
			l.answer(ctx, finds)
			continue
		}
		if toOffload > 0 || r.Buffered() > 0 {
			toOffload = max(toOffload-1, 0)
			select {
			case l.work <- finds:
				continue
			default: // no worker is idle
			}
			select {
			case l.work <- finds:
			case l.workers <- struct{}{}:
				l.finds.Go(func() { l.worker(ctx, finds) })
			}
			continue
		}
		// No other lookups are waiting, so answering inline is cheaper than using a worker.
		before := slow
		slow = l.answer(ctx, finds) > slowBatch
		if slow && before {
			toOffload = offloadedLookups
		}
	}
}

// worker answers the given batch of lookups, and then further batches until it has been idle for the duration
// workerIdle. Reusing a worker avoids the cost of growing a new goroutine's stack.
func (l *servedLine) worker(ctx context.Context, finds []byte) {
	defer func() { <-l.workers }()
	for idle := time.NewTimer(workerIdle); finds != nil; {
		l.answer(ctx, finds)
		idle.Reset(workerIdle)
		select {
		case finds = <-l.work:
		case <-idle.C:
			return
		}
	}
}

// readRequests blocks until one request arrives. It returns the raw frames of that request and of any complete requests
// that are buffered after it. It returns at most limit requests.
func readRequests(r *bufio.Reader, limit int) ([]byte, error) {
	end := 0
	for n := 0; n < limit && (n == 0 || r.Buffered() >= end+findHeader); n++ {
		b, err := r.Peek(end + findHeader)
		if err != nil {
			return nil, err
		}
		size := int(binary.BigEndian.Uint16(b[end+4:]))
		if size > maxLineKey {
			return nil, ErrMalformed
		}
		if n > 0 && r.Buffered() < end+findHeader+size {
			break
		}
		end += findHeader + size
	}
	finds := make([]byte, end)
	_, err := io.ReadFull(r, finds)
	return finds, err
}

var answerBuffers = sync.Pool{New: func() any { return new([maxLineBatch * 256]byte) }}

// answer responds to the lookups and heartbeats that readRequests returned, with one write if the answers are short. It returns the
// time until the last write. That write wakes the client, which often takes the CPU if it runs on the same machine.
func (l *servedLine) answer(ctx context.Context, finds []byte) (took time.Duration) {
	start := time.Now()
	buffer := answerBuffers.Get().(*[maxLineBatch * 256]byte)
	defer answerBuffers.Put(buffer)
	b := buffer[:0]
	for len(finds) > 0 {
		end := findHeader + int(binary.BigEndian.Uint16(finds[4:]))
		id := binary.BigEndian.Uint32(finds)
		if end > findHeader {
			b = l.h.appendAnswer(ctx, b, id, finds[findHeader:end:end])
		} else {
			l.heartbeats.Store(true)
			b = appendAnswerHeader(b, id, kindByHTTP)
		}
		finds = finds[end:]
		if len(b) > maxLineAnswer || len(finds) == 0 {
			took = time.Since(start)
			l.send(b)
			b = b[:0]
		}
	}
	return took
}

// appendAnswer performs one lookup and appends its answer frame to the given buffer.
func (h *handler) appendAnswer(ctx context.Context, before []byte, id uint32, key []byte) (b []byte) {
	defer observe(h.metrics.line, time.Now())
	byHTTP := func() []byte { return appendAnswerHeader(before, id, kindByHTTP) }
	defer func() {
		if v := recover(); v != nil {
			h.log.Error("find panicked", "panic", v, "stack", string(debug.Stack()))
			b = byHTTP()
		}
	}()
	mh, err := userinput.MultihashFromBytes(key)
	if err != nil {
		return byHTTP()
	}
	answer, results := appendAnswerHeader(before, id, kindResults), 0
	fits := true
	query := selection.Query{Limit: maxLineResults, AllOrNothing: true, LocalOnly: true}
	omitted, err := h.source.Select(ctx, mh, query, func(r ProviderResult) bool {
		results++
		answer = r.appendBinary(answer)
		fits = results <= maxLineAnswer/64 && len(answer)-len(before) <= maxLineAnswer
		return fits
	})
	if err != nil || !fits || omitted != selection.Nothing {
		return byHTTP()
	}
	b = slices.Insert(answer, len(before)+answerHeader, binary.AppendUvarint(make([]byte, 0, 2), uint64(results))...)
	binary.BigEndian.PutUint32(b[len(before)+4:], uint32(len(b)-len(before)-answerHeader))
	h.metrics.results.Add(float64(results))
	if results == 0 {
		h.metrics.missed.Inc()
	}
	return b
}

// appendAnswerHeader appends an answer header with a payload length of 0.
func appendAnswerHeader(b []byte, id uint32, kind byte) []byte {
	b = binary.BigEndian.AppendUint32(b, id)
	return append(b, 0, 0, 0, 0, kind)
}
