package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/store/objects"
)

var (
	// ErrNotFound says that the mirror does not have what was asked for.
	ErrNotFound = objects.ErrNotFound
	// ErrCorrupt says that a file of the mirror is not what its name says:
	// garbled, cut off, beyond a bound, or with blocks that are not what their
	// CIDs name. Asking again gives the same until the file is written again.
	ErrCorrupt = errors.New("corrupt mirror file")
	// ErrTooLarge is returned to the writer of a file that no reader would accept.
	ErrTooLarge = errors.New("too large for the mirror")
	// ErrSpoolFull says that the files being written have reached
	// Config.MaxSpoolBytes. It passes as others are committed.
	ErrSpoolFull = errors.New("mirror spool is full")
	// ErrReadOnly says that the mirror was opened without Config.SpoolDir.
	ErrReadOnly = errors.New("mirror is open for reading only")
	// ErrLocked says that another process, or another Mirror of this one, has
	// the spool directory.
	ErrLocked = errors.New("mirror spool is in use")
)

// The defaults of [Config].
const (
	// DefaultMaxFileBytes holds the entries of 900 chunks of publishers' usual
	// 16,384 multihashes in dag-json.
	DefaultMaxFileBytes  = 1 << 30
	DefaultMaxSpoolBytes = 4 << 30
	DefaultStallTimeout  = 30 * time.Second
)

// Config says where a mirror is and how it is used.
type Config struct {
	// URL is a directory (a path, or file:///path) or a bucket:
	// s3://bucket/prefix?region=R&endpoint=E. E is the base URL of a server
	// other than Amazon's, or its host:port for https; buckets are then part of
	// the path. R defaults to AWS_REGION, then AWS_DEFAULT_REGION. Credentials
	// come from the environment (AWS_ACCESS_KEY_ID …), the shared files
	// (AWS_PROFILE …), or the machine's role, in this order.
	//
	// A mirror that is only read can also be http[s]://HOST:PORT/PATH/, where an
	// indexer has a Handler or the reference its server. Without a path it is Path.
	URL string
	// SpoolDir is where files are written before they become visible: a
	// directory for this Mirror alone, made if missing, best on the file system
	// of a mirror directory. Everything a crash left in it is removed by Open.
	// Empty: the mirror is only read.
	SpoolDir string
	// Uncompressed makes files <ad CID>.car instead of .car.gz. Both are read
	// in any case, the kind that is written first.
	Uncompressed bool
	// MaxFileBytes bounds one file, decompressed, written or read.
	// 0: DefaultMaxFileBytes.
	MaxFileBytes int64
	// MaxSpoolBytes bounds all spool files together. 0: DefaultMaxSpoolBytes.
	MaxSpoolBytes int64
	// StallTimeout bounds how long a bucket, a server or a client of a Handler may
	// take to answer, and to send or take bytes beyond what 64 KiB/s would need.
	// 0: DefaultStallTimeout.
	StallTimeout time.Duration
	// Logger gets the faults that no caller gets as an error. It may be nil.
	Logger *slog.Logger
}

func (c Config) withDefaults() (Config, error) {
	if c.MaxFileBytes < 0 || c.MaxSpoolBytes < 0 || c.StallTimeout < 0 {
		return c, errors.New("mirror: a bound is below 0")
	}
	c.MaxFileBytes = cmp.Or(c.MaxFileBytes, DefaultMaxFileBytes)
	c.MaxSpoolBytes = cmp.Or(c.MaxSpoolBytes, DefaultMaxSpoolBytes)
	c.StallTimeout = cmp.Or(c.StallTimeout, DefaultStallTimeout)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c, nil
}

const (
	// missingAds bounds how many ads are remembered as missing, and missingFor
	// how long: long enough to spare the question for the entries after the one
	// for the ad.
	missingAds = 16_384
	missingFor = time.Minute
)

// A Mirror is safe for concurrent use. Its writers and entries are not.
type Mirror struct {
	cfg     Config
	files   files
	spool   *spool                         // nil: read only
	missing *lru.Cache[cid.Cid, time.Time] // ads that were missing, and when
	rested  atomic.Pointer[time.Time]      // no file is read before; nil if the mirror was never down
	now     func() time.Time
	closed  atomic.Bool
}

// Open opens a mirror and checks that it is there. A directory is made if it is
// missing, unless the mirror is only read.
func Open(ctx context.Context, cfg Config) (*Mirror, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	fs, err := openFiles(ctx, cfg)
	if err != nil {
		return nil, err
	}
	m := newMirror(cfg, fs)
	if cfg.SpoolDir != "" {
		m.spool, err = openSpool(cfg.SpoolDir, cfg.MaxSpoolBytes, cfg.Logger)
	}
	if err != nil {
		fs.Close()
		return nil, fmt.Errorf("open mirror: %w", err)
	}
	return m, nil
}

func openFiles(ctx context.Context, cfg Config) (fs files, err error) {
	if isHTTP(cfg.URL) {
		if fs, err = openServer(ctx, cfg); err != nil {
			return nil, fmt.Errorf("open mirror: %w", err)
		}
		return fs, nil
	}
	place, err := objects.Parse(cfg.URL)
	if err != nil {
		return nil, fmt.Errorf("mirror: %w", err)
	}
	if fs, err = openPlace(ctx, place, cfg); err != nil {
		return nil, fmt.Errorf("open mirror %s: %w", place, err)
	}
	return fs, nil
}

// Dir is the directory that a mirror's URL names, absolute; "" for a bucket, for a server
// and for what is no URL of a mirror.
func Dir(url string) string {
	p, err := objects.Parse(url)
	if err != nil || isHTTP(url) {
		return ""
	}
	return p.Dir
}

func newMirror(cfg Config, fs files) *Mirror {
	missing, _ := lru.New[cid.Cid, time.Time](missingAds) // fails for sizes below 1 only
	return &Mirror{cfg: cfg, files: fs, missing: missing, now: time.Now}
}

// Close gives the spool directory and connections back. Writers and entries that are open must
// have ended before. Close is safe twice.
func (m *Mirror) Close() error {
	if m.closed.Swap(true) {
		return nil
	}
	m.files.Close()
	if m.spool == nil {
		return nil
	}
	return m.spool.lock.Close() // the kernel does so when a process dies
}

// Has says whether the mirror has a file of the ad. It does not look inside.
func (m *Mirror) Has(ctx context.Context, ad cid.Cid) (bool, error) {
	names, err := m.names(ad)
	if err != nil {
		return false, err
	}
	for _, name := range names {
		r, err := m.files.Get(ctx, name, 1)
		if errors.Is(err, ErrNotFound) {
			continue
		}
		if err == nil {
			err = r.Close()
		}
		return err == nil, err
	}
	return false, nil
}

// maxName bounds a file's name in bytes. The name of an ad with the longest hash
// accepted in a link has 126.
const maxName = 160

const (
	carSuffix  = ".car"
	gzipSuffix = ".gz"
	headSuffix = ".head"
)

// names are the names a file of the ad may have, the one we would write first.
func (m *Mirror) names(ad cid.Cid) ([]string, error) {
	if !ad.Defined() {
		return nil, errors.New("mirror: undefined CID")
	}
	plain := ad.String() + carSuffix
	if len(plain) > maxName {
		return nil, fmt.Errorf("ad with a CID of %d characters: %w", len(plain), ErrNotFound)
	}
	if m.cfg.Uncompressed {
		return []string{plain, plain + gzipSuffix}, nil
	}
	return []string{plain + gzipSuffix, plain}, nil
}

// knownMissing says whether the ad was missing a moment ago.
func (m *Mirror) knownMissing(ad cid.Cid) bool {
	at, ok := m.missing.Get(ad)
	return ok && m.now().Sub(at) < missingFor
}

// When a mirror is down, the indexer does not read it for restFactor times as long as it took to
// find out, and for leastRest at least. So a mirror that hangs costs the indexer a tenth of its
// time, and not a time-out for each ad.
const (
	restFactor = 9
	leastRest  = time.Second
)

// isDown tells whether an error is about the mirror as a whole, not about one file.
func isDown(err error) bool {
	var request *url.Error
	var status *api.StatusError
	return errors.Is(err, objects.ErrStalled) || errors.As(err, &request) || errors.As(err, &status) && status.Status == http.StatusServiceUnavailable
}

// rests reports whether reads are paused because the mirror was down recently.
func (m *Mirror) rests() bool {
	until := m.rested.Load()
	return until != nil && m.now().Before(*until)
}

// rest notes that the mirror is down, as a try that began at start has shown.
func (m *Mirror) rest(start time.Time) {
	now := m.now()
	m.rested.Store(new(now.Add(max(leastRest, restFactor*now.Sub(start)))))
}

// removeQuietly removes a file of ours whose content no longer matters.
func removeQuietly(log *slog.Logger, path string) {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Warn("mirror file cannot be removed", "path", path, "err", err)
	}
}
