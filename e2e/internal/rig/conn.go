package rig

import (
	"bufio"
	"bytes"
	"encoding/base32"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
)

// maxAnswer is the maximum size of a response body that a Conn reads.
const maxAnswer = 64 << 10

// Outcome classifies a response that is not wrong.
type Outcome int

const (
	Inconclusive Outcome = iota // a partial answer, or 503 because an indexer did not respond
	Complete                    // the expected hit or miss
	Refused                     // 503 because of overload
	outcomes
)

// Conn is a keep-alive connection of a load generator. It avoids the net/http client, which would use much of the machine's CPU.
type Conn struct {
	conn net.Conn
	in   *bufio.Reader
	out  []byte
	head int // length of the constant request prefix in out, before the path
	tail []byte
	body []byte
}

// Dial connects to the lookup port at host:port.
func Dial(addr string) (*Conn, error) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	return &Conn{
		conn: conn, in: bufio.NewReader(conn), out: []byte("GET "), head: len("GET "),
		tail: []byte(" HTTP/1.1\r\nHost: " + addr + "\r\nAccept: application/json\r\n\r\n"),
	}, nil
}

// Close closes the connection.
func (c *Conn) Close() error { return c.conn.Close() }

// Find looks up a multihash as a CID, and checks the response. If want is nil, the status must be 404. Otherwise it must be 200, and
// the body must contain want. A 503 or a partial 200 is not an error. The path defaults to /cid/.
func (c *Conn) Find(path string, mh multihash.Multihash, want []byte) (Outcome, error) {
	if path == "" {
		path = "/cid/"
	}
	c.out = append(c.out[:c.head], path...)
	c.out = append(AppendCID(c.out, mh), c.tail...)
	if err := c.conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return Inconclusive, err
	}
	if _, err := c.conn.Write(c.out); err != nil {
		return Inconclusive, err
	}
	status, partial, body, err := c.read()
	switch {
	case err != nil:
		return Inconclusive, err
	case status == 503 && bytes.Contains(body, []byte("overloaded")):
		return Refused, nil
	case status == 503 || partial && status == 200:
		return Inconclusive, nil
	case want == nil && status == 404 && !partial, want != nil && status == 200 && bytes.Contains(body, want):
		return Complete, nil
	default:
		return Inconclusive, fmt.Errorf("answer %d %s, want %s", status, body, want)
	}
}

// AppendCID appends the base32 CIDv1 with the raw codec and the given multihash.
func AppendCID(dst []byte, mh multihash.Multihash) []byte {
	var b [64]byte
	whole := append(append(b[:0], 1, cid.Raw), mh...)
	return loadBase32.AppendEncode(append(dst, 'b'), whole)
}

var loadBase32 = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

var (
	lengthName  = []byte("Content-Length")
	partialName = []byte(find.HeaderPartial)
)

// read reads one response. The body is valid until the next call.
func (c *Conn) read() (status int, partial bool, body []byte, err error) {
	line, err := c.in.ReadSlice('\n')
	if err != nil {
		return 0, false, nil, err
	}
	if len(line) < len("HTTP/1.1 200") {
		return 0, false, nil, fmt.Errorf("status line %q", line)
	}
	if status, err = strconv.Atoi(string(line[9:12])); err != nil {
		return 0, false, nil, fmt.Errorf("status line %q", line)
	}
	length := -1
	for {
		if line, err = c.in.ReadSlice('\n'); err != nil {
			return 0, false, nil, err
		}
		if line = bytes.TrimRight(line, "\r\n"); len(line) == 0 {
			break
		}
		name, value, _ := bytes.Cut(line, []byte(":"))
		switch {
		case bytes.EqualFold(name, lengthName):
			if length, err = strconv.Atoi(string(bytes.TrimSpace(value))); err != nil {
				return 0, false, nil, err
			}
		case bytes.EqualFold(name, partialName):
			partial = true
		}
	}
	if length < 0 || length > maxAnswer {
		return 0, false, nil, fmt.Errorf("status %d with a body of length %d", status, length)
	}
	c.body = slices.Grow(c.body, length)
	_, err = io.ReadFull(c.in, c.body[:length])
	return status, partial, c.body[:length], err
}
