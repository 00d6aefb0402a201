package find

import (
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// A line is a multiplexed connection from a frontend to an indexer. It carries lookups without the overhead of HTTP: a
// lookup costs each side a few microseconds instead of about 40. The client opens it with a GET of linePath, the header
// "Upgrade: " + lineProtocol, and the bearer token derived from the index secret, if the client has that secret. The
// two sides then exchange these frames, in which fixed-size integers are big-endian:
//
//	find    ┌───────┬───────┬───────────┐    answer ┌───────┬───────┬───────┬─────────┐
//	        │ id 4B │ len 2B│ multihash │           │ id 4B │ len 4B│ kind 1│ results │
//	        └───────┴───────┴───────────┘           └───────┴───────┴───────┴─────────┘
//
// Answers may arrive in any order, and are matched to requests by id. There are two kinds:
//
//   - kindResults carries the number of results, followed by the results. Each consists of the provider ID, the context
//     ID, the metadata, the number of addresses, the addresses, and the position (see appendBinaryPosition). Counts are
//     uvarints, and each byte string is prefixed with its length as a uvarint. An empty address marks a result as
//     Unreachable; clients that do not know this convention skip the address as invalid.
//   - kindByHTTP has no payload. It tells the client to repeat the lookup over HTTP, because the lookup failed or its
//     results are too large.
//
// A request with an empty multihash is a heartbeat, and is answered with kindByHTTP. See lineheartbeat.go.
const (
	linePath     = "/signpost/v1/line"
	lineProtocol = "signpost-line-2"

	kindResults = 0
	kindByHTTP  = 1

	findHeader   = 6
	answerHeader = 9
	maxLineKey   = 1 << 10
	// maxLineAnswer is the maximum size of an answer's payload. It fits about 30 results of the maximum size, or
	// several hundred typical ones.
	maxLineAnswer = 64 << 10
	// maxLineResults limits the records in an answer on a multiplexed connection. If a key has more records, the server
	// may answer with kindByHTTP without reading them. The repeated request over HTTP includes the query, which lets
	// the server omit most of the records.
	maxLineResults = 256
)

func appendBytes[T ~string | []byte](b []byte, v T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

// appendBinary appends r in the binary format of multiplexed connections.
func (r *ProviderResult) appendBinary(b []byte) []byte {
	b = appendBytes(appendBytes(appendBytes(b, r.Provider.ID), r.ContextID), r.Metadata)
	if r.Unreachable {
		b = append(binary.AppendUvarint(b, uint64(len(r.Provider.Addrs)+1)), 0)
	} else {
		b = binary.AppendUvarint(b, uint64(len(r.Provider.Addrs)))
	}
	for _, a := range r.Provider.Addrs {
		b = appendBytes(b, a.Bytes())
	}
	return appendBinaryPosition(b, r.Position)
}

// lineReader decodes the format that appendBinary writes. After an error, it sets its invalid flag, and all reads
// return zero values.
type lineReader struct {
	b       []byte
	invalid bool
}

// number reads a count or a length. It rejects values above the number of remaining bytes, because each counted item
// occupies at least one byte.
func (r *lineReader) number() int {
	v, n := binary.Uvarint(r.b)
	if n <= 0 || v > uint64(len(r.b)-n) {
		r.b, r.invalid = nil, true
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

// readBinary decodes the payload of an answer. The results refer to the memory of b.
func readBinary(b []byte) ([]ProviderResult, error) {
	r := &lineReader{b: b}
	results := make([]ProviderResult, 0, min(r.number(), 64))
	for len(r.b) > 0 {
		id := r.bytes()
		p := ProviderResult{ContextID: r.bytes(), Metadata: r.bytes()}
		addrs := r.b
		for range r.number() {
			if r.bytes() == nil {
				p.Unreachable = true
			}
		}
		var err error
		if p.Provider, err = readProvider(id, addrs[:len(addrs)-len(r.b)]); err != nil {
			return nil, fmt.Errorf("%w: provider: %w", ErrMalformed, err)
		}
		p.Position = r.position()
		results = append(results, p)
		if r.invalid || len(results) > maxResults {
			break
		}
	}
	if r.invalid {
		return nil, fmt.Errorf("%w: cannot decode a response of %d bytes", ErrMalformed, len(b))
	}
	return results, nil
}

// providerCache caches decoded providers, because most answers contain the same few providers. The cache key is the
// provider's encoding. Encodings longer than 512 bytes are not cached.
var providerCache, _ = lru.New[string, *peer.AddrInfo](4096) // fails only if the size is below 1

// readProvider decodes a provider's ID and address list.
func readProvider(rawID, addrs []byte) (*peer.AddrInfo, error) {
	key := string(appendBytes(appendBytes(make([]byte, 0, 512), rawID), addrs))
	if info, ok := providerCache.Get(key); ok {
		return info, nil
	}
	id, err := userinput.PeerIDFromBytes(rawID)
	if err != nil {
		return nil, err
	}
	info, r := &peer.AddrInfo{ID: id}, lineReader{b: addrs}
	for range r.number() {
		// Skip addresses that cannot be parsed, as the JSON decoder does.
		if a, err := userinput.MultiaddrFromBytes(r.bytes()); err == nil {
			info.Addrs = append(info.Addrs, a)
		}
	}
	if !r.invalid && len(key) <= 512 {
		providerCache.Add(key, info)
	}
	return info, nil
}

const (
	lineWriteLimit = 10 * time.Second
	maxLineBacklog = 8 << 20 // maximum number of bytes queued for a slow reader
)

// outbox serializes and batches the writes of several goroutines. A goroutine that calls flush while no write is in
// progress becomes the writer. Data that others queue in the meantime is sent in its next write.
type outbox struct {
	to         io.WriteCloser // closed after an error, which also stops the connection's reader
	maxBacklog int            // number of queued bytes above which the connection is closed

	mu      sync.Mutex
	out     []byte // queued data
	spare   []byte
	writing bool        // a goroutine is writing, and continues until the queue is empty
	stuck   *time.Timer // closes the connection if a write exceeds lineWriteLimit
	broken  bool
}

func (o *outbox) send(b []byte) {
	o.queue(b)
	o.flush()
}

// queue adds b to the queued data. It returns true if no other goroutine is going to write the data, in which case the
// caller must call flush.
func (o *outbox) queue(b []byte) (first bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.broken {
		return false
	}
	first = len(o.out) == 0 && !o.writing
	o.out = append(o.out, b...)
	if len(o.out) > o.maxBacklog { // the peer is not reading
		o.end()
	}
	return first
}

// flush writes the queued data, unless another goroutine is already doing so.
func (o *outbox) flush() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.writing || len(o.out) == 0 {
		return
	}
	o.writing = true
	if o.stuck == nil {
		o.stuck = time.AfterFunc(time.Hour, func() { _ = o.to.Close() })
	}
	defer o.stuck.Stop()
	for len(o.out) > 0 && !o.broken {
		now := o.out
		o.out, o.spare = o.spare[:0], nil
		o.mu.Unlock()
		o.stuck.Reset(lineWriteLimit)
		_, err := o.to.Write(now)
		o.mu.Lock()
		o.spare = now
		if err != nil {
			o.end()
		}
	}
	o.writing = false
}

// end marks the outbox as broken and closes the connection. The caller must hold mu.
func (o *outbox) end() {
	o.broken = true
	_ = o.to.Close()
}
