package recent

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// This file writes and deletes the files of a Cache. Apart from load, its functions are called only by Run.

const (
	fileSuffix = ".blocks"
	// A file is continued until it has fileBytes, or is fileAge old.
	fileBytes = 8 << 20
	fileAge   = 24 * time.Hour
	// fileOverhead is added to the size of each file, which also limits the number of files.
	fileOverhead = 4 << 10

	maxChainBytes = 128 << 20
	keepFor       = 72 * time.Hour
)

// chain holds the files of one publisher. It always has at least one.
type chain struct {
	files []*file // oldest first
	bytes int64
}

func (ch *chain) newest() *file { return ch.files[len(ch.files)-1] }

type file struct {
	path    string
	number  uint64
	size    atomic.Int64
	written time.Time
	created time.Time // zero if the file must not be continued
	index   index
}

// load finds the files of earlier runs.
func (c *Cache) load() error {
	entries, err := os.ReadDir(c.dir)
	for _, entry := range entries {
		publisher, number, ok := parseName(entry.Name())
		if !ok || entry.Name() != filepath.Base(c.path(publisher, number)) {
			continue
		}
		c.nextFile = max(c.nextFile, number+1)
		info, err := entry.Info()
		if err != nil || !info.Mode().IsRegular() {
			continue
		}
		f := &file{path: c.path(publisher, number), number: number, written: info.ModTime()}
		c.grow(c.addFile(publisher, f), f, info.Size())
	}
	for _, ch := range c.chains {
		slices.SortFunc(ch.files, func(a, b *file) int { return cmp.Compare(a.number, b.number) })
	}
	return err
}

func parseName(name string) (publisher peer.ID, number uint64, ok bool) {
	id, digits, _ := strings.Cut(strings.TrimSuffix(name, fileSuffix), ".")
	publisher, idErr := userinput.PeerID(id)
	number, numberErr := strconv.ParseUint(digits, 10, 63)
	return publisher, number, idErr == nil && numberErr == nil
}

func (c *Cache) addFile(publisher peer.ID, f *file) *chain {
	c.mu.Lock()
	defer c.mu.Unlock()
	ch := c.chains[publisher]
	if ch == nil {
		ch = new(chain)
		c.chains[publisher] = ch
	}
	ch.files = append(ch.files, f)
	ch.bytes += fileOverhead
	c.bytes += fileOverhead
	return ch
}

func (c *Cache) grow(ch *chain, f *file, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f.size.Add(bytes)
	ch.bytes += bytes
	c.bytes += bytes
}

// save writes records, or drops them if that fails. It makes room first, so that the cache stays within its limit.
func (c *Cache) save(publisher peer.ID, records []byte) {
	size, limit := int64(len(records))+fileOverhead, c.limit.Load()
	if size > limit {
		c.dropped.Add(float64(len(records)))
		return
	}
	if c.bytes+size > limit {
		c.evict(max(size, limit/64)) // room for further writes, because each eviction sorts the publishers
	}
	err := c.write(publisher, records)
	level := c.writeFailures.Level(err, slog.LevelWarn)
	if err != nil {
		c.dropped.Add(float64(len(records)))
		c.log.Log(context.Background(), level, "cannot keep recent blocks for other replicas", "err", err)
	}
}

// write appends records to a publisher's newest file.
func (c *Cache) write(publisher peer.ID, records []byte) error {
	ch, out, err := c.openNewest(publisher)
	if err != nil {
		return err
	}
	f := ch.newest()
	n, err := out.Write(records)
	c.grow(ch, f, int64(n))
	f.written = time.Now()
	if err = errors.Join(err, out.Close()); err != nil {
		f.created = time.Time{}
	}
	return err
}

// openNewest opens the publisher's newest file for appending. It first creates a file if none can be continued.
func (c *Cache) openNewest(publisher peer.ID) (*chain, *os.File, error) {
	if ch := c.chains[publisher]; ch != nil {
		f := ch.newest()
		if f.size.Load() < min(fileBytes, c.limit.Load()/4) && time.Since(f.created) < fileAge {
			if out, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND, 0); err == nil {
				return ch, out, nil
			}
		}
	}
	if err := c.createDir(); err != nil {
		return nil, nil, err
	}
	f := &file{path: c.path(publisher, c.nextFile), number: c.nextFile, created: time.Now()}
	c.nextFile++
	out, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, nil, err
	}
	ch := c.addFile(publisher, f)
	for ch.bytes > maxChainBytes-fileBytes {
		c.deleteOldest(publisher)
	}
	return ch, out, nil
}

// evict deletes the oldest files of the largest publishers until the cache is within its limit, with room for further bytes.
func (c *Cache) evict(room int64) {
	limit := max(c.limit.Load()-room, 0)
	for c.bytes > limit {
		largest := slices.SortedFunc(maps.Keys(c.chains), func(a, b peer.ID) int {
			x, y := c.chains[a], c.chains[b]
			return cmp.Or(cmp.Compare(y.bytes, x.bytes), x.newest().written.Compare(y.newest().written))
		})
		// Take one file from each publisher of a similar size, so that many small files do not need one sort each.
		similar := c.chains[largest[0]].bytes / 2
		for _, publisher := range largest {
			if c.bytes <= limit || c.chains[publisher].bytes < similar {
				break
			}
			c.deleteOldest(publisher)
		}
	}
}

// tidyFiles deletes the files that are too old, and frees the indexes that are no longer used.
func (c *Cache) tidyFiles(now time.Time) {
	for publisher, ch := range c.chains {
		for len(ch.files) > 0 && now.Sub(ch.files[0].written) > keepFor {
			c.deleteOldest(publisher)
		}
		for _, f := range ch.files {
			f.index.freeIfUnused()
		}
	}
}

func (c *Cache) deleteOldest(publisher peer.ID) {
	c.mu.Lock()
	ch := c.chains[publisher]
	f := ch.files[0]
	ch.files = ch.files[1:]
	ch.bytes -= f.size.Load() + fileOverhead
	c.bytes -= f.size.Load() + fileOverhead
	if len(ch.files) == 0 {
		delete(c.chains, publisher)
	}
	c.mu.Unlock()
	if err := os.Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		level := c.writeFailures.Fail(slog.LevelWarn)
		c.log.Log(context.Background(), level, "cannot delete old blocks until the next start", "err", err)
	}
}
