package damage

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store"
)

// A store whose rows are damaged, or that does not open, is moved to the quarantine directory. The indexer then starts without
// publishers, and the assigner treats it like one that was restored from an old snapshot: it assigns the publishers again, and
// lookups are inconclusive for as long as some content is missing from the pool.
//
// That happens only if sound members have the indexer's content. A running indexer compares its last coverage, and then restarts.
// If it has none, or the store does not open, the pool map says what it had. The map can be much older than the store, so the
// damaged files are then always kept.

// ErrReplace reports that the indexer must restart to replace its store.
var ErrReplace = errors.New("the store is damaged, and the next start replaces it from the other replicas")

const (
	// quarantineDir, in the data directory, holds the damaged files.
	quarantineDir = "quarantine"
	// keepBelowPercent is the disk usage up to which there is room for both the damaged store and its replacement.
	keepBelowPercent = 40
)

// MustReplace reports whether the previous run has returned ErrReplace.
func (r *Record) MustReplace() bool { return r.state.Load().Replace }

// requestReplacement returns ErrReplace if other members have the content of a running indexer, and otherwise the obstacle.
func (r *Restorer) requestReplacement(ctx context.Context) error {
	if r.state.Load().failsRepeatedly(time.Now()) {
		return errFailing
	}
	// Of two damaged indexers, each must see the other's damage before it relies on it.
	if !wait.For(ctx, reportDelay) {
		return ctx.Err()
	}
	_, unreadable := r.Coverage(ctx) // the damage may affect the roles
	own := r.LastCoverage()
	if own == nil {
		if err := CheckMappedContent(ctx, r.HTTP, r.Self, r.PoolMap()); err != nil {
			return err
		}
		return cmp.Or(r.change(func(s *state) { s.Replace = true }), ErrReplace)
	}
	if own.Replicas < 2 {
		return errors.New("the pool is not replicated, or the store has content that is not assigned to it")
	}
	own.Publishers = r.withoutDoubt(own.Publishers)
	if !wait.For(ctx, reportDelay) {
		return ctx.Err()
	}
	members, askErr := askMembers(ctx, r.HTTP, r.Members())
	if err := checkContained(*own, true, members); err != nil {
		return errors.Join(err, askErr)
	}
	return cmp.Or(r.change(func(s *state) { s.Replace, s.Contained = true, unreadable == nil }), ErrReplace)
}

// withoutDoubt returns a copy of a coverage's publishers, in which the reports that the damage has made unreadable come from memory.
func (r *Restorer) withoutDoubt(publishers []admin.CoveredPublisher) []admin.CoveredPublisher {
	publishers = slices.Clone(publishers)
	for i := range publishers {
		if p := &publishers[i]; p.Unsure {
			p.Log, p.Unsure = &admin.Log{Report: r.store.Reader.Logs.ReportFromMemory(p.Publisher)}, false
		}
	}
	return publishers
}

// CheckMappedContent returns an error unless sound members have what the pool map lists for an indexer. The map of a large pool
// lists no publishers, so all members must then be sound.
func CheckMappedContent(ctx context.Context, hc *http.Client, self peer.ID, poolMap admin.PoolMap) error {
	if poolMap.Replicas < 2 {
		return errors.New("the indexer is not in a replicated pool")
	}
	own, find := admin.Coverage{ID: self}, make(map[peer.ID]string)
	for _, m := range poolMap.Summary {
		if !m.Plain {
			find[m.ID] = m.Find
		}
	}
	for _, m := range poolMap.Members {
		if !m.Plain {
			find[m.ID] = m.Find
		}
		for i := 0; i < len(m.Publishers) && m.ID == self; i++ {
			p := m.Publishers[i]
			own.Publishers = append(own.Publishers, admin.CoveredPublisher{Publisher: p.Publisher, Role: p.Role, Log: p.Log})
		}
	}
	delete(find, self)
	members, askErr := askMembers(ctx, hc, find)
	if len(members) == 0 || poolMap.Summary != nil && len(members) < len(find) {
		return errors.Join(errors.New("too few sound members respond"), askErr)
	}
	if err := checkContained(own, false, members); err != nil {
		return errors.Join(err, askErr)
	}
	return nil
}

// Replace moves the damaged parts of a closed store to the quarantine directory, and opens it. If only postings or the log are
// damaged, the store keeps its other content, and the Restorer fetches the lost postings.
func (r *Record) Replace(ctx context.Context, cfg store.Config) (*store.Store, error) {
	if r.state.Load().failsRepeatedly(time.Now()) {
		return nil, errFailing
	}
	aside := filepath.Join(filepath.Dir(r.path), quarantineDir, time.Now().UTC().Format("20060102T150405.000Z"))
	registerer := cfg.Registerer
	cfg.Registerer = nil
	q, err := store.Quarantine(ctx, cfg, aside)
	if err != nil && !errors.Is(err, os.ErrNotExist) { // a missing store is simply created again
		return nil, err
	}
	cfg.Registerer = registerer
	st, err := store.Open(cfg)
	if err != nil {
		return nil, err
	}
	if q.Anew {
		err = startEmpty(st, q.Publishers)
	}
	contained := r.state.Load().Contained
	err = errors.Join(err, r.change(func(s *state) {
		// A restart counts even if the damage has vanished, or intermittent read errors would restart the indexer forever.
		if q.Anew || s.Replace && len(q.Damages) == 0 {
			s.noteRepair(time.Now())
		}
		s.Replace, s.Contained, s.Rows, s.Cursor = false, false, "", store.ScrubCursor{}
		if q.Anew {
			s.Accepted = nil
		}
	}))
	if err != nil {
		return nil, errors.Join(err, st.Close())
	}
	if q.Anew && contained && deleteIfLarge(cfg.FS, aside) {
		r.log.Warn("deleted the damaged store to make room; the pool restores its content from the other replicas")
	} else if len(q.Aside) > 0 {
		r.log.Warn("moved damaged files aside; the pool restores their content, and you can then delete them", "dir", aside)
	}
	return st, nil
}

// startEmpty drops the publishers that a replacement store has inherited, so that the assigner notices the loss of their content.
func startEmpty(st *store.Store, publishers []peer.ID) error {
	for _, id := range publishers {
		if _, err := st.Release(id); err != nil {
			return err
		}
	}
	return st.MarkWhole()
}

// deleteIfLarge deletes a damaged store if the disk has no room for its replacement, and reports whether it has.
func deleteIfLarge(fs vfs.FS, dir string) bool {
	if fs == nil {
		fs = vfs.Default
	}
	usage, err := fs.GetDiskUsage(dir)
	return err == nil && usage.UsedBytes > usage.TotalBytes/100*keepBelowPercent && fs.RemoveAll(dir) == nil
}
