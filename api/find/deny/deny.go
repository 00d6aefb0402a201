// Package deny implements denylists. A denylist is a text file that lists content and providers that a node must
// not return in lookups. It has one entry per line, optionally followed by a reason:
//
//	# comment
//	multihash   bafy... takedown 2026-114    a multihash, or a CID that contains it
//	double-hash Vc...                        the same, hashed to avoid disclosing it
//	provider    12D3KooW... spam             all results of a provider
//	context     12D3KooW... YmFn malware     a provider's results for a context ID (base64)
//
// A file may also contain rules in IPFS's compact denylist format, alone or mixed with such entries. If several compact
// rules match a key, the last one wins, so an exception overrides the rules above it. An exception never overrides an
// entry in the native format shown above. Rules that an index cannot apply, such as those for paths, are counted (see
// [List.Left]) and otherwise ignored.
//
// [List.Finder] applies a list to a [find.Finder]. A lookup of a denied key returns a *find.DeniedError without
// querying any indexer. Results from denied providers and contexts are removed, and if no results remain, the
// lookup also returns a *find.DeniedError. Entries are checked in the order multihash, double hash, provider,
// context. Among duplicate entries, the first in the file wins.
//
// # Guarantees
//
//   - A file that does not parse is rejected entirely. At startup this is an error; on a reload, the previous list
//     stays in effect. The previous list also stays in effect if the new one has fewer than half as many entries,
//     until a line "# confirm N entries" confirms the new count.
//   - While [List.Run] is running, a change to the file takes effect within 5 s. Lookups that are in progress keep
//     using the list that they started with.
//   - A file is limited to 256 MiB, 5 million entries and 4 KiB per entry. At most ten denied lookups per minute
//     are logged.
package deny

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/filestamp"
)

const (
	// pollInterval is the interval at which the file is polled. A changed file is read only when two consecutive polls
	// see the same version, to avoid reading it half written.
	pollInterval = time.Second
	// maxUnstablePolls is the number of consecutive polls in which the file may change before an error is logged. A
	// file that keeps changing is never read.
	maxUnstablePolls = 60
	// mtimeResolution is a generous upper bound for the resolution of file modification times. Two changes within
	// this interval may leave the same timestamp.
	mtimeResolution = 2 * time.Second
)

// Config configures a List.
type Config struct {
	File string
	// Taken, if not nil, is called whenever a changed list takes effect. It is not called for the initial list.
	Taken func()
	// Logger may be nil.
	Logger *slog.Logger
}

// List is a denylist that is loaded from a file. It is safe for concurrent use, and is a prometheus.Collector for
// its own metrics. A nil List denies nothing.
type List struct {
	file        string
	taken       func()
	log         *slog.Logger
	now         atomic.Pointer[set]
	mismatch    atomic.Pointer[string] // nil if the active list matches the file; see markMismatch
	metrics     *listMetrics
	deniedCount atomic.Int64 // number of denied lookups in the current minute

	mu            sync.Mutex // serializes reloads and guards the fields below
	looks         filestamp.Looks
	seen          filestamp.Stamp // the file's version at the last poll
	unstablePolls int             // number of consecutive polls that saw a new version
	problem       string          // the logged, unresolved error with the file, or ""
}

// Open loads the denylist from cfg.File. A parse error names the file, the line and the remedy.
func Open(cfg Config) (*List, error) {
	l := &List{file: cfg.File, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), metrics: newListMetrics()}
	l.now.Store(&set{})
	if err := l.Reload(); err != nil {
		return nil, err
	}
	l.taken = cfg.Taken
	return l, nil
}

// Run polls the file and reloads it when it changes, until ctx is done.
func (l *List) Run(ctx context.Context) error {
	look, minute := time.Tick(pollInterval), time.Tick(time.Minute)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-look:
			l.poll()
		case <-minute:
			l.deniedCount.Store(0)
		}
	}
}

// Reload reads the file immediately. On error, the previous list stays in effect.
func (l *List) Reload() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.reload(); err != nil {
		l.problem = err.Error() // the caller logs it
		return err
	}
	if info, err := os.Stat(l.file); err == nil && time.Since(info.ModTime()) < mtimeResolution {
		// The file was modified so recently that another change could leave its timestamp the same. Make a later poll
		// read the file again.
		l.looks.Failed()
	}
	return nil
}

// reload reads the file and puts it into effect. The caller must hold l.mu.
func (l *List) reload() error {
	stamp := filestamp.Stamp{}.And(l.file)
	next, err := readFile(l.file)
	l.looks.Use(stamp)
	if stamp != (filestamp.Stamp{}).And(l.file) {
		return fmt.Errorf("denylist %s: %w", l.file, errChanging)
	}
	if err != nil {
		l.markMismatch("")
		return err
	}
	before := l.now.Load()
	if before.shrinksTooMuch(next) {
		what := fmt.Sprintf(
			"%s has %d entries, but the active denylist has %d: restore the file, or add the line: # confirm %d entries",
			l.file, next.len(), before.len(), next.len())
		l.markMismatch(what)
		return fmt.Errorf("denylist %s", what)
	}
	was := l.problem
	l.problem = ""
	l.metrics.recordLoad(next)
	l.mismatch.Store(nil)
	l.now.Store(next)
	if before.sum == next.sum {
		if was != "" {
			l.log.Info("denylist file is readable again and matches the list in effect", "file", l.file, "sha256", next.sum)
		}
		return nil
	}
	l.log.Info(
		"denylist loaded", "file", l.file, "sha256", next.sum, slog.Any("entries", next.counts()), slog.Any("before", before.counts()))
	if left := next.left.String(); left != "" {
		l.log.Warn("denylist has rules that an index cannot apply; all other rules are in effect", "file", l.file, "rules", left)
	}
	if l.taken != nil {
		l.taken()
	}
	return nil
}

// poll polls the file once. It reloads the file if two conditions are true: the file differs from the version last
// read, and it has not changed since the previous poll.
func (l *List) poll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := filestamp.Stamp{}.And(l.file)
	changed := l.looks.Changed(now)
	if now != l.seen {
		l.seen = now
		l.unstablePolls++
		if l.unstablePolls == maxUnstablePolls {
			l.markMismatch("")
			l.logOnce(fmt.Errorf(
				"denylist %s: the file changed between each of %d consecutive checks; leave a few seconds between changes",
				l.file, maxUnstablePolls))
		}
		return
	}
	l.unstablePolls = 0
	if !changed {
		return
	}
	if err := l.reload(); err != nil && !errors.Is(err, errChanging) {
		l.logOnce(err)
	}
}

// markMismatch records that the active list does not match the file. shrunkMessage is the message for operators if the
// file has lost too many entries, and is empty for any other cause.
func (l *List) markMismatch(shrunkMessage string) {
	l.metrics.failures.Inc()
	l.metrics.stale.Set(1)
	l.mismatch.Store(&shrunkMessage)
}

// Stale returns a message for operators if the previous list is still in effect because the file cannot be read or
// parsed. Otherwise, or if l is nil, it returns "".
func (l *List) Stale() string {
	if l == nil {
		return ""
	}
	if shrunk := l.mismatch.Load(); shrunk == nil || *shrunk != "" {
		return ""
	}
	return "the previous version of " + l.file + " remains in effect"
}

// Shrunk returns a message for operators if the previous list is still in effect because the file has lost most of
// its entries. Otherwise, or if l is nil, it returns "".
func (l *List) Shrunk() string {
	if l == nil {
		return ""
	}
	if shrunk := l.mismatch.Load(); shrunk != nil {
		return *shrunk
	}
	return ""
}

// Left returns a summary of the rules in the current list that an index cannot apply, or "" if there are none.
func (l *List) Left() string {
	if l == nil {
		return ""
	}
	return l.now.Load().left.String()
}

// logOnce logs err unless it is the same as the previous unresolved error.
func (l *List) logOnce(err error) {
	if l.problem == err.Error() {
		return
	}
	l.problem = err.Error()
	l.log.Error("cannot load the denylist; the previous version remains in effect", "err", err, "sha256", cmp.Or(l.now.Load().sum, "none"))
}

// Digest returns the SHA-256 of the file that is in effect, in hexadecimal. It returns "" if l is nil.
//
// This is an implementation detail of Signpost.
func (l *List) Digest() string {
	if l == nil {
		return ""
	}
	return l.now.Load().sum
}

// DeniesProvider reports whether the list denies all content of a provider. It neither counts nor logs a denial. It
// returns false if l is nil.
//
// This is an implementation detail of Signpost.
func (l *List) DeniesProvider(id peer.ID) bool {
	return l != nil && l.now.Load().matchProvider(id) != nil
}

// MemoryBytes returns the approximate memory used by the list. A reload temporarily needs twice as much.
func (l *List) MemoryBytes() int64 {
	if l == nil {
		return 0
	}
	return l.now.Load().bytes()
}
