package rig

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/ingest/schema"
)

// slowDelay is the time that a slow publisher takes for each response.
const slowDelay = 200 * time.Millisecond

// Publishers serves the chains of a workload over HTTP or HTTPS, without Signpost's protocol extensions.
type Publishers struct {
	workload *mix.Workload
	All      []*Publisher
	Sent     atomic.Int64 // bytes of blocks
	Distance atomic.Int64 // the delay of every response, as a time.Duration

	active       atomic.Int64 // requests in progress
	lastResponse atomic.Int64 // in Unix nanoseconds
}

// Publisher is the server of one chain.
type Publisher struct {
	mix.Publisher
	Addr multiaddr.Multiaddr
	// BacklogDistance, unless it is zero, replaces Publishers.Distance for the advertisements of the backlog, but not for their entries.
	BacklogDistance atomic.Int64
	// Away makes the publisher behave like a dead one.
	Away atomic.Bool

	server *http.Server
	head   atomic.Int64 // the index of the newest published advertisement

	// announcing keeps a publisher's announces in order. The order matters because storetheindex replaces a pending
	// head with the head that arrives last, even if that head is older.
	announcing sync.Mutex
}

var blockBuffers = sync.Pool{New: func() any { return new([]byte) }}

// StartPublishers starts a server for each publisher. Each server has its own loopback IP address, because indexers
// treat hosts separately. The servers use HTTPS unless ca is nil. If port is 0, each uses a free port.
func StartPublishers(w *mix.Workload, port int, ca *Authority) (*Publishers, error) {
	ps := &Publishers{workload: w}
	for n, described := range w.Publishers {
		p := &Publisher{Publisher: described}
		p.server = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { ps.serve(p, w, r) })}
		ps.All = append(ps.All, p)
		if err := p.listen(fmt.Sprintf("127.1.%d.%d", n/250, 1+n%250), port, ca); err != nil {
			ps.Stop()
			return nil, err
		}
	}
	return ps, nil
}

// listen serves in the background until the server is closed.
func (p *Publisher) listen(ip string, port int, ca *Authority) (err error) {
	scheme, serve := "http", p.server.Serve
	if ca != nil {
		p.server.TLSConfig, err = ca.serverConfig(ip)
		if err != nil {
			return err
		}
		scheme = "https"
		serve = func(ln net.Listener) error { return p.server.ServeTLS(ln, "", "") }
	}
	ln, err := net.Listen("tcp", net.JoinHostPort(ip, strconv.Itoa(port)))
	if err != nil {
		return err
	}
	p.Addr = multiaddr.StringCast(fmt.Sprintf("/ip4/%s/tcp/%d/%s", ip, ln.Addr().(*net.TCPAddr).Port, scheme))
	go func() { _ = serve(ln) }()
	return nil
}

// Stop closes all servers and their connections.
func (ps *Publishers) Stop() {
	for _, p := range ps.All {
		p.server.Close()
	}
}

func (ps *Publishers) serve(p *Publisher, w http.ResponseWriter, r *http.Request) {
	if p.Health == mix.Dead || p.Away.Load() {
		panic(http.ErrAbortHandler) // closes the connection without a response
	}
	ps.active.Add(1)
	defer func() {
		ps.lastResponse.Store(time.Now().UnixNano())
		ps.active.Add(-1)
	}()
	name, ok := strings.CutPrefix(r.URL.Path, "/ipni/v1/ad/")
	link, err := cid.Decode(name)
	time.Sleep(ps.delay(p, link))

	if ok && name == "head" {
		head, err := ps.workload.SignedHead(int(p.head.Load()))
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		respond(w, head)
		return
	}
	if !ok || err != nil {
		http.NotFound(w, r)
		return
	}
	buf := blockBuffers.Get().(*[]byte)
	defer blockBuffers.Put(buf)
	*buf, ok = ps.workload.AppendBlock((*buf)[:0], link)
	if !ok {
		http.NotFound(w, r)
		return
	}
	ps.Sent.Add(int64(len(*buf)))
	respond(w, *buf)
}

// delay returns the time that a publisher takes to respond. The argument block is undefined unless the request is for a block.
func (ps *Publishers) delay(p *Publisher, block cid.Cid) time.Duration {
	if distance := p.BacklogDistance.Load(); distance != 0 && ps.workload.IsBacklogAd(block) {
		return time.Duration(distance)
	}
	if p.Health == mix.Slow {
		return time.Duration(ps.Distance.Load()) + slowDelay
	}
	return time.Duration(ps.Distance.Load())
}

func respond(w http.ResponseWriter, body []byte) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // the indexer may have cancelled the request
}

// Quiet reports whether no indexer is fetching blocks.
func (ps *Publishers) Quiet() bool {
	return ps.active.Load() == 0 && time.Since(time.Unix(0, ps.lastResponse.Load())) > 10*time.Millisecond
}

// Publish makes advertisement n the head of its chain, and returns its publisher.
func (ps *Publishers) Publish(n int) *Publisher {
	p := ps.All[ps.workload.Ads[n].Publisher]
	p.head.Store(int64(n))
	return p
}

// HeadOf returns the head that a publisher announces. A dead publisher has no chain, so its head is invented.
func (ps *Publishers) HeadOf(p *Publisher) cid.Cid {
	if p.Health == mix.Dead {
		return schema.LinkOf(schema.DagJSON, []byte(p.ID))
	}
	return ps.workload.Ads[p.head.Load()].CID
}

// Announce announces the head of a publisher, and retries while the receiver responds with 503.
func (ps *Publishers) Announce(ctx context.Context, url string, asJSON bool, p *Publisher) error {
	p.announcing.Lock()
	defer p.announcing.Unlock()
	a := message.Announce{Head: ps.HeadOf(p), Publisher: peer.AddrInfo{ID: p.ID, Addrs: []multiaddr.Multiaddr{p.Addr}}}
	send := message.NewSender(Client).Send
	if asJSON {
		send = message.NewSender(Client).SendJSON
	}
	return Poll(ctx, Patience, "an announce to be accepted", func() (bool, error) {
		err := send(ctx, url, a)
		var status *message.StatusError
		if errors.As(err, &status) && status.Code == http.StatusServiceUnavailable {
			return false, nil
		}
		return true, err
	})
}
