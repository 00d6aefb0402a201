// Package deny applies a denylist: a text file that lists what a node must not answer
// lookups for.
//
//	# comment                                     a line each; a reason may follow
//	multihash   bafy... takedown 2026-114         a multihash, or a CID that has it
//	double-hash Vc...                             the same, not told in clear
//	provider    12D3KooW... spam                  all results of a provider
//	context     12D3KooW... YmFn malware          its results under a context ID, base64
//
// Files in IPFS's compact format are lists too, and their rules may stand among these
// entries. Of the rules that apply to a key the last counts, so that an exception lifts
// those above it; it does not lift the entries here. What an index cannot apply, such as
// rules for paths, is counted ([List.Left]) and keeps nothing else out.
//
// [List.Finder] applies it to a [find.Finder]: a denied key is a
// *find.DeniedError, and no indexer is asked about it; results of denied providers
// and contexts are left out, and if nothing else remains that is a
// *find.DeniedError too. Multihashes come first, then double hashes, providers,
// contexts; of several entries for the same thing the first in the file counts.
//
// What it promises:
//
//   - A list that does not parse is not taken, as a whole: at start that is an
//     error, and later the list before it stays in force. So it does when the new one
//     is empty or has lost most of its entries, until the file confirms it.
//   - A change of the file is in force within 5 s ([List.Run]), for all lookups
//     that begin then; one under way goes on as it began.
//   - The file is bounded (256 MiB, 4 KiB an entry, 5 million entries), and so is
//     what lookups write to the log: ten a minute.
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

	"github.com/signpost-index/signpost/internal/filestamp"
)

const (
	// lookEvery is the time between two looks at the file. It is read once it
	// was the same at two looks: one half written is none.
	lookEvery = time.Second
	// restlessAfter is how many looks in a row may see another file.
	restlessAfter = 60
	// ticking is how long after a change another one may leave the same time on
	// the file, generously.
	ticking = 2 * time.Second
)

// Config is what a List is made of.
type Config struct {
	File string
	// Taken, if not nil, is called after a list was taken, but for the first.
	Taken func()
	// Logger may be nil.
	Logger *slog.Logger
}

// List is a denylist in force. It is safe for concurrent use, and a
// prometheus.Collector of its own figures. A nil List denies nothing.
type List struct {
	file    string
	taken   func()
	log     *slog.Logger
	now     atomic.Pointer[set]
	unlike  atomic.Pointer[string] // nil: the list in force is that of the file; see failed
	metrics *figures
	named   atomic.Int64 // denied lookups of this minute

	mu       sync.Mutex // of those below; one reading at a time
	looks    filestamp.Looks
	seen     filestamp.Stamp // at the last look
	restless int             // looks in a row that saw another file
	problem  string          // with the file, logged and not over; "" for none
}

// Open reads the file of cfg. An error names file, line and remedy.
func Open(cfg Config) (*List, error) {
	l := &List{file: cfg.File, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), metrics: newFigures()}
	l.now.Store(&set{})
	if err := l.Reload(); err != nil {
		return nil, err
	}
	l.taken = cfg.Taken
	return l, nil
}

// Run looks at the file again and again, until ctx ends.
func (l *List) Run(ctx context.Context) error {
	look, minute := time.Tick(lookEvery), time.Tick(time.Minute)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-look:
			l.look()
		case <-minute:
			l.named.Store(0)
		}
	}
}

// Reload reads the file now. After an error what was read before is in force.
func (l *List) Reload() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.reload(); err != nil {
		l.problem = err.Error() // the caller logs it
		return err
	}
	if info, err := os.Stat(l.file); err == nil && time.Since(info.ModTime()) < ticking {
		l.looks.Failed() // the file may change and look the same, so it is read again
	}
	return nil
}

// reload is Reload. The caller holds l.mu.
func (l *List) reload() error {
	stamp := filestamp.Stamp{}.And(l.file)
	next, err := readFile(l.file)
	l.looks.Use(stamp)
	if stamp != (filestamp.Stamp{}).And(l.file) {
		return fmt.Errorf("denylist %s: %w", l.file, errChanging)
	}
	if err != nil {
		l.failed("")
		return err
	}
	before := l.now.Load()
	if before.shrunk(next) {
		what := fmt.Sprintf("%s has %d entries, and %d are in force: restore it, or add the line: # confirm %d entries", l.file, next.len(), before.len(), next.len())
		l.failed(what)
		return fmt.Errorf("denylist %s", what)
	}
	was := l.problem
	l.problem = ""
	l.metrics.read(next)
	l.unlike.Store(nil)
	l.now.Store(next)
	if before.sum == next.sum {
		if was != "" {
			l.log.Info("denylist is read again, and is the one in force", "file", l.file, "sha256", next.sum)
		}
		return nil
	}
	l.log.Info("denylist in force", "file", l.file, "sha256", next.sum, slog.Any("entries", next.counts()), slog.Any("before", before.counts()))
	if left := next.left.String(); left != "" {
		l.log.Warn("denylist has rules that an index cannot apply; all others are in force", "file", l.file, "rules", left)
	}
	if l.taken != nil {
		l.taken()
	}
	return nil
}

// look reads the file if it is not the one read last, and was the same at the
// look before.
func (l *List) look() {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := filestamp.Stamp{}.And(l.file)
	changed := l.looks.Changed(now)
	if now != l.seen {
		l.seen = now
		if l.restless++; l.restless == restlessAfter {
			l.failed("")
			l.say(fmt.Errorf("denylist %s: it has changed at each of %d looks; change it once in some seconds at most", l.file, restlessAfter))
		}
		return
	}
	l.restless = 0
	if !changed {
		return
	}
	if err := l.reload(); err != nil && !errors.Is(err, errChanging) {
		l.say(err)
	}
}

// failed notes that the list in force is not that of the file; shrunk says so if that
// is because it has lost entries.
func (l *List) failed(shrunk string) {
	l.metrics.failures.Inc()
	l.metrics.stale.Set(1)
	l.unlike.Store(&shrunk)
}

// Stale says in words that the list in force is not that of the file, which cannot be
// read or does not parse; empty: it is not so, or there is no list.
func (l *List) Stale() string {
	if l == nil {
		return ""
	}
	if shrunk := l.unlike.Load(); shrunk == nil || *shrunk != "" {
		return ""
	}
	return "what was read of " + l.file + " before is in force"
}

// Shrunk says in words that the file has lost most of its entries, and that the list
// before is in force; empty: it is not so, or there is no list.
func (l *List) Shrunk() string {
	if l == nil {
		return ""
	}
	if shrunk := l.unlike.Load(); shrunk != nil {
		return *shrunk
	}
	return ""
}

// Left says in words how many rules of the list in force an index cannot apply; empty:
// none.
func (l *List) Left() string {
	if l == nil {
		return ""
	}
	return l.now.Load().left.String()
}

// say logs a problem, once.
func (l *List) say(err error) {
	if l.problem == err.Error() {
		return
	}
	l.problem = err.Error()
	l.log.Error("denylist not taken; the one read before stays in force", "err", err, "sha256", cmp.Or(l.now.Load().sum, "none"))
}

// MemoryBytes is about what the list takes in memory; twice that while it is read
// anew.
func (l *List) MemoryBytes() int64 {
	if l == nil {
		return 0
	}
	return l.now.Load().bytes()
}
