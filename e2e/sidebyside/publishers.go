package main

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

// publishers serves the chains of a workload over HTTP or HTTPS, without Signpost's protocol extensions.
type publishers struct {
	workload *mix.Workload
	all      []*publisher
	distance atomic.Int64 // the delay of every response, as a time.Duration

	active       atomic.Int64 // requests in progress
	lastResponse atomic.Int64 // in Unix nanoseconds
}

type publisher struct {
	mix.Publisher
	addr   multiaddr.Multiaddr
	server *http.Server
	head   atomic.Int64 // the index of the newest published advertisement

	// announcing keeps a publisher's announces in order. The order matters because storetheindex replaces a pending
	// head with the head that arrives last, even if that head is older.
	announcing sync.Mutex
}

var blockBuffers = sync.Pool{New: func() any { return new([]byte) }}

// startPublishers starts a server for each publisher. Each server has its own loopback IP address, because indexers
// treat hosts separately. The servers use HTTPS unless ca is nil.
func startPublishers(w *mix.Workload, ca *authority) (*publishers, error) {
	ps := &publishers{workload: w}
	for n, described := range w.Publishers {
		p := &publisher{Publisher: described}
		p.server = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { ps.serve(p, w, r) })}
		ps.all = append(ps.all, p)
		if err := p.listen(fmt.Sprintf("127.1.%d.%d", n/250, 1+n%250), ca); err != nil {
			ps.stop()
			return nil, err
		}
	}
	return ps, nil
}

// listen serves in the background until the server is closed.
func (p *publisher) listen(ip string, ca *authority) (err error) {
	scheme, serve := "http", p.server.Serve
	if ca != nil {
		p.server.TLSConfig, err = ca.serverConfig(ip)
		if err != nil {
			return err
		}
		scheme = "https"
		serve = func(ln net.Listener) error { return p.server.ServeTLS(ln, "", "") }
	}
	ln, err := net.Listen("tcp", ip+":0")
	if err != nil {
		return err
	}
	p.addr = multiaddr.StringCast(fmt.Sprintf("/ip4/%s/tcp/%d/%s", ip, ln.Addr().(*net.TCPAddr).Port, scheme))
	go func() { _ = serve(ln) }()
	return nil
}

func (ps *publishers) stop() {
	for _, p := range ps.all {
		p.server.Close()
	}
}

func (ps *publishers) serve(p *publisher, w http.ResponseWriter, r *http.Request) {
	if p.Health == mix.Dead {
		panic(http.ErrAbortHandler) // closes the connection without a response
	}
	ps.active.Add(1)
	defer func() {
		ps.lastResponse.Store(time.Now().UnixNano())
		ps.active.Add(-1)
	}()
	time.Sleep(time.Duration(ps.distance.Load()))
	if p.Health == mix.Slow {
		time.Sleep(slowDelay)
	}

	name, ok := strings.CutPrefix(r.URL.Path, "/ipni/v1/ad/")
	if ok && name == "head" {
		head, err := ps.workload.SignedHead(int(p.head.Load()))
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		respond(w, head)
		return
	}
	link, err := cid.Decode(name)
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
	respond(w, *buf)
}

func respond(w http.ResponseWriter, body []byte) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // the indexer may have cancelled the request
}

// quiet reports whether no indexer is fetching blocks.
func (ps *publishers) quiet() bool {
	return ps.active.Load() == 0 && time.Since(time.Unix(0, ps.lastResponse.Load())) > 10*time.Millisecond
}

// publish makes advertisement n the head of its chain, and returns its publisher.
func (ps *publishers) publish(n int) *publisher {
	p := ps.all[ps.workload.Ads[n].Publisher]
	p.head.Store(int64(n))
	return p
}

func (ps *publishers) headOf(p *publisher) cid.Cid {
	if p.Health == mix.Dead {
		return schema.LinkOf(schema.DagJSON, []byte(p.ID))
	}
	return ps.workload.Ads[p.head.Load()].CID
}

// announce announces the head of a publisher, and retries while the receiver responds with 503.
func (ps *publishers) announce(ctx context.Context, to *system, p *publisher) error {
	p.announcing.Lock()
	defer p.announcing.Unlock()
	a := message.Announce{Head: ps.headOf(p), Publisher: peer.AddrInfo{ID: p.ID, Addrs: []multiaddr.Multiaddr{p.addr}}}
	send := message.NewSender(client).Send
	if to.isFloor() {
		send = message.NewSender(client).SendJSON
	}
	return poll(ctx, patience, "an announce to be accepted", func() (bool, error) {
		err := send(ctx, to.announce.pick(), a)
		var status *message.StatusError
		if errors.As(err, &status) && status.Code == http.StatusServiceUnavailable {
			return false, nil
		}
		return true, err
	})
}
