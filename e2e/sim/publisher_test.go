package sim

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/simnet"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/wait"
)

var (
	bitswap = []byte{0x80, 0x12}
	gateway = []byte{0xa0, 0x12, 0x00}
)

// publisher serves a chain over HTTP, and announces it to the assigners. Every third publisher supports Signpost's
// batch requests. The others serve one block per request, as the reference implementation does.
type publisher struct {
	w      *world
	name   string
	number int
	key    crypto.PrivKey
	id     peer.ID
	blocks *ipnihttp.Memory

	host          *simnet.Host // nil while the publisher is dead
	addr          netip.Addr
	server        *http.Server
	client        *http.Client
	stopAnnounces func()
	stopStream    func()

	agents []*publisher // the other publishers that have advertised for its provider

	chain []*ad // oldest first
	delay time.Duration
	// The keys of this map are the blocks that the publisher withholds. Each value is the address of the one indexer that can still
	// fetch the block, or the zero address if none can.
	only    map[cid.Cid]netip.Addr
	died    time.Time
	revived time.Time
	expiry  expiry
	expired time.Time // when it was first seen to be hidden
	// returning is set if it has just come back after the pool may have hidden it, and mayBeForgotten if the pool may also have removed it.
	returning, mayBeForgotten bool
	blocked                   bool // an operator has blocked or denied it
	muted                     bool // its announces are lost
	// blockRequested and deleted are set if the pool may have blocked or deleted it. block is set if the pool has acknowledged that.
	blockRequested, deleted bool
	block                   *poolBlock
	wasDeleted              bool // at some time, an operator or its expiry may have deleted its content
	// replicas is the number of replicas that an operator has requested for the publisher, or 0 for the pool's default.
	replicas int

	// lastRequest and fetched record when each indexer has last sent any request, and last got each block.
	lastRequest map[netip.Addr]time.Time
	fetched     map[netip.Addr]map[cid.Cid]time.Time
}

// publisher returns the publisher of the given name, and starts it if it is new.
func (w *world) publisher(name string) *publisher {
	if i := slices.IndexFunc(w.publishers, func(p *publisher) bool { return p.name == name }); i >= 0 {
		return w.publishers[i]
	}
	n := len(w.publishers) + 1
	p := &publisher{w: w, name: name, number: n, only: make(map[cid.Cid]netip.Addr), stopAnnounces: func() {}, stopStream: func() {}}
	p.addr = netip.AddrFrom4([4]byte{127, byte(2 + n>>8), byte(n), 1})
	p.lastRequest, p.fetched = make(map[netip.Addr]time.Time), make(map[netip.Addr]map[cid.Cid]time.Time)
	p.key, p.id = w.identity(name)
	p.blocks = ipnihttp.NewMemory(p.key, "/indexer/ingest/mainnet")
	w.locked(func() { w.publishers = append(w.publishers, p) })
	p.start()
	return p
}

func (p *publisher) start() {
	if p.host != nil {
		return
	}
	host := p.w.net.NewHost(p.addr)
	host.Distance = time.Duration(5+p.number%4*10) * time.Millisecond
	p.w.locked(func() {
		p.host = host
		if !p.died.IsZero() {
			p.revived = time.Now()
		}
	})
	p.client = httpClient(host)
	server, ln := &http.Server{Handler: p}, host.Listen(publisherPort)
	p.server = server
	p.w.tasks.Go(func() { _ = server.Serve(ln) }) // Serve returns ErrServerClosed when the publisher stops
}

func (p *publisher) stop() {
	if p.host == nil {
		return
	}
	p.stopStream()
	p.stopAnnounces()
	p.host.Kill()
	_ = p.server.Close() // errors do not matter, because Kill has already reset the connections
	p.w.locked(func() {
		p.host = nil
		p.died = time.Now()
	})
}

func (p *publisher) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	var delay time.Duration
	client := netip.MustParseAddrPort(r.RemoteAddr).Addr()
	p.w.locked(func() {
		delay = p.delay
		p.lastRequest[client] = time.Now()
	})
	if delay > 0 && !wait.For(r.Context(), delay) {
		return
	}
	if p.number%3 != 0 && strings.HasPrefix(r.URL.Path, "/signpost/") {
		http.NotFound(rw, r)
		return
	}
	ipnihttp.NewHandler(chainView{p, client}).ServeHTTP(rw, r)
}

// chainView is what a publisher serves to one client.
type chainView struct {
	*publisher
	client netip.Addr
}

func (v chainView) Head(ctx context.Context) (*schema.SignedHead, error) { return v.blocks.Head(ctx) }

func (v chainView) Block(ctx context.Context, c cid.Cid) ([]byte, error) {
	v.w.mu.Lock()
	defer v.w.mu.Unlock()
	if only, restricted := v.only[c]; restricted && only != v.client {
		return nil, ipnihttp.ErrNotFound
	}
	if v.fetched[v.client] == nil {
		v.fetched[v.client] = make(map[cid.Cid]time.Time)
	}
	v.fetched[v.client][c] = time.Now()
	return v.blocks.Block(ctx, c)
}

// head returns the newest advertisement, or cid.Undef.
func (p *publisher) head() cid.Cid {
	if len(p.chain) == 0 {
		return cid.Undef
	}
	return p.chain[len(p.chain)-1].cid
}

// announcement returns the message that announces the current head.
func (p *publisher) announcement() message.Announce {
	addr := multiaddr.StringCast(fmt.Sprintf("/ip4/%s/tcp/%d/http", p.addr, publisherPort))
	return message.Announce{Head: p.head(), Publisher: peer.AddrInfo{ID: p.id, Addrs: []multiaddr.Multiaddr{addr}}}
}

// announce sends an announce of the head to every assigner, or to the load balancer. It retries in the background until one accepts it.
func (p *publisher) announce() {
	p.stopAnnounces()
	if p.host == nil || len(p.chain) == 0 || p.muted {
		return
	}
	ctx, cancel := context.WithCancel(p.w.ctx)
	p.stopAnnounces = cancel
	sender, announcement := message.NewSender(p.client), p.announcement()
	if p.w.shape.serve > 0 {
		turn := p.number + len(p.chain)
		send := func(m *machine) error { return sender.Send(ctx, m.url(findPort), announcement) }
		p.w.tasks.Go(func() {
			for p.w.balance(turn, send) != nil && wait.For(ctx, 5*time.Second) {
				turn++
			}
		})
		return
	}
	var accepted atomic.Bool
	for _, m := range p.w.machines {
		if m.kind() != assignerKind {
			continue
		}
		p.w.tasks.Go(func() {
			for sender.Send(ctx, m.url(ingestPort), announcement) != nil {
				if !wait.For(ctx, 20*time.Second) || accepted.Load() {
					return
				}
			}
			accepted.Store(true)
		})
	}
}

// add appends an advertisement for a new context with the given number of multihashes, but does not announce it. If there are several
// multihashes, they are split into two entry chunks.
func (p *publisher) add(multihashes int) *record {
	return p.advertise(&record{metadata: bitswap}, multihashes)
}

// advertise is like add, for a record whose context, provider and metadata the caller has chosen.
func (p *publisher) advertise(r *record, multihashes int) *record {
	r.publisher = p
	r.name = fmt.Sprintf("%s/%d", p.name, len(p.w.records)+1)
	for n := range multihashes {
		r.multihashes = append(r.multihashes, digest(fmt.Sprint(r.name, " ", n)))
	}
	for _, part := range p.entryChunks(r.multihashes) {
		block, err := (&schema.EntryChunk{Entries: part, Next: r.entries}).Encode(schema.DagCBOR)
		p.w.must(err)
		r.entries = p.blocks.Put(block, schema.DagCBOR)
	}
	r.added = p.push(r, schema.Advertisement{Entries: r.entries, Metadata: r.metadata})
	p.w.locked(func() { p.w.records = append(p.w.records, r) })
	return r
}

// entryChunks divides the multihashes of an advertisement into chunks, starting with the one that is ingested last. An indexer with a
// quota can freeze within a large chunk. The first multihash then gets its own chunk, because the model uses it to find complete records.
func (p *publisher) entryChunks(all []multihash.Multihash) [][]multihash.Multihash {
	if p.w.shape.hasCapacity() && len(all) > 3 {
		return slices.AppendSeq([][]multihash.Multihash{all[:1]}, slices.Chunk(all[1:], len(all)/2))
	}
	return slices.Collect(slices.Chunk(all, (len(all)+1)/2))
}

// stream publishes a context at the given interval, until the pool is healed or the publisher stops.
func (p *publisher) stream(interval time.Duration) {
	const maxAds = 100 // so that an operation that takes long stays cheap
	p.stopStream()
	ctx, cancel := context.WithCancel(p.w.ctx)
	p.stopStream = cancel
	p.w.tasks.Go(func() {
		// The odd nanoseconds keep this goroutine from running at the same time as a step or another stream.
		for n := 0; n < maxAds && wait.For(ctx, interval+time.Duration(101+p.number)); n++ {
			p.add(3)
			p.announce()
		}
	})
}

// turnOver replaces the oldest context with a new one of the given size, or of the same size if that is 0.
func (p *publisher) turnOver(multihashes int) {
	if live := p.live(); len(live) > 0 {
		p.withdraw(live[0])
		p.add(cmp.Or(multihashes, len(live[0].multihashes)))
	}
}

// withdraw advertises the removal of a context.
func (p *publisher) withdraw(r *record) {
	removal := p.push(r, schema.Advertisement{Entries: schema.NoEntries, IsRm: true})
	p.w.locked(func() {
		for _, r := range p.w.inContextOf(r) {
			r.removal, r.removedFrom = removal, p.w.holders(r)
		}
	})
}

// update advertises new metadata for a context.
func (p *publisher) update(r *record) {
	metadata := gateway
	if slices.Equal(r.metadata, gateway) {
		metadata = slices.Concat(bitswap, gateway)
	}
	update := p.push(r, schema.Advertisement{Entries: schema.NoEntries, Metadata: metadata})
	p.w.locked(func() {
		for _, r := range p.w.inContextOf(r) {
			r.update = update
			r.metadata = metadata
		}
	})
}

// push completes and signs an advertisement about a record, and makes it the head.
func (p *publisher) push(r *record, content schema.Advertisement) *ad {
	content.PreviousID = p.head()
	content.Provider = cmp.Or(content.Provider, cmp.Or(r.onBehalfOf, p).id.String())
	if content.Addresses == nil {
		content.Addresses = []string{"/dns/" + p.name + ".example.com/tcp/443/https"}
	}
	content.ContextID = []byte(r.contextID())
	p.w.must(content.Sign(p.key))
	block, err := content.Encode(schema.DagCBOR)
	p.w.must(err)
	a := &ad{cid: p.blocks.Put(block, schema.DagCBOR), record: r, published: time.Now()}
	p.w.log.name(a.cid, fmt.Sprintf("%s@%d", p.name, len(p.chain)+1))
	p.w.must(p.blocks.SetHead(a.cid))
	p.w.locked(func() { p.chain = append(p.chain, a) })
	return a
}

// live returns the records that the chain adds and does not remove, oldest first.
func (p *publisher) live() (records []*record) {
	for _, a := range p.chain {
		if a == a.record.added && a.record.removal == nil {
			records = append(records, a.record)
		}
	}
	return records
}

// serves reports whether every indexer can walk from the head to an advertisement, and fetch its entries.
func (p *publisher) serves(a *ad) bool { return p.host != nil && !p.withholds(a) }

// withholds reports whether an indexer could fail to get an advertisement or its entries even while the publisher responds.
func (p *publisher) withholds(a *ad) bool {
	restricted := func(c cid.Cid) bool {
		_, ok := p.only[c]
		return ok
	}
	i := slices.Index(p.chain, a)
	if i < 0 || a == a.record.added && restricted(a.record.entries) {
		return true
	}
	return len(p.only) > 0 && slices.ContainsFunc(p.chain[i:], func(newer *ad) bool { return restricted(newer.cid) })
}

func digest(text string) multihash.Multihash {
	mh, _ := multihash.Sum([]byte(text), multihash.SHA2_256, -1) // SHA-256 is always available
	return mh
}
