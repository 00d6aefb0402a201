package find

import (
	"encoding/binary"
	"fmt"
	"io"
	"runtime"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
)

// A line is a connection between a frontend and an indexer with the same index
// secret, on which finds follow one another without HTTP: each costs a few
// microseconds instead of some forty on either side. It begins as
// GET linePath with Upgrade: lineProtocol. Then, numbers big-endian:
//
//	find    ┌───────┬───────┬───────────┐    answer ┌───────┬───────┬───────┬─────────┐
//	        │ id 4B │ len 2B│ multihash │           │ id 4B │ len 4B│ kind 1│ results │
//	        └───────┴───────┴───────────┘           └───────┴───────┴───────┴─────────┘
//
// Answers come in any order. Results are their number, and of each the provider's ID,
// context ID, metadata, the number of addresses and these, all with a uvarint before, of
// how many or how long, and its position (appendBinaryPosition). Kind 1 has none: ask by HTTP, as the answer is long, or an error.
//
// A find with an empty multihash is a heartbeat, and its answer has kind 1. See lineheartbeat.go.
const (
	linePath     = "/signpost/v1/line"
	lineProtocol = "signpost-line-2"

	kindResults = 0
	kindByHTTP  = 1

	findHeader   = 6
	answerHeader = 9
	maxLineKey   = 1 << 10
	// maxLineAnswer bounds the results of an answer: 30 of the largest, and some
	// hundred of the usual.
	maxLineAnswer = 64 << 10
)

func appendBytes[T ~string | []byte](b []byte, v T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

// appendBinary appends a result as it is on a line.
func (r *ProviderResult) appendBinary(b []byte) []byte {
	b = appendBytes(appendBytes(appendBytes(b, r.Provider.ID), r.ContextID), r.Metadata)
	b = binary.AppendUvarint(b, uint64(len(r.Provider.Addrs)))
	for _, a := range r.Provider.Addrs {
		b = appendBytes(b, a.Bytes())
	}
	return appendBinaryPosition(b, r.Position)
}

// lineReader reads what appendBinary wrote. After an error all is empty.
type lineReader struct {
	b   []byte
	bad bool
}

// number is at most the number of bytes left: it counts something that takes one at least.
func (r *lineReader) number() int {
	v, n := binary.Uvarint(r.b)
	if n <= 0 || v > uint64(len(r.b)-n) {
		r.b, r.bad = nil, true
		return 0
	}
	r.b = r.b[n:]
	return int(v)
}

func (r *lineReader) bytes() []byte {
	n := r.number()
	v := r.b[:n:n]
	r.b = r.b[n:]
	if n == 0 {
		return nil
	}
	return v
}

// readBinary reads the results of an answer. It keeps b.
func readBinary(b []byte) ([]ProviderResult, error) {
	r := &lineReader{b: b}
	results := make([]ProviderResult, 0, min(r.number(), 64))
	for len(r.b) > 0 {
		id := r.bytes()
		p := ProviderResult{ContextID: r.bytes(), Metadata: r.bytes()}
		addrs := r.b
		for range r.number() {
			r.bytes()
		}
		var err error
		if p.Provider, err = readProvider(id, addrs[:len(addrs)-len(r.b)]); err != nil {
			return nil, fmt.Errorf("%w: provider: %w", ErrMalformed, err)
		}
		p.Position = r.position()
		results = append(results, p)
		if r.bad || len(results) > maxResults {
			break
		}
	}
	if r.bad {
		return nil, fmt.Errorf("%w: an answer of %d bytes", ErrMalformed, len(b))
	}
	return results, nil
}

// readProviders are the short ones of lines, by their bytes: most answers name the same few.
var readProviders, _ = lru.New[string, *peer.AddrInfo](4096) // fails for sizes below 1 only

// readProvider reads an ID and a list of addresses.
func readProvider(rawID, addrs []byte) (*peer.AddrInfo, error) {
	key := string(appendBytes(appendBytes(make([]byte, 0, 512), rawID), addrs))
	if info, ok := readProviders.Get(key); ok {
		return info, nil
	}
	id, err := peer.IDFromBytes(rawID)
	if err != nil {
		return nil, err
	}
	info, r := &peer.AddrInfo{ID: id}, lineReader{b: addrs}
	for range r.number() {
		// An address that is not known here is left out, as in JSON.
		if a, err := multiaddr.NewMultiaddrBytes(r.bytes()); err == nil {
			info.Addrs = append(info.Addrs, a)
		}
	}
	if !r.bad && len(key) <= 512 {
		readProviders.Add(key, info)
	}
	return info, nil
}

const (
	lineWriteLimit = 10 * time.Second
	maxLineBacklog = 8 << 20 // bytes of answers that wait for a peer to read
)

// outbox writes what several goroutines send: what has come during one write goes with the next.
type outbox struct {
	to      io.WriteCloser // closed after an error: then its reader ends too
	patient bool           // others are mostly about to send, too

	mu      sync.Mutex
	out     []byte // what is to be written
	spare   []byte
	writing bool        // a goroutine writes, until out is empty
	stuck   *time.Timer // closes to, if a write takes too long
	broken  bool
}

func (o *outbox) send(b []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.broken {
		return
	}
	o.out = append(o.out, b...)
	if o.writing {
		if len(o.out) > maxLineBacklog { // the peer asks and does not read
			o.end()
		}
		return
	}
	if o.writing = true; o.stuck == nil {
		o.stuck = time.AfterFunc(time.Hour, func() { _ = o.to.Close() })
	}
	defer o.stuck.Stop()
	if o.patient {
		o.mu.Unlock()
		runtime.Gosched()
		o.mu.Lock()
	}
	for len(o.out) > 0 && !o.broken {
		now := o.out
		o.out, o.spare = o.spare[:0], nil
		o.mu.Unlock()
		o.stuck.Reset(lineWriteLimit)
		_, err := o.to.Write(now)
		o.mu.Lock()
		if o.spare = now; err != nil {
			o.end()
		}
	}
	o.writing = false
}

// end is called with mu held.
func (o *outbox) end() {
	o.broken = true
	_ = o.to.Close()
}
