package find

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/internal/pending"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// Start queues a lookup on the multiplexed connection without blocking. It returns nil if the lookup must use HTTP.
//
// This is an implementation detail of Signpost. Use [Client.Find].
func (c *Client) Start(ctx context.Context, mh multihash.Multihash) pending.Lookup[ProviderResult] {
	if p := c.start(ctx, mh, time.Now()); p != nil {
		return p
	}
	return nil
}

func (c *Client) usesLine(ctx context.Context) bool {
	return c.line != nil && (c.byHTTP == nil || !c.byHTTP(ctx))
}

func (c *Client) start(ctx context.Context, mh multihash.Multihash, now time.Time) *lineLookup {
	if !c.usesLine(ctx) {
		return nil
	}
	l := c.line.get()
	if l == nil {
		return nil
	}
	p := l.start(mh, now)
	if p != nil {
		p.client = c
	}
	return p
}

// sendOnLine starts a lookup and writes its request. It returns nil if the lookup must use HTTP.
func (c *Client) sendOnLine(ctx context.Context, mh multihash.Multihash) *lineLookup {
	if c.usesLine(ctx) {
		c.line.awaitDial(ctx)
	}
	p := c.start(ctx, mh, time.Time{})
	if p != nil {
		pending.Send[ProviderResult](p)
	}
	return p
}

// lineLookup is one lookup on a multiplexed connection. It implements pending.Lookup.
type lineLookup struct {
	client  *Client
	line    *line
	id      uint32
	leads   bool
	started time.Time // zero if the caller does not measure the lookup's duration
	// The signals channel receives true once the outcome is known. It receives false when the lookup is slow and should
	// start to watch its context (see line.nudge). Its buffer has room for both values.
	signals chan bool

	// These fields are set before true is sent on the signals channel. The frame field holds the answer's kind and
	// payload, or nil if the connection ended.
	frame []byte
	took  time.Duration

	nudged, done bool // which signals were received
	results      []ProviderResult
	err          error
}

// start queues a request. It returns nil if the connection has ended or cannot carry mh.
func (l *line) start(mh multihash.Multihash, now time.Time) *lineLookup {
	if len(mh) > maxLineKey {
		return nil
	}
	p := &lineLookup{line: l, started: now, signals: make(chan bool, 2)}
	if !l.register(p) {
		return nil
	}
	head := binary.BigEndian.AppendUint32(make([]byte, 0, 64), p.id)
	first := l.out.queue(append(binary.BigEndian.AppendUint16(head, uint16(len(mh))), mh...))
	p.leads = first && !l.hold()
	return p
}

// deliver ends the wait for the answer. It must be called at most once, after p was removed from line.waiting.
func (p *lineLookup) deliver(frame []byte) {
	p.frame = frame
	if !p.started.IsZero() {
		p.took = time.Since(p.started)
	}
	p.signals <- true
}

// receive processes a signal, and decodes the answer if it has arrived.
func (p *lineLookup) receive(done bool) {
	if !done {
		p.nudged = true
		return
	}
	p.done = true
	if p.frame == nil || p.frame[0] != kindResults {
		p.err = errByHTTP
		return
	}
	p.results, p.err = readBinary(p.frame[1:])
}

func (p *lineLookup) Leads() bool { return p.leads }

func (p *lineLookup) Flush() { p.line.flush() }

func (p *lineLookup) Wait() bool {
	if !p.done {
		p.receive(<-p.signals)
	}
	for !p.done && len(p.signals) > 0 {
		p.receive(<-p.signals)
	}
	return p.done && p.err == nil
}

func (p *lineLookup) Ended() bool { return p.done }

func (p *lineLookup) Results() []ProviderResult { return p.results }

func (p *lineLookup) Elapsed() time.Duration {
	if p.done {
		return p.took
	}
	return time.Since(p.started)
}

func (p *lineLookup) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(ProviderResult) bool,
) (selection.Omitted, error) {
	return toSelectResult(p.client.find(ctx, p, mh, q, yield))
}

// finish waits for the answer until ctx ends. If it fails for any reason other than the end of ctx, the caller must
// retry over HTTP.
func (p *lineLookup) finish(ctx context.Context) ([]ProviderResult, error) {
	if !p.nudged {
		p.Wait()
	}
	for !p.done {
		select {
		case done := <-p.signals:
			p.receive(done)
		case <-ctx.Done():
			p.line.giveUp(p.id)
			return nil, context.Cause(ctx)
		}
	}
	if p.frame != nil && p.frame[0] != kindResults {
		if timeout, ok := ctx.(selection.TimeoutExtender); ok {
			timeout.ExtendForLargeAnswer()
		}
	}
	return p.results, p.err
}
