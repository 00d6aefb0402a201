package find

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"

	"github.com/signpost-index/signpost/internal/network/deadconn"
	"github.com/signpost-index/signpost/internal/network/fastpath"
)

const (
	// lineRetry is the delay before redialing after the server refused a multiplexed connection, and lineRedial is the
	// delay after a network error.
	lineRetry  = 10 * time.Second
	lineRedial = time.Second
	lineDial   = 5 * time.Second
	// lineNudge is the longest time for which a lookup waits for its answer without also watching its context. A select
	// statement that includes the context costs as much as the rest of the lookup, so only slow lookups use one.
	lineNudge = 20 * time.Millisecond
	// maxBypassed is the number of lookups that use HTTP while a connection is being dialed. Further ones wait for the connection, because
	// hundreds of simultaneous TLS handshakes would make a busy server look dead.
	maxBypassed = 16
)

// errByHTTP reports that a lookup must be retried over HTTP.
var errByHTTP = errors.New("the lookup must be retried over HTTP")

// errLineRefused reports that the server responded, but did not accept a multiplexed connection.
var errLineRefused = errors.New("the server refused a multiplexed connection")

// UseLine makes the client send lookups over one multiplexed connection. This requires a server that accepts the token
// or allows anonymous connections. The token may be empty. Lookups that fail or have large results are retried over
// HTTP. A connection that is unresponsive for two seconds is replaced. Call UseLine before the first lookup.
//
// This is an implementation detail of Signpost.
func (c *Client) UseLine(token string) { c.line = &lineKeeper{c: c, token: token} }

// lineKeeper maintains the multiplexed connection to one server, and redials it when necessary.
type lineKeeper struct {
	c     *Client
	token string

	mu      sync.Mutex
	now     *line
	dialing bool
	after   time.Time // earliest time of the next dial
	closed  bool

	dialed   chan struct{} // closed when the last dial has ended
	bypassed int           // lookups that have found no connection during that dial
}

// get returns the current connection. If there is none, it starts to dial and returns nil. It never blocks.
func (k *lineKeeper) get() *line {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.now != nil && !k.now.ended() {
		return k.now
	}
	k.startDial(nil)
	return nil
}

// awaitDial waits until the current dial or ctx has ended, if there is no connection and enough lookups already use HTTP instead.
func (k *lineKeeper) awaitDial(ctx context.Context) {
	if k.get() != nil {
		return
	}
	k.mu.Lock()
	k.bypassed++
	dialed, waits := k.dialed, k.dialing && k.bypassed > maxBypassed
	k.mu.Unlock()
	if waits {
		select {
		case <-dialed:
		case <-ctx.Done():
		}
	}
}

// replace starts to dial a replacement for an unresponsive connection.
func (k *lineKeeper) replace(silent *line) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.now != silent || k.dialing {
		return
	}
	if !k.startDial(silent) {
		silent.retire()
		k.now = nil
	}
}

// startDial starts a dial and returns true. It returns false instead if a dial is in progress, the retry delay has not
// elapsed, or the keeper is closed. The caller must hold k.mu.
func (k *lineKeeper) startDial(silent *line) bool {
	if k.dialing || k.closed || time.Now().Before(k.after) {
		return false
	}
	k.dialing, k.dialed, k.bypassed = true, make(chan struct{}), 0
	go k.dial(silent)
	return true
}

// dial opens a connection and makes it the current one. The argument is the unresponsive connection to replace, or nil.
// If the dial fails, the old connection stays in use only if the server has answered on it in the meantime.
func (k *lineKeeper) dial(silent *line) {
	l, err := k.open(silent != nil)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dialing = false
	close(k.dialed)
	switch {
	case errors.Is(err, errLineRefused):
		k.after = time.Now().Add(lineRetry)
	case err != nil:
		k.after = time.Now().Add(lineRedial)
	case k.closed:
		l.end()
		return
	}
	if silent != nil {
		if err != nil && !silent.isSilent() {
			return
		}
		silent.retire()
	}
	k.now = l
}

// open requests a multiplexed connection. If it is replacing an unresponsive connection, it discards the idle HTTP
// connections to the server instead of using one, because the network has probably dropped them too.
func (k *lineKeeper) open(replacing bool) (*line, error) {
	req, err := http.NewRequest(http.MethodGet, k.c.base.JoinPath(linePath).String(), nil)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	if k.token != "" {
		req.Header.Set("Authorization", "Bearer "+k.token)
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", lineProtocol)
	var socket net.Conn
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		socket = got.Conn
		if replacing && got.WasIdle {
			deadconn.Discard(got)
		}
	}})
	late := time.AfterFunc(lineDial, cancel)
	defer late.Stop()
	// Use only the transport, because the client's overall timeout must not apply to a long-lived connection.
	resp, err := (&http.Client{Transport: k.c.http.Transport}).Do(req.WithContext(ctx))
	if err != nil {
		cancel()
		return nil, err
	}
	conn, ok := resp.Body.(io.ReadWriteCloser)
	if !late.Stop() || resp.StatusCode != http.StatusSwitchingProtocols || !ok {
		_ = resp.Body.Close()
		cancel()
		return nil, errLineRefused
	}
	deadconn.AllowBackpressure(socket) // do not disconnect an overloaded server that stops reading
	// It is safe to bypass resp.Body. It has buffered nothing, because the server sends nothing before the first
	// request.
	if raw := fastpath.RawConn(socket); raw != socket {
		conn = raw
	}
	l := newLine(conn, cancel)
	go l.read()
	go l.monitor(k.replace)
	return l, nil
}

// close closes the current connection and prevents new ones. A replaced connection closes when its pending lookups have
// finished.
func (k *lineKeeper) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed = true
	if k.now != nil {
		k.now.end()
		<-k.now.done
	}
}

// line is the client's end of a multiplexed connection.
type line struct {
	conn   io.ReadWriteCloser
	out    outbox
	cancel context.CancelFunc
	done   chan struct{} // closed when the read method returns

	mu      sync.Mutex
	next    uint32
	waiting map[uint32]*lineLookup // pending lookups by ID
	nudging bool                   // a timer will wake the pending lookups (see line.nudge)
	over    bool

	// See linebatch.go.
	unsent    int // requests since the last flush
	holding   bool
	holdTimer *time.Timer

	heard      bool // an answer has arrived since the monitor's last tick
	quietTicks int  // consecutive ticks without an answer
	retired    bool // new lookups no longer use this connection
}

func newLine(conn io.ReadWriteCloser, cancel context.CancelFunc) *line {
	return &line{
		conn:    conn,
		out:     outbox{to: conn, maxBacklog: maxLineBacklog},
		cancel:  cancel,
		waiting: make(map[uint32]*lineLookup),
		done:    make(chan struct{}),
	}
}

func (l *line) ended() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.over
}

// end closes the connection. Pending lookups fall back to HTTP.
func (l *line) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over {
		return
	}
	l.over = true
	l.cancel()
	_ = l.conn.Close()
	for id, p := range l.waiting {
		delete(l.waiting, id)
		p.deliver(nil)
	}
}

// nudge wakes all pending lookups, so that slow ones start to watch their contexts. It also writes any queued requests,
// because the lookup that is responsible for writing them may be blocked on another connection.
func (l *line) nudge() {
	l.mu.Lock()
	l.nudging = len(l.waiting) > 0
	if l.nudging {
		time.AfterFunc(lineNudge, l.nudge)
	}
	for _, p := range l.waiting {
		if len(p.signals) == 0 {
			p.signals <- false
		}
	}
	l.mu.Unlock()
	l.flush()
}

// giveUp stops waiting for the answer to a lookup.
func (l *line) giveUp(id uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.waiting, id)
}

// register assigns a request ID to the lookup p, and registers p to receive the answer. It returns false if the
// connection has ended.
func (l *line) register(p *lineLookup) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over {
		return false
	}
	for l.next++; l.next == heartbeatID || l.waiting[l.next] != nil; l.next++ {
	}
	p.id = l.next
	l.waiting[p.id] = p
	l.unsent++
	if !l.nudging {
		l.nudging = true
		time.AfterFunc(lineNudge, l.nudge)
	}
	return true
}

// read delivers each answer to the lookup that is waiting for it, until the connection fails.
func (l *line) read() {
	defer close(l.done)
	defer l.end()
	r := bufio.NewReaderSize(l.conn, 16<<10)
	var head [answerHeader - 1]byte
	for {
		_, err := io.ReadFull(r, head[:])
		n := binary.BigEndian.Uint32(head[4:])
		if err != nil || n > maxLineAnswer {
			return
		}
		b := make([]byte, 1+n)
		if _, err := io.ReadFull(r, b); err != nil {
			return
		}
		id := binary.BigEndian.Uint32(head[:])
		l.mu.Lock()
		p := l.waiting[id]
		delete(l.waiting, id)
		l.heard = true
		l.endHold()
		l.mu.Unlock()
		if p != nil {
			p.deliver(b)
		}
	}
}
