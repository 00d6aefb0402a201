package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/durable"
	"github.com/signpost-index/signpost/internal/text"
)

var (
	// ErrLocked: another process has the state directory open.
	ErrLocked = errors.New("state directory is in use")
	// ErrOtherIdentity: the chain in the state directory is another publisher's
	// or for another provider. What it advertised can only be taken back as them.
	ErrOtherIdentity = errors.New("chain has another identity")
	// ErrClosed: the publisher has been closed.
	ErrClosed = errors.New("publisher is closed")
	// ErrBadCAR: a file that begins like a CAR is not a whole and true one.
	ErrBadCAR = errors.New("bad CAR")
	// ErrEmpty: a CAR has no block to advertise.
	ErrEmpty = errors.New("no blocks to advertise")
	// ErrNotPublished: no content has the path, context ID or root.
	ErrNotPublished = errors.New("not published")
	// ErrAmbiguous: several contents have the root; name a context ID or path.
	ErrAmbiguous = errors.New("more than one content")
	// ErrNoAddress: there is no provider address to advertise, and indexers
	// refuse a provider without one.
	ErrNoAddress = errors.New("no provider address")
)

const (
	// DefaultChunkSize is the multihashes in an entry chunk: what other
	// publishers write, 1.1 MB in dag-json.
	DefaultChunkSize = 16384
	// MaxChunkSize keeps a chunk of 64-byte digests below the 4 MB that the
	// IPNI specification suggests as the limit.
	MaxChunkSize = 32768
	// DefaultMaxAdChunks is the most entry chunks that the IPNI specification suggests
	// for an advertisement.
	DefaultMaxAdChunks = 400
)

// Config of a [Publisher]. The zero value of a field means its default.
type Config struct {
	// Dir is the state directory; it is made if need be. Required.
	Dir string
	// Key signs advertisements and heads; its peer ID is the publisher. Required.
	Key crypto.PrivKey
	// Topic goes into the signed head; empty leaves it out, which means the main one.
	Topic string
	// Codec of new blocks: schema.DagJSON, the default, or schema.DagCBOR.
	Codec schema.Codec
	// ChunkSize is the multihashes in an entry chunk, 1 to MaxChunkSize;
	// DefaultChunkSize.
	ChunkSize int
	// MaxAdEntries is the multihashes of one advertisement; a content with more
	// is spread over several with the same context ID. DefaultMaxAdChunks full
	// chunks.
	MaxAdEntries int
	// ProviderID is the peer that serves the content: the publisher itself.
	ProviderID peer.ID
	// Addrs are the provider's addresses, in every advertisement from now on;
	// those of the newest advertisement. To tell indexers of a change before
	// there is other news, call SetAddrs.
	Addrs []multiaddr.Multiaddr
	// Metadata of new contexts; what UpdateMetadata last set, or
	// transport-ipfs-gateway-http.
	Metadata []byte
	// Profile is how files and directories become blocks, which their CIDs depend on:
	// ProfileKubo, the default, or Profile2025.
	Profile string
	// Hidden includes files whose name begins with a dot.
	Hidden bool
	// Skip are directories that are never published, besides Dir.
	Skip []string
	// Logger; nothing is logged without.
	Logger *slog.Logger
	// Registerer for the gateway's metrics; they go nowhere without.
	Registerer prometheus.Registerer
}

// Validate reports what is wrong with the configuration.
func (c Config) Validate() error {
	switch {
	case c.Dir == "":
		return errors.New("publish: no state directory")
	case c.Key == nil:
		return errors.New("publish: no key")
	case c.Codec != 0 && c.Codec != schema.DagJSON && c.Codec != schema.DagCBOR:
		return fmt.Errorf("publish: codec %s, want %s or %s", c.Codec, schema.DagJSON, schema.DagCBOR)
	case c.Profile != "" && profiles[c.Profile].ChunkSize == 0:
		return fmt.Errorf("publish: profile %q, want %s or %s", c.Profile, ProfileKubo, Profile2025)
	case c.ChunkSize < 0 || c.ChunkSize > MaxChunkSize:
		return fmt.Errorf("publish: chunk size %d, want 1 to %d", c.ChunkSize, MaxChunkSize)
	case c.MaxAdEntries < 0:
		return fmt.Errorf("publish: %d entries an advertisement", c.MaxAdEntries)
	case len(c.Metadata) > schema.MaxMetadataBytes:
		return fmt.Errorf("publish: metadata of %d bytes, at most %d", len(c.Metadata), schema.MaxMetadataBytes)
	}
	return nil
}

func (c Config) withDefaults() Config {
	c.Codec = cmp.Or(c.Codec, schema.DagJSON)
	c.ChunkSize = cmp.Or(c.ChunkSize, DefaultChunkSize)
	c.Profile = cmp.Or(c.Profile, ProfileKubo)
	c.MaxAdEntries = cmp.Or(c.MaxAdEntries, DefaultMaxAdChunks*c.ChunkSize)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Registerer == nil {
		c.Registerer = prometheus.NewRegistry()
	}
	return c
}

// A Publisher holds a state directory: a chain of advertisements and the CARs
// of what they advertise. It is safe for concurrent use: several Adds read their
// content at the same time and take turns at the chain; reading the chain and
// the blocks never waits for a change. It implements ipnihttp.Source.
type Publisher struct {
	cfg      Config
	id       peer.ID // of the key
	provider peer.ID
	chain    chain
	cars     string
	tmp      string
	never    []os.FileInfo // directories that are not content
	lock     *os.File
	gateway  http.Handler
	step     func(name string) // tests: called between the writes of a change

	sync        func(path string) error // syncs a file or directory; tests replace it
	commitEvery time.Duration           // see defaultCommitEvery

	life   sync.RWMutex // held for reading by every operation, by Close for writing
	closed bool         // guarded by life

	changing sync.Mutex // held by the one operation that changes the chain
	manifest manifest   // guarded by changing

	now atomic.Pointer[state]
}

// Open opens the state directory, making it if need be, and goes on with the
// chain that is in it. ErrLocked if another process, or another Publisher, has
// it; ErrOtherIdentity if the chain is not the key's and provider's.
func Open(cfg Config) (*Publisher, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	id, err := peer.IDFromPrivateKey(cfg.Key)
	if err != nil {
		return nil, fmt.Errorf("publish: identity: %w", err)
	}
	cfg = cfg.withDefaults()
	p := &Publisher{cfg: cfg, id: id, provider: cmp.Or(cfg.ProviderID, id), step: func(string) {}}
	p.sync, p.commitEvery = durable.SyncDir, defaultCommitEvery // SyncDir also syncs a regular file
	if p.gateway, err = newGateway(p); err != nil {
		return nil, err
	}
	_ = cfg.Registerer.Register(unreadableBlocks) // another publisher may have done so
	if p.cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
		return nil, err
	}
	err = p.openDir(p.cfg.Dir)
	if err == nil {
		err = p.load(p.cfg.Dir)
	}
	if err != nil {
		_ = p.release()
		return nil, err
	}
	return p, nil
}

// release closes what is open.
func (p *Publisher) release() error { return errors.Join(p.manifest.f.Close(), p.lock.Close()) }

func (p *Publisher) openDir(dir string) error {
	lock := filepath.Join(dir, "lock")
	var st unix.Stat_t
	if err := unix.Stat(lock, &st); err == nil && os.Geteuid() == 0 && st.Uid != 0 {
		return fmt.Errorf("publish: %s: %w by user %d: run this as that user, who could not write what root leaves there", dir, ErrLocked, st.Uid)
	}
	p.chain = chain{filepath.Join(dir, "chain")}
	p.cars = filepath.Join(dir, "cars")
	p.tmp = filepath.Join(dir, "tmp")
	for _, d := range []string{p.chain.dir, p.cars} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return err
		}
	}
	for _, d := range append([]string{dir}, p.cfg.Skip...) {
		info, err := os.Stat(d)
		if err != nil {
			return err
		}
		p.never = append(p.never, info)
	}
	var err error
	if p.lock, err = durable.Lock(lock); errors.Is(err, durable.ErrLocked) {
		holder, _ := os.ReadFile(lock)
		return fmt.Errorf("publish: %s: %w by process %s", dir, ErrLocked, strings.TrimSpace(string(holder)))
	}
	_ = p.lock.Truncate(0)
	_, _ = fmt.Fprintln(p.lock, os.Getpid()) // for people
	return err
}

// load brings back the state of the last completed change and removes what an
// uncompleted one left behind.
func (p *Publisher) load(dir string) error {
	changes, err := p.manifest.open(filepath.Join(dir, "manifest"))
	if err != nil {
		return err
	}
	var last change
	contents := make(map[string]*content)
	for _, c := range changes {
		for _, k := range c.Drop {
			delete(contents, string(k))
		}
		for _, r := range c.Put {
			if before := contents[string(r.ContextID)]; r.Since.IsZero() && before != nil { // as older programs write it
				r.Since = before.Since
			} else if r.Since.IsZero() {
				r.Since = c.Time
			}
			contents[string(r.ContextID)] = r
		}
		last = c
	}
	s := &state{head: last.Head, ads: last.Ads, addrs: last.Addrs, told: last.Addrs, metadata: p.cfg.Metadata, updated: last.Metadata, contents: contents}
	for _, c := range contents {
		for _, src := range c.Sources {
			src.open(p.cars) // Contents has what is wrong with it
		}
	}
	if err := p.start(s, last, len(changes)); err != nil {
		return err
	}
	if err := os.RemoveAll(p.tmp); err != nil {
		return err
	}
	return errors.Join(os.Mkdir(p.tmp, 0o755), p.tidy(s))
}

// start makes s current, once its head is known to be on disk and ours.
func (p *Publisher) start(s *state, last change, lines int) error {
	if s.head.Defined() {
		if _, err := p.chain.block(s.head); err != nil {
			return fmt.Errorf("publish: head of the chain: %w", err)
		}
		if last.Publisher != p.id.String() || last.Provider != p.provider.String() {
			return fmt.Errorf("publish: %w: it is of publisher %s for provider %s, this is %s for %s",
				ErrOtherIdentity, last.Publisher, last.Provider, p.id, p.provider)
		}
	}
	err := s.sign(p.cfg.Topic, p.cfg.Key)
	if len(s.metadata) == 0 {
		s.metadata = s.updated
	}
	if len(s.metadata) == 0 && err == nil {
		s.metadata, err = metadata.Encode(metadata.IPFSGatewayHTTP)
	}
	if err != nil {
		return err
	}
	if len(p.cfg.Addrs) > 0 {
		s.addrs = text.All(p.cfg.Addrs)
	}
	if lines > 1000 && lines > 4*len(s.contents) {
		if err := p.manifest.replace(s.change(p, new(state))); err != nil {
			return fmt.Errorf("publish: shorten manifest: %w", err)
		}
	}
	p.now.Store(s)
	return nil
}

// Close waits for operations that are under way, whose contexts the caller may
// cancel, and releases the directory. Closing twice is harmless.
func (p *Publisher) Close() error {
	p.life.Lock()
	defer p.life.Unlock()
	if p.closed {
		return nil
	}
	p.closed = true
	return p.release()
}

// operate runs an operation, for which Close waits. what names it in errors.
func (p *Publisher) operate(what string, fn func() error) error {
	p.life.RLock()
	defer p.life.RUnlock()
	if p.closed {
		return ErrClosed
	}
	if err := fn(); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// ID is the publisher's peer ID, that of the key.
func (p *Publisher) ID() peer.ID { return p.id }

// ProviderID is the peer ID that advertisements name as provider.
func (p *Publisher) ProviderID() peer.ID { return p.provider }

// Head returns the signed head of the chain, ipnihttp.ErrNoHead before the
// first advertisement. The caller must not change it.
func (p *Publisher) Head(ctx context.Context) (*schema.SignedHead, error) {
	s := p.now.Load()
	if s.signed == nil {
		return nil, ipnihttp.ErrNoHead
	}
	return s.signed, nil
}

// Block returns a block of the chain as it is on disk; ipnihttp.ErrNotFound if
// it is none of ours.
func (p *Publisher) Block(ctx context.Context, c cid.Cid) ([]byte, error) {
	b, err := p.chain.block(c)
	if err != nil && !errors.Is(err, ipnihttp.ErrNotFound) {
		p.cfg.Logger.Error("block of the chain cannot be read", "err", err)
	}
	return b, err
}

// Contents lists what is published, by path.
func (p *Publisher) Contents() []Content {
	s := p.now.Load()
	out := make([]Content, 0, len(s.contents))
	for _, k := range s.keys() {
		out = append(out, s.contents[k].describe())
	}
	slices.SortFunc(out, func(a, b Content) int { return slices.Compare(a.Paths, b.Paths) })
	return out
}

// unreadableBlocks counts for all publishers of the process.
var unreadableBlocks = prometheus.NewCounter(prometheus.CounterOpts{
	Name: "signpost_publish_unreadable_blocks_total",
	Help: "Requests for published blocks whose CAR was moved, removed or changed.",
})
