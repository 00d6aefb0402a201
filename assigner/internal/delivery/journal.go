package delivery

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	// journalBytes limits the total size of the journal's files. The journal file may use half of this size, because a
	// rewrite creates a second file before it deletes the old one. Undelivered announces may fill three quarters of the
	// file. The free quarter keeps rewrites infrequent.
	journalBytes = 64 << 20
	// flushInterval is the maximum delay before the journal writes a record that no HTTP request is waiting for. It is
	// also the retry interval after a failed write.
	flushInterval = time.Second
	// syncAfter is how long an HTTP request waits for an owner to accept its announce before it asks the journal for a sync.
	// An owner syncs the announce to its own disk, so a healthy pool needs only one sync of the journal per flushInterval.
	syncAfter = 10 * time.Millisecond

	journalFile = "announces.journal"
)

// JournalConfig holds the settings of the journal.
type JournalConfig struct {
	Dir   string               // created if it does not exist; empty disables the journal
	Bytes int                  // limit on the total size of the files; 0 means 64 MiB
	Sync  func(*os.File) error // nil means (*os.File).Sync
	// Optional lets the table open even if the journal cannot be read or written. That is then treated like a failed write.
	Optional bool
}

// journal is an append-only file of the announces that no owner has accepted. When it is full, it is rewritten from the
// table. Only one goroutine writes to it. It guarantees the following:
//
//   - An announce with a sequence number up to Table.onDisk survives a crash or power loss, until it is delivered,
//     replaced by a newer one, or dropped.
//   - The total size of the files stays within the limit.
//   - A torn tail is discarded at startup, and corruption loses only the affected records.
//   - After a failed write, the file is rewritten from the table, with retries until that succeeds.
type journal struct {
	JournalConfig
	salt   salt
	lock   *os.File
	file   *os.File
	size   int
	failed bool // the last write failed
	unread bool // the file could not be loaded, and must be set aside before it is rewritten

	lastError atomic.Value // the text of the last write error, for the health condition

	wake    chan struct{} // signalled when an HTTP request is waiting for a record to be synced
	closing chan struct{}
	done    chan struct{}
}

func (j *journal) path() string { return filepath.Join(j.Dir, journalFile) }

// openJournal loads the journal into the table, and starts the goroutine that writes it.
func (t *Table) openJournal() error {
	j := &journal{
		JournalConfig: t.cfg.Journal, salt: newSalt(),
		wake: make(chan struct{}, 1), closing: make(chan struct{}), done: make(chan struct{}),
	}
	j.Bytes = cmp.Or(j.Bytes, journalBytes)
	if j.Sync == nil {
		j.Sync = (*os.File).Sync
	}
	t.journal, t.synced = j, make(chan struct{})
	err := j.lockDir()
	if errors.Is(err, durable.ErrLocked) {
		return fmt.Errorf("journal %s: another assigner is using it: give each assigner its own directory", j.Dir)
	}
	if err == nil || j.Optional {
		err = t.load()
		j.unread = err != nil
	}
	if err == nil {
		err = j.rewrite(t.undelivered())
	}
	if err != nil && !j.Optional {
		_ = j.lock.Close()
		return fmt.Errorf("journal %s: %w", j.Dir, err)
	}
	if err != nil {
		j.failed = true
		t.log.Error("cannot open the journal, so announces fail with 503 unless an indexer accepts them in time; will retry",
			"dir", j.Dir, "err", err)
	}
	t.onDisk = t.seq
	go t.runJournal()
	return nil
}

// lockDir creates and locks the directory, as far as necessary.
func (j *journal) lockDir() error {
	err := os.MkdirAll(j.Dir, 0o700)
	if err == nil && j.lock == nil {
		j.lock, err = durable.Lock(filepath.Join(j.Dir, "lock"))
	}
	return err
}

// asidePath returns an unused name for a file that cannot be read.
func (j *journal) asidePath() string {
	aside := j.path() + ".damaged"
	if _, err := os.Lstat(aside); err == nil {
		aside += time.Now().UTC().Format(".20060102T150405.000")
	}
	return aside
}

// load reads the file, if there is one, into the table.
func (t *Table) load() error {
	path := t.journal.path()
	info, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if info.Size() > int64(max(t.journal.Bytes, journalBytes)) {
		return fmt.Errorf("%s has %d bytes, too many for a journal: move it away", path, info.Size())
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	s, err := readHeader(b)
	if errors.Is(err, errNewer) {
		return err
	}
	if err != nil { // keep the file for inspection
		aside := t.journal.asidePath()
		t.cfg.Metrics.damaged.Inc()
		t.log.Error("journal cannot be read and was set aside; the announces in it are lost until their publishers repeat them",
			"file", aside, "err", err)
		return os.Rename(path, aside)
	}
	t.loadRecords(s, b[headerBytes:])
	return nil
}

func (t *Table) loadRecords(s salt, b []byte) {
	bad := 0
	damaged, torn := s.scan(b, func(kind byte, payload []byte) {
		if kind == recordDone {
			publisher, seq, ok := decodeDone(payload)
			if e := t.by[publisher]; e != nil && e.seq <= seq {
				e.partition.remove(e)
				delete(t.by, publisher)
			} else if !ok {
				bad++
			}
			return
		}
		e, isUnassigned, err := decode(payload)
		if errors.Is(err, userinput.ErrTooLong) { // an earlier release has accepted it, but no indexer can
			t.log.Info("discarded an invalid announce from the journal", "file", t.journal.path(), "err", err)
			return
		}
		if err != nil || kind != recordPut {
			bad++
			return
		}
		e.since = e.at
		if old := t.by[e.Publisher.ID]; old != nil {
			e.since = old.since
			old.partition.remove(old)
		}
		t.by[e.Publisher.ID], t.seq = e, max(t.seq, e.seq)
		t.partitionFor(!isUnassigned).add(e)
	})
	if damaged+bad > 0 {
		t.cfg.Metrics.damaged.Add(float64(damaged + bad))
		t.log.Error("damaged records of the journal were skipped; announces may be lost until their publishers repeat them",
			"file", t.journal.path(), "damaged", damaged+bad)
	}
	if torn > 0 {
		t.log.Info("discarded an incomplete record at the end of the journal", "file", t.journal.path(), "bytes", torn)
	}
	for id, e := range t.by {
		if !t.cfg.Allowed(id) {
			t.drop(e)
		}
	}
	if len(t.by) > 0 {
		t.log.Info("announces found in the journal", "publishers", len(t.by))
	}
}

// write queues an announce to be written to the journal, if the table has a journal. The caller holds mu.
func (t *Table) write(e *entry) {
	if t.journal != nil {
		setSequence(e.record, e.seq, e.partition == &t.unassigned)
		t.addRecord(recordPut, e.record)
		if !e.Direct || e.partition == &t.unassigned { // otherwise see syncAfter
			wait.Wake(t.journal.wake)
		}
	}
}

// writeDone queues a journal record that marks an announce as no longer needing delivery. The caller holds mu.
func (t *Table) writeDone(e *entry) {
	if t.journal != nil {
		t.addRecord(recordDone, encodeDone(e.Publisher.ID, e.seq))
	}
}

// addRecord appends a record to the write buffer. If the disk hangs and the buffer outgrows the file size limit,
// further records are discarded. That is safe, because the next sync then rewrites the file from the table.
func (t *Table) addRecord(kind byte, payload []byte) {
	if len(t.records) <= t.journal.Bytes/2 {
		t.records = t.journal.salt.appendRecord(t.records, kind, payload)
	}
}

// undelivered returns the payloads of the announces that no owner has accepted, oldest first. The caller holds mu.
func (t *Table) undelivered() [][]byte {
	var records [][]byte
	for _, p := range []*partition{&t.unassigned, &t.waiting} {
		for el := p.list.Front(); el != nil; el = el.Next() {
			records = append(records, el.Value.(*entry).record)
		}
	}
	slices.SortFunc(records, bytes.Compare) // sorts by age, because each record starts with its big-endian sequence number
	return records
}

// Close flushes and closes the journal. It is idempotent.
func (t *Table) Close() {
	if t.journal == nil {
		return
	}
	t.closed.Do(func() { close(t.journal.closing) })
	<-t.journal.done
}

// batchDelay is the pause after each fsync of the journal. Under heavy load, the pause batches records into fewer
// syncs, which saves CPU time.
const batchDelay = 2 * time.Millisecond

// runJournal writes records until Close is called. Announces that arrive during one sync are batched into the next.
func (t *Table) runJournal() {
	j := t.journal
	defer close(j.done)
	tick := time.Tick(flushInterval)
	for {
		wake := j.wake
		if j.failed {
			wake = nil
		}
		select {
		case <-j.closing:
			t.sync()
			_ = j.file.Close() // every acknowledged announce has already been synced
			_ = j.lock.Close()
			return
		case <-tick:
		case <-wake:
		}
		t.sync()
		time.Sleep(batchDelay)
	}
}

// sync writes the buffered records to the journal, or rewrites the file if it is full or the last write failed. It then
// wakes the HTTP requests whose announces have become durable.
func (t *Table) sync() {
	j, m := t.journal, t.cfg.Metrics
	t.mu.Lock()
	records, seq, waited := t.records, t.seq, t.seq > t.onDisk
	t.records = nil
	mustRewrite := j.failed || j.size+len(records) > j.Bytes/2
	var all [][]byte
	if mustRewrite {
		all = t.undelivered()
	}
	m.bytes.Set(float64(t.unassigned.bytes + t.waiting.bytes))
	m.publishers.Set(float64(t.unassigned.list.Len() + t.waiting.list.Len()))
	t.mu.Unlock()

	var err error
	if mustRewrite {
		err = j.rewrite(all)
	} else if len(records) > 0 {
		err = j.append(records, waited)
	}
	if err != nil {
		j.lastError.Store(err.Error())
		m.failures.Inc()
		if !j.failed {
			t.log.Error("cannot write the journal, so announces fail with 503 unless an indexer accepts them in time; check the disk",
				"dir", j.Dir, "err", err)
		}
	} else if j.failed {
		t.log.Info("journal is writable again", "dir", j.Dir)
	}
	j.failed = err != nil
	if err == nil && waited {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.onDisk = seq
		close(t.synced)
		t.synced = make(chan struct{})
	}
}

func (j *journal) append(records []byte, durably bool) error {
	n, err := j.file.Write(records)
	j.size += n
	if err == nil && durably {
		err = j.Sync(j.file)
	}
	return err
}

// rewrite atomically replaces the journal file with a new file that contains only the given encoded announces.
func (j *journal) rewrite(records [][]byte) error {
	if err := j.lockDir(); err != nil {
		return err
	}
	if j.unread {
		if err := os.Rename(j.path(), j.asidePath()); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		j.unread = false
	}
	all := j.salt.appendHeader(nil)
	for _, r := range records {
		all = j.salt.appendRecord(all, recordPut, r)
	}
	if err := durable.Replace(j.path(), all, 0o600); err != nil {
		return err
	}
	f, err := os.OpenFile(j.path(), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	if err := j.Sync(f); err != nil {
		return errors.Join(err, f.Close())
	}
	if j.file != nil {
		_ = j.file.Close() // the old file is already unlinked
	}
	j.file, j.size = f, len(all)
	return nil
}
