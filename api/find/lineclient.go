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

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/rawio"
)

const (
	// lineRetry is how long a server that takes no line is not asked for one.
	lineRetry = 10 * time.Second
	lineDial  = 5 * time.Second
	// lineSilent is how long the server may be silent while a find waits for its answer.
	lineSilent = 2 * time.Second
	// lineNudge is the longest time that a find waits for its answer alone. Then it waits for its context
	// too, which costs as much as the rest of the find.
	lineNudge = 20 * time.Millisecond
)

// errByHTTP: a find has to be asked by HTTP.
var errByHTTP = errors.New("ask by HTTP")

// UseLine sends finds on one connection if the server accepts this token. Long answers
// and errors still come by HTTP. Call it before the first find.
func (c *Client) UseLine(token string) { c.line = &lineKeeper{c: c, token: token} }

// lineKeeper holds the line to a server.
type lineKeeper struct {
	c     *Client
	token string

	mu      sync.Mutex
	now     *line
	dialing bool
	after   time.Time // when to try again
	closed  bool
}

// get is the line, nil if there is none now. It never waits.
func (k *lineKeeper) get() *line {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.now != nil && !k.now.ended() {
		return k.now
	}
	if k.dialing || k.closed || time.Now().Before(k.after) {
		return nil
	}
	k.dialing = true
	go k.dial()
	return nil
}

func (k *lineKeeper) dial() {
	l := k.open()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dialing = false
	if l == nil {
		k.after = time.Now().Add(lineRetry)
		return
	}
	if k.closed {
		l.end()
		return
	}
	k.now = l
}

// open returns nil if the server takes no line. Finds then go by HTTP, which tells what is wrong.
func (k *lineKeeper) open() *line {
	req, err := http.NewRequest(http.MethodGet, k.c.base.JoinPath(linePath).String(), nil)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	req.Header.Set("Authorization", "Bearer "+k.token)
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", lineProtocol)
	var socket net.Conn
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { socket = got.Conn }})
	late := time.AfterFunc(lineDial, cancel)
	// The client's limit on a whole exchange is not for this one.
	resp, err := (&http.Client{Transport: k.c.http.Transport}).Do(req.WithContext(ctx))
	if err != nil {
		cancel()
		return nil
	}
	conn, ok := resp.Body.(io.ReadWriteCloser)
	if !late.Stop() || resp.StatusCode != http.StatusSwitchingProtocols || !ok {
		_ = resp.Body.Close()
		cancel()
		return nil
	}
	if raw := rawio.Conn(socket); raw != socket { // the body has buffered nothing: a server sends only answers
		conn = raw
	}
	l := &line{conn: conn, out: outbox{to: conn, patient: true}, cancel: cancel, waiting: make(map[uint32]chan []byte), done: make(chan struct{}), heard: time.Now()}
	go l.read()
	return l
}

// close ends the line, for good.
func (k *lineKeeper) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed = true
	if k.now != nil {
		k.now.end()
		<-k.now.done
	}
}

// line is a line at the frontend. The server ends one that is not used.
type line struct {
	conn   io.ReadWriteCloser
	out    outbox
	cancel context.CancelFunc
	done   chan struct{} // closed when nothing is read any more

	mu      sync.Mutex
	next    uint32
	waiting map[uint32]chan []byte // each with room for a nudge, which is nil, and its answer
	nudging bool                   // the timer of nudge runs
	over    bool
	heard   time.Time // the last answer
}

func (l *line) ended() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.over
}

// end closes the line. Finds that wait for an answer go by HTTP.
func (l *line) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over {
		return
	}
	l.over = true
	l.cancel()
	_ = l.conn.Close()
	for id, ch := range l.waiting {
		close(ch)
		delete(l.waiting, id)
	}
}

// find asks, and waits for the answer. errByHTTP if it is to be had otherwise.
func (l *line) find(ctx context.Context, mh multihash.Multihash) ([]ProviderResult, error) {
	if len(mh) > maxLineKey {
		return nil, errByHTTP
	}
	came := make(chan []byte, 2)
	id, ok := l.expect(came)
	if !ok {
		return nil, errByHTTP
	}
	head := binary.BigEndian.AppendUint32(make([]byte, 0, 64), id)
	l.out.send(append(binary.BigEndian.AppendUint16(head, uint16(len(mh))), mh...))
	b, ok := <-came
	for ok && b == nil {
		select {
		case b, ok = <-came:
		case <-ctx.Done():
			l.giveUp(id)
			return nil, context.Cause(ctx)
		}
	}
	if !ok || b[0] != kindResults {
		return nil, errByHTTP
	}
	return readBinary(b[1:])
}

// nudge has the finds that wait look at their contexts.
func (l *line) nudge() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nudging = false
	for _, came := range l.waiting {
		if len(came) == 0 {
			came <- nil
		}
	}
}

// giveUp waits no longer for an answer. A line that is silent is ended: the next
// one is to be tried on another connection.
func (l *line) giveUp(id uint32) {
	l.mu.Lock()
	delete(l.waiting, id)
	silent := time.Since(l.heard) > lineSilent
	l.mu.Unlock()
	if silent {
		l.end()
	}
}

// expect gives a find its number.
func (l *line) expect(came chan []byte) (id uint32, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over {
		return 0, false
	}
	for l.next++; l.waiting[l.next] != nil; l.next++ {
	}
	id = l.next
	if len(l.waiting) == 0 {
		l.heard = time.Now() // silence is counted from here
	}
	if l.waiting[id] = came; !l.nudging {
		l.nudging = true
		time.AfterFunc(lineNudge, l.nudge)
	}
	return id, true
}

// read hands each answer to the find that waits for it.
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
		came := l.waiting[id]
		delete(l.waiting, id)
		l.heard = time.Now()
		l.mu.Unlock()
		if came != nil {
			came <- b
		}
	}
}
