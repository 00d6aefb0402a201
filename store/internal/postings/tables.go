package postings

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// tables writes sorted keys to a set of sstables that are ingested together.
type tables struct {
	x       *Index
	w       *sstable.Writer
	size    int
	paths   []string
	excised pebble.KeyRange // the key range that the ingestion deletes: the old meta row, or buckets
	// closing receives the result of closing the previous table. That table is finished and synced in the background
	// while the current table is written. The channel is nil if no table is being closed.
	closing chan error
	// Reusable buffers.
	key   []byte
	value []byte
	enc   encoder
}

func (x *Index) newTables() *tables {
	return &tables{x: x, excised: pebble.KeyRange{Start: metaKey, End: []byte{prefixBucket}}}
}

// writer returns the writer of the current table. It starts a new table when the current one reaches its target
// size.
func (t *tables) writer() (*sstable.Writer, error) {
	if t.w != nil && int64(t.size) < t.x.opts.TargetFileSizes[0] {
		return t.w, nil
	}
	if err := t.closeTable(); err != nil {
		return nil, err
	}
	disk := t.x.cfg.FS
	path := disk.PathJoin(t.x.ingestDir(), fmt.Sprintf("%06d.sst", t.x.nextFile.Add(1)))
	f, err := disk.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, fmt.Errorf("create table: %w", err)
	}
	t.paths = append(t.paths, path)
	t.w = sstable.NewWriter(objstorageprovider.NewFileWritable(f), t.x.opts.MakeWriterOptions(0, t.x.db.TableFormat()))
	t.size = 0
	return t.w, nil
}

// closeTable starts closing the current table in the background. It returns the error from closing the previous
// one.
func (t *tables) closeTable() error {
	if t.w == nil {
		return nil
	}
	err := t.awaitClosing()
	w, done := t.w, make(chan error, 1)
	t.w, t.closing = nil, done
	go func() { done <- w.Close() }()
	return err
}

// awaitClosing waits for the table that is being closed, if any, and returns its error.
func (t *tables) awaitClosing() error {
	if t.closing == nil {
		return nil
	}
	err := <-t.closing
	t.closing = nil
	if err != nil {
		return fmt.Errorf("write table: %w", err)
	}
	return nil
}

// addBucket writes ps as the bucket that contains h. Buckets must be added in key order.
func (t *tables) addBucket(h *Hash, width uint, ps []posting) error {
	w, err := t.writer()
	if err != nil {
		return err
	}
	t.key = bucketKey(t.key[:0], h, width)
	t.value = t.enc.encode(t.value[:0], ps, HashBits-width)
	t.size += len(t.key) + len(t.value)
	if err := w.Merge(t.key, t.value); err != nil {
		return fmt.Errorf("write table: %w", err)
	}
	return nil
}

// finish writes the meta row and returns the paths of all tables, which are then complete and synced. The meta row gets
// its own table, so that the key ranges of the other tables cover only buckets.
func (t *tables) finish(m *meta) ([]string, error) {
	if err := t.closeTable(); err != nil {
		return nil, err
	}
	w, err := t.writer()
	if err != nil {
		return nil, err
	}
	if err := errors.Join(w.Set(metaKey, m.encode()), w.Set(highestIDsKey, m.encodeHighestIDs())); err != nil {
		return nil, fmt.Errorf("write table: %w", err)
	}
	return t.paths, errors.Join(t.closeTable(), t.awaitClosing())
}

// drop deletes the tables that were written. Call it if they will not be ingested.
func (t *tables) drop() error {
	var errs []error
	// Close errors are irrelevant because the files are deleted.
	_ = t.closeTable()
	_ = t.awaitClosing()
	for _, path := range t.paths {
		if err := t.x.cfg.FS.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("remove table: %w", err))
		}
	}
	return errors.Join(errs...)
}
