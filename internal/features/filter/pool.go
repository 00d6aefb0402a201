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

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/features/filter/internal/keymap"
)

// maxLease caps the lease duration accepted from an indexer.
const maxLease = 2 * time.Second

// DefaultMemory is the default for Config.MemoryBytes.
const DefaultMemory = 1 << 30

// Config configures a Pool.
type Config struct {
	Secret []byte // the pool's index secret; required
	HTTP   *http.Client
	// MemoryBytes limits the total size of the sets; 0 means DefaultMemory. An indexer whose set does not fit is
	// queried for every lookup.
	MemoryBytes int64
	// Dir, if set, is a directory in which the fingerprints of all indexers are stored across restarts. MemoryBytes
	// then limits how much of them is cached in memory. If Dir is empty, they are kept only in memory.
	Dir        string
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Pool maintains a Filter for each of a frontend's indexers. It is safe for concurrent use.
type Pool struct {
	cfg     Config
	secret  keyset.Secret
	token   string
	metrics *poolMetrics

	mu      sync.Mutex
	ctx     context.Context // the context of Run; nil until Run is called
	nodes   map[string]*Filter
	running sync.WaitGroup
	used    int64      // bytes reserved for in-memory sets
	dir     *directory // nil if the sets are in memory
	leases  atomic.Pointer[leaseCache]
	kept    regions // the regions that this pool tracks; see Keep
}

// NewPool returns a Pool without any indexers.
func NewPool(cfg Config) *Pool {
	if cfg.HTTP == nil {
		cfg.HTTP = api.NewHTTPClient()
	}
	cfg.MemoryBytes, cfg.Logger = cmp.Or(cfg.MemoryBytes, DefaultMemory), cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	p := &Pool{cfg: cfg, secret: keyset.SecretOf(cfg.Secret), token: keyset.Token(cfg.Secret),
		nodes: make(map[string]*Filter), kept: allRegions}
	if cfg.Dir != "" {
		p.dir = newDirectory(cfg.Dir, cfg.MemoryBytes, cfg.Logger)
	}
	p.metrics = newPoolMetrics(cfg.Registerer, p)
	return p
}

// Key returns the fingerprint of a multihash, for use with Look and with any Filter of the pool.
func (p *Pool) Key(mh multihash.Multihash) uint64 { return p.secret.Key(mh) }

// Set replaces the list of indexers for which the pool maintains filters. Each indexer is given by the URL of its find
// listener. Indexers that were already in the list keep their state.
func (p *Pool) Set(urls []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, u := range urls {
		node, err := fetch.At(u, p.cfg.HTTP, p.token)
		if p.nodes[u] != nil || err != nil { // an invalid URL is not used for lookups either
			continue
		}
		if p.dir != nil {
			p.dir.join(u)
		}
		f := &Filter{pool: p, url: u, client: client{node}, log: p.cfg.Logger.With("backend", node.String())}
		p.nodes[u] = f
		p.start(f)
	}
	// Remove indexers only after adding the new ones. Otherwise a new indexer could reuse the number that identifies a
	// removed indexer's entries in the on-disk map.
	for u, f := range p.nodes {
		if slices.Contains(urls, u) {
			continue
		}
		if f.stop != nil {
			f.stop()
		}
		f.leased.Store(nil)
		if p.dir != nil {
			p.dir.leave(u)
		}
		delete(p.nodes, u)
	}
	p.leases.Store(nil) // clear the cache, so that lookups include the new indexers immediately
}

// Keep restricts the pool to the given regions, which are indexed by the first byte of a fingerprint. Lookups in
// other regions query every indexer.
func (p *Pool) Keep(own [keyset.Regions]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.kept = own
	p.leases.Store(nil)
}

func (p *Pool) keeps() regions {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.kept
}

// start starts the goroutine that keeps the filter f up to date, if the pool is running. The caller must hold p.mu.
func (p *Pool) start(f *Filter) {
	if p.ctx == nil || p.ctx.Err() != nil {
		return
	}
	ctx, stop := context.WithCancel(p.ctx)
	f.stop = stop
	p.running.Go(func() { f.run(ctx) })
}

// Of returns the Filter of the indexer with URL u, or nil if that indexer is not in the pool's list.
func (p *Pool) Of(u string) *Filter {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.nodes[u]
}

// Run keeps the filters of all indexers up to date until ctx is done.
func (p *Pool) Run(ctx context.Context) error {
	if p.dir != nil {
		if _, err := p.dir.open(0); err != nil {
			return err
		}
		defer func() {
			if err := p.dir.close(); err != nil {
				p.cfg.Logger.Warn("cannot save the filters; they will be reloaded from the indexers at the next start", "err", err)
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

// reserve reserves memory for a set and reports whether the budget allowed it. A negative value releases memory.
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

// totals returns the number of indexers with a valid lease, the total number of fingerprints, and the memory they
// use.
func (p *Pool) totals() (followed, keys, bytes float64) {
	if p.dir != nil {
		if m := p.dir.m.Load(); m != nil { // done without holding p.mu, which lookups need
			entries, memory, _ := m.Stats()
			keys, bytes = float64(entries), float64(memory)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.nodes {
		h := f.leased.Load()
		if h == nil {
			continue
		}
		if k, ok := h.fingerprintSet.(*memoryKeys); ok {
			keys += float64(k.set.Len())
			bytes += float64(k.set.Bytes())
		}
		if clock() < h.until {
			followed++
		}
	}
	return followed, keys, bytes
}

// keysFor returns the fingerprint set for the filter f. The filter's indexer has approximately the given number of
// fingerprints.
func (p *Pool) keysFor(f *Filter, entries uint64) (fingerprintSet, error) {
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
	return p.dir.setFor(f.url, entries*nodes)
}

// leaseCache caches which indexers have valid leases. Lookups may rely on the on-disk map only for those indexers.
// The cache makes the cost of a lookup independent of the number of indexers. A lookup rebuilds it when it is older
// than leaseCacheLifetime, or when a lease has ended.
type leaseCache struct {
	m        *keymap.Map
	until    time.Duration // expiry: when the first lease ends, but at most leaseCacheLifetime after creation
	of       regions
	leased   []*Filter // indexers with a valid lease, indexed by their number in the map
	unleased []*Filter // all other indexers, which every lookup queries
}

const leaseCacheLifetime = 100 * time.Millisecond

// Look returns the Filters of all indexers that may have key, using the on-disk map. ok is false if there is no
// usable map or it does not cover the key's region. The caller must then check each Filter individually.
func (p *Pool) Look(key uint64) (may []*Filter, ok bool) {
	if p.dir == nil {
		return nil, false
	}
	m, now := p.dir.m.Load(), clock()
	j := p.leases.Load()
	if j == nil || j.m != m || now >= j.until {
		j = p.refreshLeases(m, now)
	}
	if m == nil || !j.of.has(key) {
		return nil, false
	}
	var buf [16]uint16
	nodes, err := m.AppendNodes(buf[:0], key)
	if err != nil {
		return nil, false
	}
	may = slices.Clone(j.unleased)
	for _, n := range nodes {
		if int(n) < len(j.leased) && j.leased[n] != nil && !slices.Contains(may, j.leased[n]) {
			may = append(may, j.leased[n])
		}
	}
	return may, true
}

// refreshLeases determines which indexers currently have valid leases, and caches the result.
func (p *Pool) refreshLeases(m *keymap.Map, now time.Duration) *leaseCache {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := &leaseCache{m: m, until: now + leaseCacheLifetime, of: p.kept}
	for _, f := range p.nodes {
		h := cmp.Or(f.leased.Load(), &leasedSet{})
		k, ok := h.fingerprintSet.(*diskKeys)
		if !ok || k.m != m || now >= h.until || h.regions != p.kept {
			j.unleased = append(j.unleased, f)
			continue
		}
		j.until = min(j.until, h.until)
		j.leased = append(j.leased, make([]*Filter, max(int(k.member.Number)+1-len(j.leased), 0))...)
		j.leased[k.member.Number] = f
	}
	p.leases.Store(j)
	return j
}

// Behind returns the number of indexers whose filter has no valid lease, and the total number of indexers. Every lookup
// must query an indexer whose filter has no valid lease.
func (p *Pool) Behind() (behind, all int) {
	followed, _, _ := p.totals()
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(len(p.nodes)-int(followed), 0), len(p.nodes)
}

// Failures returns the indexers whose fingerprints the pool currently fails to load, with the causes. It omits
// indexers that do not serve fingerprints.
func (p *Pool) Failures() []Failure {
	return p.failures(func(f *Filter) *Failure { return f.failed.Load() })
}

// Wrong returns the indexers whose filter has produced a false negative. Each element describes the indexer's most
// recent false negative.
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
