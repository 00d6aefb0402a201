package integrity

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Quarantine's action depends on what is damaged:
//
//   - Postings sstables: they are linked into the quarantine directory, and their readable content stays in the index.
//     The store records which hash ranges may be lost, and requests reprocessing of all publishers.
//   - The log: its readable content is flushed to sstables, and it is moved aside; see engine.SalvageLog.
//     Postings in any hash range may be lost, and are handled as above.
//   - A postings index that cannot be opened: it is moved aside, and a new index is built from the log. Bulk loads
//     bypass the log, so postings in any hash range may be lost.
//   - Rows: the whole store is moved aside. A new store is created with the publishers, their addresses, the
//     owner roles and the policy.
//   - The format file or Pebble's options files: they are moved aside, and are recreated if necessary.

// Quarantined describes the damage that Quarantine found and the resulting state of the store.
type Quarantined struct {
	Damages []Damage
	// Aside lists the files and directories that are now in the quarantine directory.
	Aside []string
	// Anew is true if the damaged store was replaced with a new store that has no content.
	Anew bool
	// Publishers lists the publishers whose ads must be reprocessed. LostShare is the fraction of all multihashes, from
	// 0 to 1, that may be missing until the reprocessing has finished. Both fields are also recorded in the store.
	Publishers []peer.ID
	LostShare  float64
	// GivenUp lists the publishers whose content may now be incomplete, but whose chains the store cannot read again, usually because
	// it does not own them.
	GivenUp []peer.ID
}

// Quarantine implements store.Quarantine.
func Quarantine(ctx context.Context, cfg engine.Config, aside string) (q Quarantined, err error) {
	cfg = cfg.WithDefaults()
	cfg.ReserveBytes = -1
	if err := finishReplacement(cfg); err != nil {
		return q, fmt.Errorf("quarantine %s: %w", cfg.Dir, err)
	}
	known := make(map[string]bool)
	for { // repeat, because one damaged part may hide others
		var found []Damage
		err := CheckDir(ctx, cfg, func(d Damage) error {
			found = append(found, d)
			return nil
		})
		if err != nil || len(found) == 0 {
			return q, err
		}
		for _, d := range found {
			// Do not report lost postings as damage if this call caused the loss.
			if !known[d.String()] && (d.Part != partLost || len(q.Aside) == 0) {
				q.Damages = append(q.Damages, d)
			}
			known[d.String()] = true
		}
		done, err := quarantine(ctx, cfg, &q, found, aside)
		if err != nil {
			return q, fmt.Errorf("quarantine %s: %w", cfg.Dir, err)
		}
		if done {
			return q, nil
		}
	}
}

// quarantine repairs one kind of damage. If several parts of the store are damaged, it starts with the most fundamental
// part, such as the format file. It returns true if no further check is needed.
func quarantine(ctx context.Context, c engine.Config, q *Quarantined, found []Damage, aside string) (done bool, err error) {
	has := func(part string, fatal bool) bool {
		return slices.ContainsFunc(found, func(d Damage) bool { return d.Part == part && (d.fatal || !fatal) })
	}
	setAside := func(name, to string) error {
		to = c.FS.PathJoin(aside, to)
		if err := database.MakeDir(c.FS, c.FS.PathDir(to)); err != nil {
			return err
		}
		err := move(c.FS, c.FS.PathJoin(c.Dir, name), to)
		if isMissing(err) {
			return nil // there is nothing to move, because the file is missing
		}
		if err == nil {
			q.Aside = append(q.Aside, to)
		}
		return err
	}
	if has("format", false) {
		// Write a new format file. It can use the current format number, which also covers data of older releases.
		return false, errors.Join(setAside(engine.FormatFile, engine.FormatFile), engine.WriteFormat(c.FS, c.Dir, c.Format()))
	}
	if has("rows", true) || has("postings", true) {
		// Pebble can open a database without its options files, but fails if those files exist and are unreadable. Move
		// them aside first, in case they are the cause.
		options, err := optionFiles(c)
		if err != nil || len(options) > 0 {
			for _, name := range options {
				err = errors.Join(err, setAside(name, c.FS.PathJoin("options", name)))
			}
			return false, err
		}
	}
	switch {
	case has("rows", false):
		return true, replaceStore(c, q, aside)
	case has("postings", true):
		// Move the index to the quarantine directory. On the next pass, the check finds that postings are lost. If the
		// log no longer starts at its first position, it is salvaged too.
		return false, setAside("postings", "postings")
	case has("log", false):
		err := engine.SalvageLog(ctx, c, func() error { return setAside("log", "log") })
		if _, ok := openDamage(err); ok {
			return true, replaceStore(c, q, aside)
		}
		return false, err
	}
	return true, quarantinePostings(ctx, c, q, found, aside)
}

// move durably moves a file or directory, copying it if the destination is on another file system.
func move(fsys vfs.FS, from, to string) error {
	err := fsys.Rename(from, to)
	if errors.Is(err, syscall.EXDEV) {
		_, err = vfs.Clone(fsys, fsys, from, to, vfs.CloneTryLink, vfs.CloneSync)
		if err = errors.Join(err, database.SyncDir(fsys, fsys.PathDir(to))); err == nil {
			err = fsys.RemoveAll(from)
		}
	}
	if err != nil {
		return err
	}
	return errors.Join(database.SyncDir(fsys, fsys.PathDir(to)), database.SyncDir(fsys, fsys.PathDir(from)))
}

// optionFiles returns the paths of both databases' Pebble options files, relative to the store's directory.
func optionFiles(c engine.Config) (files []string, err error) {
	for _, dir := range []string{"rows", c.FS.PathJoin("postings", "buckets")} {
		names, err := c.FS.List(c.FS.PathJoin(c.Dir, dir))
		if err != nil && !database.IsDamage(err) {
			return nil, err
		}
		for _, name := range names {
			if strings.HasPrefix(name, "OPTIONS-") {
				files = append(files, c.FS.PathJoin(dir, name))
			}
		}
	}
	return files, nil
}

// quarantinePostings copies the damaged postings sstables to the quarantine directory, repairs the index, and requests
// reprocessing of the affected publishers.
func quarantinePostings(ctx context.Context, c engine.Config, q *Quarantined, found []Damage, aside string) error {
	for _, d := range found {
		from, to := c.FS.PathJoin(c.Dir, "postings", "buckets", d.table), c.FS.PathJoin(aside, "postings", d.table)
		if _, err := c.FS.Stat(from); d.Part != "postings" || database.IsDamage(err) {
			continue // there is no sstable to copy
		}
		if slices.Contains(q.Aside, to) {
			continue // the file is damaged in several places
		}
		err := errors.Join(database.MakeDir(c.FS, c.FS.PathDir(to)), vfs.LinkOrCopy(c.FS, from, to))
		if database.IsUnreadable(err) {
			continue
		}
		if err != nil {
			return err
		}
		q.Aside = append(q.Aside, to)
	}
	c.LeaveDamage = true // disable automatic repair, because Repair is called explicitly below
	s, err := open.Store(c)
	if err != nil {
		return err
	}
	if _, err = Repair(ctx, s.State); err == nil {
		err = markPublishers(s, q)
	}
	return errors.Join(err, s.Close())
}

func markPublishers(s *open.Layers, q *Quarantined) error {
	q.LostShare = s.Index.LostShare()
	if q.LostShare == 0 {
		return nil
	}
	for _, p := range s.Chains.Publishers() {
		err := factlog.ErrNotOwner
		if a, ok := s.Roles.Assignment(p); !ok || a.Role == rows.RoleOwner {
			err = s.Reader.Resync(p, true)
		}
		switch {
		case err == nil:
			q.Publishers = append(q.Publishers, p)
		case errors.Is(err, factlog.ErrNotOwner) || errors.Is(err, factlog.ErrBusy):
			q.GivenUp = append(q.GivenUp, p)
		default:
			return err
		}
	}
	q.sort()
	return s.Sync()
}

func (q *Quarantined) sort() {
	for _, ids := range [][]peer.ID{q.Publishers, q.GivenUp} {
		slices.SortFunc(ids, func(a, b peer.ID) int { return strings.Compare(a.String(), b.String()) })
	}
}

// newSuffix is appended to the directory name of a replacement store. The suffix is removed once the damaged store has
// been moved aside.
const newSuffix = ".new"

// replaceStore moves the damaged store aside, and replaces it with a new store. The new store gets the publishers and
// roles that could still be read from the damaged store.
func replaceStore(c engine.Config, q *Quarantined, aside string) error {
	left, err := salvageRows(c)
	if err != nil {
		return err
	}
	next := c
	next.Dir = c.Dir + newSuffix
	if err := database.MakeDir(c.FS, aside); err != nil {
		return err
	}
	// An existing directory is probably left from an interrupted run, but it could be the operator's.
	if _, err := c.FS.Stat(next.Dir); err == nil {
		to := c.FS.PathJoin(aside, "store"+newSuffix)
		if err := c.FS.Rename(next.Dir, to); err != nil {
			return err
		}
		q.Aside = append(q.Aside, to)
	}
	s, err := open.Store(next)
	if err != nil {
		return err
	}
	if err := errors.Join(fillReplacement(s, left, q), s.Close()); err != nil {
		return err
	}
	lock, err := engine.LockDir(c.FS, c.Dir, c.LockPatience)
	if err != nil {
		return err
	}
	to := c.FS.PathJoin(aside, "store")
	if err := errors.Join(c.FS.Rename(c.Dir, to), lock.Close()); err != nil {
		return err
	}
	q.Aside, q.Anew, q.LostShare = append(q.Aside, to), true, 1
	return errors.Join(finishReplacement(c), database.SyncDir(c.FS, aside))
}

// finishReplacement renames a replacement store to its final name, if the damaged store has already been moved aside.
func finishReplacement(c engine.Config) error {
	if _, err := c.FS.Stat(c.Dir); !isMissing(err) {
		return err
	}
	err := c.FS.Rename(c.Dir+newSuffix, c.Dir)
	if isMissing(err) {
		return nil
	}
	return errors.Join(err, database.SyncDir(c.FS, c.FS.PathDir(c.Dir)))
}

// fillReplacement writes the salvaged publishers, owner roles and policy to a new store. It omits publishers that the
// old store had handed off or unassigned, because another indexer is responsible for them.
func fillReplacement(s *open.Layers, left salvagedRows, q *Quarantined) error {
	q.Publishers, q.GivenUp = nil, nil
	var owned []peer.ID
	for p := range left.publishers() {
		role, _ := rows.Decode[rows.Assignment](left.peerRow(rows.PrefixAssignment, p))
		switch role.Role {
		case rows.RoleHolder, rows.RoleLeft:
			q.GivenUp = append(q.GivenUp, p)
			continue
		case rows.RoleOwner:
			owned = append(owned, p)
		}
		w, err := rows.Decode[rows.Publisher](left.peerRow(rows.PrefixPublisher, p))
		if err != nil || rows.CheckAddrs(w.Addrs) != nil {
			w.Addrs = nil
		}
		if err := s.Chains.SetPublisherAddrs(p, w.Addrs); err != nil {
			return err
		}
		q.Publishers = append(q.Publishers, p)
	}
	q.sort()
	if err := errors.Join(s.Roles.Open(owned, time.Now())...); err != nil {
		return err
	}
	if policy := left[rows.KeyPolicy].value; rows.CheckPolicy(policy) == nil {
		if err := s.Roles.SetPolicy(policy); err != nil {
			return err
		}
	}
	return errors.Join(s.Index.MarkLost(), s.Sync())
}
