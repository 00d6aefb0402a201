package filter

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/filter/internal/keymap"
	"github.com/signpost-index/signpost/internal/fetch"
	"github.com/signpost-index/signpost/internal/metrics"
	"github.com/signpost-index/signpost/store/keyset"
)

// maxLease is the longest lease that is believed.
const maxLease = 2 * time.Second

// DefaultMemory is what sets may take in all.
const DefaultMemory = 1 << 30

// Config is what a Pool is made of.
type Config struct {
	Secret []byte // the pool's index secret; required
	HTTP   *http.Client
	// MemoryBytes bounds all sets together; 0 is DefaultMemory. Nodes whose sets do
	// not fit are always asked.
	MemoryBytes int64
	// Dir has the keys of all nodes in files, which stay over a restart. MemoryBytes then bounds
	// the part of them that is in memory. "": all keys are in memory.
	Dir        string
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Pool follows the keys of nodes. It is safe for concurrent use.
type Pool struct {
	cfg     Config
	secret  keyset.Secret
	token   string
	metrics *counts

	mu      sync.Mutex
	ctx     context.Context // of Run; nil before
	nodes   map[string]*Filter
	running sync.WaitGroup
	used    int64      // bytes promised to sets
	dir     *directory // nil: sets are in memory
	judged  atomic.Pointer[judged]
	kept    regions // whose keys are known
}

// NewPool returns a Pool that knows no nodes.
func NewPool(cfg Config) *Pool {
	if cfg.HTTP == nil {
		cfg.HTTP = api.NewHTTPClient()
	}
	cfg.MemoryBytes, cfg.Logger = cmp.Or(cfg.MemoryBytes, DefaultMemory), cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	p := &Pool{cfg: cfg, secret: keyset.SecretOf(cfg.Secret), token: keyset.Token(cfg.Secret), nodes: make(map[string]*Filter), kept: allRegions}
	if cfg.Dir != "" {
		p.dir = newDirectory(cfg.Dir, cfg.MemoryBytes, cfg.Logger)
	}
	p.metrics = newCounts(cfg.Registerer, p)
	return p
}

// MemoryBytes is what all sets may take together.
func (p *Pool) MemoryBytes() int64 { return p.cfg.MemoryBytes }

// Key is the key of a multihash, which Lacks of all Filters of the pool takes.
func (p *Pool) Key(mh multihash.Multihash) uint64 { return p.secret.Key(mh) }

// Set says which nodes to follow, by the URLs of their find listeners. Those
// that were followed before go on.
func (p *Pool) Set(urls []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, u := range urls {
		node, err := fetch.At(u, p.cfg.HTTP, p.token)
		if p.nodes[u] != nil || err != nil { // without a URL it is not asked either
			continue
		}
		if p.dir != nil {
			p.dir.join(u)
		}
		f := &Filter{pool: p, url: u, client: client{node}, log: p.cfg.Logger.With("backend", node.String())}
		p.nodes[u] = f
		p.start(f)
	}
	// Only now, so that no new node gets the number of one that leaves.
	for u, f := range p.nodes {
		if slices.Contains(urls, u) {
			continue
		}
		if f.stop != nil {
			f.stop()
		}
		f.held.Store(nil)
		if p.dir != nil {
			p.dir.leave(u)
		}
		delete(p.nodes, u)
	}
	p.judged.Store(nil) // or lookups would not ask the new nodes yet
}

// Keep has the pool know only keys of some regions, that is, with these first bytes. Lookups of
// other keys ask every node.
func (p *Pool) Keep(own [keyset.Regions]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.kept = own
	p.judged.Store(nil)
}

func (p *Pool) keeps() regions {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.kept
}

// start follows a node once the pool runs. The caller holds mu.
func (p *Pool) start(f *Filter) {
	if p.ctx == nil || p.ctx.Err() != nil {
		return
	}
	ctx, stop := context.WithCancel(p.ctx)
	f.stop = stop
	p.running.Go(func() { f.run(ctx) })
}

// Of is the filter of a node, nil if it is not followed.
func (p *Pool) Of(u string) *Filter {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.nodes[u]
}

// Run follows the nodes until ctx ends.
func (p *Pool) Run(ctx context.Context) error {
	if p.dir != nil {
		if _, err := p.dir.open(0); err != nil {
			return err
		}
		defer func() {
			if err := p.dir.close(); err != nil {
				p.cfg.Logger.Warn("keys of indexers are not saved: they are read again at the next start", "err", err)
			}
		}()
	}
	p.mu.Lock()
	p.ctx = ctx
	for _, f := range p.nodes {
		p.start(f)
	}
	p.mu.Unlock()
	<-ctx.Done()
	p.running.Wait()
	return nil
}

// reserve takes room for a set.
func (p *Pool) reserve(bytes int64) bool { return p.reserveWithin(bytes, p.cfg.MemoryBytes) }

func (p *Pool) reserveWithin(bytes, most int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.used+bytes > most {
		return false
	}
	p.used += bytes
	return true
}

// sums are of all nodes: those that need not be asked for what they lack now, keys
// and bytes of their sets.
func (p *Pool) sums() (followed, keys, bytes float64) {
	if p.dir != nil {
		if m := p.dir.m.Load(); m != nil { // without mu, which lookups need
			entries, memory, _ := m.Stats()
			keys, bytes = float64(entries), float64(memory)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.nodes {
		h := f.held.Load()
		if h == nil {
			continue
		}
		if k, ok := h.keys.(*memoryKeys); ok {
			keys += float64(k.set.Len())
			bytes += float64(k.set.Bytes())
		}
		if clock() < h.until {
			followed++
		}
	}
	return followed, keys, bytes
}

// keysFor are the keys of a node that has so many.
func (p *Pool) keysFor(f *Filter, entries uint64) (keys, error) {
	if p.dir == nil {
		kept := uint64(0)
		for _, is := range p.keeps() {
			if is {
				kept++
			}
		}
		return newMemoryKeys(p, entries*kept/keyset.Regions)
	}
	p.mu.Lock()
	nodes := uint64(len(p.nodes))
	p.mu.Unlock()
	return p.dir.keys(f.url, entries*nodes)
}

// judged tells for which nodes a lookup in the map is enough. The pool makes it anew ten times a
// second, so a lookup costs the same for any number of nodes.
type judged struct {
	m     *keymap.Map
	until time.Duration // the first lease that ends, or when it is to be made anew
	of    regions
	by    []*Filter // nodes that have a key only if the map says so, by number
	open  []*Filter // all others: every lookup asks them
}

const judgedFor = 100 * time.Millisecond

// Look returns the Filters of all nodes that may have a key. ok is false if there is no map of
// all nodes: then each Filter has to be asked.
func (p *Pool) Look(key uint64) (may []*Filter, ok bool) {
	if p.dir == nil {
		return nil, false
	}
	m, now := p.dir.m.Load(), clock()
	j := p.judged.Load()
	if j == nil || j.m != m || now >= j.until {
		j = p.judge(m, now)
	}
	if m == nil || !j.of.has(key) {
		return nil, false
	}
	var buf [16]uint16
	nodes, err := m.AppendNodes(buf[:0], key)
	if err != nil {
		return nil, false
	}
	may = slices.Clone(j.open)
	for _, n := range nodes {
		if int(n) < len(j.by) && j.by[n] != nil && !slices.Contains(may, j.by[n]) {
			may = append(may, j.by[n])
		}
	}
	return may, true
}

// judge reads the leases of all nodes.
func (p *Pool) judge(m *keymap.Map, now time.Duration) *judged {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := &judged{m: m, until: now + judgedFor, of: p.kept}
	for _, f := range p.nodes {
		h := cmp.Or(f.held.Load(), &held{})
		k, ok := h.keys.(*diskKeys)
		if !ok || k.m != m || now >= h.until || h.regions != p.kept {
			j.open = append(j.open, f)
			continue
		}
		j.until = min(j.until, h.until)
		j.by = append(j.by, make([]*Filter, max(int(k.member.Number)+1-len(j.by), 0))...)
		j.by[k.member.Number] = f
	}
	p.judged.Store(j)
	return j
}

// Behind is how many of all nodes are asked in every lookup, as what they lack is
// not known now.
func (p *Pool) Behind() (behind, all int) {
	followed, _, _ := p.sums()
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(len(p.nodes)-int(followed), 0), len(p.nodes)
}

// Failures name the nodes whose keys this pool cannot read now, and the causes. Nodes that do not
// offer keys are left out.
func (p *Pool) Failures() []Failure {
	return p.failures(func(f *Filter) *Failure { return f.failed.Load() })
}

// Wrong says which nodes had a key that their filter lacked, each with the last time.
func (p *Pool) Wrong() []Failure {
	return p.failures(func(f *Filter) *Failure { return f.wrong.Load() })
}

func (p *Pool) failures(of func(*Filter) *Failure) (all []Failure) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.nodes {
		if failure := of(f); failure != nil {
			all = append(all, *failure)
		}
	}
	slices.SortFunc(all, func(a, b Failure) int { return cmp.Compare(a.Node, b.Node) })
	return all
}

type counts struct {
	received prometheus.Counter `metric:"signpost_filter_received_bytes_total" help:"Bytes of new keys that this frontend received from indexers, 8 for each new multihash. The first read of an indexer's keys does not count."`
	wrong    prometheus.Counter `metric:"signpost_filter_wrong_total" help:"Times that this frontend found that an indexer has a key which the frontend's filter lacked. The frontend then read all keys of that indexer anew."`
}

// newCounts registers with reg, which may be nil.
func newCounts(reg prometheus.Registerer, p *Pool) *counts {
	auto := promauto.With(reg)
	gauge := func(name, help string, of func(followed, keys, bytes float64) float64) {
		auto.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return of(p.sums()) })
	}
	gauge("signpost_filter_backends", "Indexers that this frontend asks only for keys they may have. If it stays below signpost_fanout_backends, the frontend's log says why.", func(followed, _, _ float64) float64 { return followed })
	gauge("signpost_filter_keys", "Keys that this frontend knows of all indexers together.", func(_, keys, _ float64) float64 { return keys })
	gauge("signpost_filter_bytes", "Bytes of memory that the keys of all indexers take at this frontend. --filter-memory is the limit.", func(_, _, bytes float64) float64 { return bytes })
	return metrics.New[counts](reg)
}
