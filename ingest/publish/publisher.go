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
	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/text"
)

var (
	// ErrLocked means that another process has the state directory open.
	ErrLocked = errors.New("state directory is in use")
	// ErrOtherIdentity means that the chain in the state directory belongs to a different publisher or provider. Its
	// content can be withdrawn only under the original identity.
	ErrOtherIdentity = errors.New("chain belongs to another identity")
	// ErrClosed means that the publisher has been closed.
	ErrClosed = errors.New("publisher is closed")
	// ErrBadCAR means that a file starts with a CAR header but is truncated or corrupt.
	ErrBadCAR = errors.New("bad CAR")
	// ErrEmpty means that the content has no blocks to advertise.
	ErrEmpty = errors.New("no blocks to advertise")
	// ErrNotPublished means that no content matches the given path, context ID or root CID.
	ErrNotPublished = errors.New("not published")
	// ErrAmbiguous means that the given root CID was published under several context IDs. Use a context ID or a path
	// instead.
	ErrAmbiguous = errors.New("more than one published item")
	// ErrNoAddress means that no provider address is configured. Indexers reject a provider without an address.
	ErrNoAddress = errors.New("no provider address")
)

const (
	// DefaultChunkSize is the default number of multihashes per entry chunk. It matches other publishers, and results
	// in chunks of 1.1 MB in dag-json.
	DefaultChunkSize = 16384
	// MaxChunkSize is the maximum number of multihashes per entry chunk. It keeps a chunk of 64-byte digests below the
	// limit of 4 MB that the IPNI specification suggests.
	MaxChunkSize = 32768
	// DefaultMaxAdChunks is the default maximum number of entry chunks per advertisement, as the IPNI specification
	// suggests.
	DefaultMaxAdChunks = 400
)

// Config configures a [Publisher]. A zero field selects the default.
type Config struct {
	// Dir is the state directory. It is created if necessary. Required.
	Dir string
	// Key signs advertisements and heads. Its peer ID identifies the publisher. Required.
	Key crypto.PrivKey
	// Topic is the gossip topic in the signed head. An empty topic is omitted, which implies the mainnet topic.
	Topic string
	// Codec is the encoding of new chain blocks: schema.DagJSON (the default) or schema.DagCBOR.
	Codec schema.Codec
	// ChunkSize is the number of multihashes per entry chunk, from 1 to MaxChunkSize. The default is DefaultChunkSize.
	ChunkSize int
	// MaxAdEntries is the maximum number of multihashes per advertisement. Larger content is split into several
	// advertisements with the same context ID. The default is DefaultMaxAdChunks * ChunkSize.
	MaxAdEntries int
	// ProviderID is the peer that serves the content. The default is the publisher itself.
	ProviderID peer.ID
	// Addrs are the provider addresses to put in new advertisements. The default is the addresses in the newest
	// advertisement. Indexers learn of a change with the next advertisement; call SetAddrs to create one immediately.
	Addrs []multiaddr.Multiaddr
	// Metadata is the metadata for new contexts. The default is the value last set by UpdateMetadata, or otherwise
	// transport-ipfs-gateway-http.
	Metadata []byte
	// Profile selects how files and directories are split into blocks, which determines their CIDs. It is ProfileKubo
	// (the default) or Profile2025.
	Profile string
	// Hidden enables publishing files and directories whose names start with a dot.
	Hidden bool
	// Skip lists directories that are never published. Dir is always skipped.
	Skip []string
	// Prune enables deleting the entries of removed contexts, which indexers do not fetch. They are deleted after a change, once they
	// amount to about a quarter of the published entries. Advertisements are never deleted.
	Prune bool
	// Logger receives log messages. Nil disables logging.
	Logger *slog.Logger
	// Registerer is where the gateway registers its metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Validate returns an error for the first invalid setting.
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
		return fmt.Errorf("publish: invalid limit of %d entries per advertisement", c.MaxAdEntries)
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

// A Publisher manages a state directory, which holds an advertisement chain and the CARs of the advertised content. It
// implements [ipnihttp.Source].
//
// It is safe for concurrent use. Concurrent calls to Add read their content in parallel, and are serialized only while
// they append to the chain. Reads of the chain and of content blocks never wait for a change.
type Publisher struct {
	cfg          Config
	id           peer.ID // peer ID of cfg.Key
	provider     peer.ID
	chain        chain
	cars         string
	tmp          string
	excludedDirs []os.FileInfo // directories that are never published
	lock         *os.File
	gateway      http.Handler
	step         func(name string) // test hook, called between the writes of a change

	sync        func(path string) error // syncs a file or directory; tests replace it
	commitEvery time.Duration           // see defaultCommitEvery

	life   sync.RWMutex // read-locked by every operation, write-locked by Close
	closed bool         // guarded by Publisher.life

	changing sync.Mutex // serializes changes
	manifest manifest   // guarded by Publisher.changing

	current atomic.Pointer[state]
	served  atomic.Pointer[servedSources] // a cache; see sourcesWithBlocks
}

// Open opens or creates the state directory and resumes the chain in it. It returns [ErrLocked] if another process or
// Publisher has the directory open, and [ErrOtherIdentity] if the chain belongs to a different key or provider.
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
	_ = cfg.Registerer.Register(unreadableBlocks) // another Publisher may have registered it already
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

// release closes the manifest and unlocks the state directory.
func (p *Publisher) release() error { return errors.Join(p.manifest.f.Close(), p.lock.Close()) }

func (p *Publisher) openDir(dir string) error {
	lock := filepath.Join(dir, "lock")
	var st unix.Stat_t
	if err := unix.Stat(lock, &st); err == nil && os.Geteuid() == 0 && st.Uid != 0 {
		return fmt.Errorf("publish: %s: %w by user %d: run this command as that user, "+
			"who would be unable to write to files created by root", text.Name(dir), ErrLocked, st.Uid)
	}
	p.chain = chain{filepath.Join(dir, "chain")}
	p.cars = filepath.Join(dir, "cars")
	p.tmp = filepath.Join(dir, ".signpost-tmp")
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
		p.excludedDirs = append(p.excludedDirs, info)
	}
	var err error
	if p.lock, err = durable.Lock(lock); errors.Is(err, durable.ErrLocked) {
		holder, _ := os.ReadFile(lock)
		return fmt.Errorf("publish: %s: %w by process %s", text.Name(dir), ErrLocked, strings.TrimSpace(string(holder)))
	}
	// The PID is used only in the error message above. A file with other content is not ours, and neither is a link.
	info, statErr := os.Lstat(lock)
	if old, _ := os.ReadFile(lock); statErr == nil && info.Mode().IsRegular() && strings.Trim(string(old), "0123456789\n") == "" {
		_ = p.lock.Truncate(0)
		_, _ = fmt.Fprintln(p.lock, os.Getpid())
	}
	return err
}

// load replays the manifest to restore the last committed state, and deletes the leftovers of an incomplete change.
func (p *Publisher) load(dir string) error {
	path := filepath.Join(dir, "manifest")
	if info, err := os.Stat(path); os.IsNotExist(err) || err == nil && info.Size() == 0 {
		// With a new manifest, tidy would delete all content.
		if entries, _ := os.ReadDir(p.cars); slices.ContainsFunc(entries, isAdopted) {
			return fmt.Errorf("publish: %s is missing or empty, but %s has content: restore the file, or move that directory away",
				text.Name(path), text.Name(p.cars))
		}
	}
	changes, err := p.manifest.open(path)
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
			if before := contents[string(r.ContextID)]; r.Since.IsZero() && before != nil { // old manifests omit Since
				r.Since = before.Since
			} else if r.Since.IsZero() {
				r.Since = c.Time
			}
			contents[string(r.ContextID)] = r
		}
		last = c
	}
	s := &state{head: last.Head, ads: last.Ads, addrs: last.Addrs, advertisedAddrs: last.Addrs, metadata: p.cfg.Metadata,
		updated: last.Metadata, contents: contents}
	if last.Withdrawn != nil {
		s.withdrawn = *last.Withdrawn
	} else if s.head.Defined() {
		s.withdrawn = unknownWithdrawn
	}
	for _, c := range contents {
		for _, src := range c.Sources {
			src.open(p.cars) // a failure is reported later, by Publisher.Contents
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

// start makes s the current state, after checking that the chain's head is on disk and belongs to the configured
// identity. It also compacts the manifest if most of the manifest's lines are obsolete.
func (p *Publisher) start(s *state, last change, lines int) error {
	if s.head.Defined() {
		if _, err := p.chain.block(s.head); err != nil {
			return fmt.Errorf("publish: head of the chain: %w", err)
		}
		if last.Publisher != p.id.String() || last.Provider != p.provider.String() {
			return fmt.Errorf("publish: %w: it was created by publisher %s for provider %s, but this is publisher %s for provider %s",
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
	p.current.Store(s)
	return nil
}

// Close waits for running operations and then unlocks the state directory. To make it return sooner, cancel the
// contexts of those operations. Close may be called more than once.
func (p *Publisher) Close() error {
	p.life.Lock()
	defer p.life.Unlock()
	if p.closed {
		return nil
	}
	p.closed = true
	return p.release()
}

// operate runs fn, and makes Close wait until fn returns. If the publisher is already closed, it returns ErrClosed
// instead. Errors from fn are prefixed with errPrefix.
func (p *Publisher) operate(errPrefix string, fn func() error) error {
	p.life.RLock()
	defer p.life.RUnlock()
	if p.closed {
		return ErrClosed
	}
	if err := fn(); err != nil {
		return fmt.Errorf("%s: %w", errPrefix, err)
	}
	return nil
}

// ID returns the publisher's peer ID, which is derived from Config.Key.
func (p *Publisher) ID() peer.ID { return p.id }

// ProviderID returns the peer ID of the provider in the advertisements.
func (p *Publisher) ProviderID() peer.ID { return p.provider }

// Head returns the signed head of the chain, or [ipnihttp.ErrNoHead] if the chain is empty. The caller must not modify
// the result.
func (p *Publisher) Head(ctx context.Context) (*schema.SignedHead, error) {
	s := p.current.Load()
	if s.signed == nil {
		return nil, ipnihttp.ErrNoHead
	}
	return s.signed, nil
}

// Block returns a block of the chain, or [ipnihttp.ErrNotFound] if the chain has no such block.
func (p *Publisher) Block(ctx context.Context, c cid.Cid) ([]byte, error) {
	b, err := p.chain.block(c)
	if err != nil && !errors.Is(err, ipnihttp.ErrNotFound) {
		p.cfg.Logger.Error("block of the chain cannot be read", "err", err)
	}
	return b, err
}

// Contents returns all published content, sorted by path.
func (p *Publisher) Contents() []Content {
	s := p.current.Load()
	out := make([]Content, 0, len(s.contents))
	for _, c := range s.joined() {
		out = append(out, c.describe())
	}
	slices.SortFunc(out, func(a, b Content) int { return slices.Compare(a.Paths, b.Paths) })
	return out
}

// unreadableBlocks counts requests for published blocks that cannot be read. All publishers in the process share it.
var unreadableBlocks = prometheus.NewCounter(prometheus.CounterOpts{
	Name: "signpost_publish_unreadable_blocks_total",
	Help: "Requests for published blocks whose CAR was moved, removed or changed.",
})
