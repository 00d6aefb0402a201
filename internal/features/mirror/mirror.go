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
	"github.com/signpost-index/signpost/internal/features/mirrorprune"
	"github.com/signpost-index/signpost/internal/network/objects"
)

var (
	// ErrNotFound means that the mirror does not have the requested file or block.
	ErrNotFound = objects.ErrNotFound
	// ErrCorrupt means that a mirror file is malformed, is truncated, exceeds a limit, or contains a block that does
	// not match its CID. The error persists until the file is rewritten.
	ErrCorrupt = errors.New("corrupt mirror file")
	// ErrTooLarge is returned when writing a file that exceeds the limits that readers enforce.
	ErrTooLarge = errors.New("too large for the mirror")
	// ErrSpoolFull means that the files in the spool have reached Config.MaxSpoolBytes in total. Space becomes
	// available as other writers finish.
	ErrSpoolFull = errors.New("mirror spool is full")
	// ErrReadOnly is returned when writing to a mirror that was opened without Config.SpoolDir.
	ErrReadOnly = errors.New("mirror is open for reading only")
	// ErrSuspended means that a read was not attempted, because the mirror was down recently. Such an error also matches
	// ErrNotFound.
	ErrSuspended = errors.New("the mirror is skipped after a recent failure")
	// ErrLocked means that another Mirror, in this process or another, is using the spool directory.
	ErrLocked = errors.New("mirror spool is in use")
)

// The defaults of [Config].
const (
	// DefaultMaxFileBytes is enough for 900 typical dag-json chunks of 16,384 multihashes each.
	DefaultMaxFileBytes  = 1 << 30
	DefaultMaxSpoolBytes = 4 << 30
	DefaultStallTimeout  = 30 * time.Second
)

// Config configures a [Mirror].
type Config struct {
	// URL is the location of the mirror. It has one of these forms:
	//
	//   - A directory, given as a path or as file:///path.
	//   - A bucket, given as s3://bucket/prefix?region=R&endpoint=E.
	//   - A read-only HTTP server, given as http[s]://HOST:PORT/PATH/. The server is a [Handler] or its equivalent in
	//     the reference implementation. The path defaults to [Path].
	//
	// For a bucket, the optional endpoint E selects a server other than Amazon S3, and enables path-style addressing.
	// It is a base URL, or host:port for HTTPS. The region R defaults to AWS_REGION, then AWS_DEFAULT_REGION.
	// The mirror looks for credentials first in the environment (AWS_ACCESS_KEY_ID etc.), then in the shared
	// configuration files (AWS_PROFILE etc.), and finally in the machine's IAM role.
	URL string
	// SpoolDir is the directory in which files are written before they become visible. If it is empty, the mirror is
	// read-only. The directory must be exclusive to this Mirror. If the mirror is itself a directory, SpoolDir should
	// be on the same file system. Open creates SpoolDir if necessary, and deletes spool files that a crash left behind.
	SpoolDir string
	// Uncompressed makes the mirror write <ad CID>.car instead of <ad CID>.car.gz. Reads always try both file names,
	// starting with the name that the mirror writes.
	Uncompressed bool
	// MaxFileBytes is the maximum uncompressed size of a file, for both reads and writes. Zero means
	// DefaultMaxFileBytes.
	MaxFileBytes int64
	// MaxSpoolBytes is the maximum total size of the spool files. Zero means DefaultMaxSpoolBytes.
	MaxSpoolBytes int64
	// StallTimeout is how long a bucket, a server or a Handler's client may take to respond. It is also how far a
	// transfer may fall behind a rate of 64 KiB/s. Zero means DefaultStallTimeout.
	StallTimeout time.Duration
	// Optional makes Open succeed without delay even if the mirror is missing or does not respond. The mirror is then
	// opened in the background as soon as possible, and [Mirror.Status] reports the error until then.
	Optional bool
	// Logger receives errors that cannot be returned to a caller. It may be nil.
	Logger *slog.Logger
}

func (c Config) withDefaults() (Config, error) {
	if c.MaxFileBytes < 0 || c.MaxSpoolBytes < 0 || c.StallTimeout < 0 {
		return c, errors.New("mirror: a limit is negative")
	}
	c.MaxFileBytes = cmp.Or(c.MaxFileBytes, DefaultMaxFileBytes)
	c.MaxSpoolBytes = cmp.Or(c.MaxSpoolBytes, DefaultMaxSpoolBytes)
	c.StallTimeout = cmp.Or(c.StallTimeout, DefaultStallTimeout)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c, nil
}

const (
	// missingAds and missingFor are the capacity and the TTL of the cache of advertisements that the mirror does not
	// have. An advertisement and its entries are in the same file, so the cache avoids requesting a missing file twice.
	missingAds = 16_384
	missingFor = time.Minute
)

// A Mirror reads and writes the files of one mirror. It is safe for concurrent use, but a [Writer] or [Entries] is not.
type Mirror struct {
	pruneHandle
	cfg         Config
	files       files
	spool       *spool                         // nil if the mirror is read-only
	spoolErr    error                          // why an optional mirror has no spool
	missing     *lru.Cache[cid.Cid, time.Time] // negative cache: when each ad was found to be missing
	pausedUntil atomic.Pointer[time.Time]      // reads are suspended until this time; may be nil
	now         func() time.Time
	queue       *queue
	missed      missedAds
	closed      atomic.Bool
}

// Open opens a mirror and checks that it exists. If the mirror is a writable directory, Open creates it if necessary.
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
	var spooled []os.DirEntry
	if cfg.SpoolDir != "" {
		m.spool, spooled, err = openSpool(cfg.SpoolDir, cfg.MaxSpoolBytes, cfg.Logger)
	}
	if m.spoolErr = err; err != nil && !cfg.Optional {
		fs.Close()
		return nil, fmt.Errorf("open mirror: %w", err)
	}
	m.recoverUploads(spooled)
	return m, nil
}

func openFiles(ctx context.Context, cfg Config) (files, error) {
	open, err := opener(cfg)
	if err != nil {
		return nil, fmt.Errorf("mirror: %w", err)
	}
	if cfg.Optional {
		return openLazily(open, cfg.Logger), nil
	}
	return open(ctx)
}

// opener parses the mirror's URL, and returns a function that opens its backend.
func opener(cfg Config) (func(context.Context) (files, error), error) {
	if isHTTP(cfg.URL) {
		base, err := serverURL(cfg)
		return func(ctx context.Context) (files, error) {
			fs, err := openServer(ctx, base, cfg)
			if err != nil {
				return nil, fmt.Errorf("open mirror: %w", err)
			}
			return fs, nil
		}, err
	}
	place, err := objects.Parse(cfg.URL)
	return func(ctx context.Context) (files, error) {
		fs, err := openPlace(ctx, place, cfg)
		if err != nil {
			return nil, fmt.Errorf("open mirror %s: %w", place, err)
		}
		return fs, nil
	}, err
}

// Dir returns the absolute path of the directory that a mirror URL refers to. It returns "" if the URL is invalid or
// refers to a bucket or a server.
func Dir(url string) string {
	p, err := objects.Parse(url)
	if err != nil || isHTTP(url) {
		return ""
	}
	return p.Dir
}

func newMirror(cfg Config, fs files) *Mirror {
	missing, _ := lru.New[cid.Cid, time.Time](missingAds) // fails only if the size is less than 1
	m := &Mirror{cfg: cfg, files: fs, missing: missing, now: time.Now}
	m.pruneHandle = mirrorprune.Wrap(prunable{m})
	m.queue = newQueue(m)
	m.missed.warnings.Interval = time.Minute
	return m
}

// Close unlocks the spool directory and closes connections. The caller must first finish every Writer and close every
// Entries. Queued files stay in the spool if they cannot be written within a second. Close may be called more than once.
func (m *Mirror) Close() error {
	if m.closed.Swap(true) {
		return nil
	}
	m.queue.close()
	m.files.Close()
	if m.spool == nil {
		return nil
	}
	return m.spool.lock.Close() // the kernel also releases the lock if the process dies
}

// Has reports whether the mirror has a file for the advertisement. It does not validate the file.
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

// maxName is the maximum length of a file name in bytes. The longest name in use has 126 bytes, for an advertisement
// whose CID has the longest accepted hash.
const maxName = 160

const (
	carSuffix  = ".car"
	gzipSuffix = ".gz"
	headSuffix = ".head"
)

// names returns the possible file names for an advertisement. The first is the one that this mirror writes.
func (m *Mirror) names(ad cid.Cid) ([]string, error) {
	if !ad.Defined() {
		return nil, errors.New("mirror: undefined CID")
	}
	plain := ad.String() + carSuffix
	if len(plain) > maxName {
		return nil, fmt.Errorf("the ad's CID is too long (%d characters): %w", len(plain), ErrNotFound)
	}
	if m.cfg.Uncompressed {
		return []string{plain, plain + gzipSuffix}, nil
	}
	return []string{plain + gzipSuffix, plain}, nil
}

// knownMissing reports whether the advertisement was recently found to be missing.
func (m *Mirror) knownMissing(ad cid.Cid) bool {
	at, ok := m.missing.Get(ad)
	return ok && m.now().Sub(at) < missingFor
}

// When a read shows that the mirror is down, further reads are suspended. The pause is pauseFactor times the duration
// of the failed read, and at least minPause. The indexer therefore spends at most a tenth of its time waiting for a
// hanging mirror, instead of one timeout per advertisement.
const (
	pauseFactor = 9
	minPause    = time.Second
)

// isDown reports whether err indicates that the entire mirror is unavailable, rather than a problem with one file.
func isDown(err error) bool {
	var request *url.Error
	var status *api.StatusError
	return errors.Is(err, objects.ErrStalled) || errors.As(err, &request) ||
		errors.As(err, &status) && status.Status == http.StatusServiceUnavailable
}

// readsPaused reports whether reads are paused because the mirror was down recently.
func (m *Mirror) readsPaused() bool {
	until := m.pausedUntil.Load()
	return until != nil && m.now().Before(*until)
}

// pauseReads suspends reads after a read has found the mirror to be down. readStart is when that read began.
func (m *Mirror) pauseReads(readStart time.Time) {
	now := m.now()
	m.pausedUntil.Store(new(now.Add(max(minPause, pauseFactor*now.Sub(readStart)))))
}

// removeQuietly deletes a temporary file, and logs a failure instead of returning it.
func removeQuietly(log *slog.Logger, path string) {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Warn("mirror file cannot be removed", "path", path, "err", err)
	}
}
