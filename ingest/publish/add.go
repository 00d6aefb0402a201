package publish

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/schema"
)

// Stage is what an Add is doing.
type Stage string

// The stages of an Add, in order.
const (
	StageReading  Stage = "reading"  // files are hashed into blocks, or a CAR's blocks checked
	StageIndexing Stage = "indexing" // multihashes are sorted
	StageEntries  Stage = "entries"  // entry chunks are written
	StageDone     Stage = "done"
)

// Progress is how far an Add is.
type Progress struct {
	Path  string // as given
	Stage Stage
	// Bytes read of TotalBytes, which is an estimate for directories.
	Bytes, TotalBytes int64
	// Blocks found or made so far.
	Blocks int
	// Multihashes in entry chunks so far.
	Multihashes int
	// Note is something that a person should know, such as the name of a file that is left out.
	// Each note comes once. Without a progress function it is logged.
	Note string
}

// Added is what an Add has done.
type Added struct {
	// ContextID of the content.
	ContextID []byte
	// Ad is the newest advertisement that carries its entries, whether it was
	// made now or before; Ads are all of them, oldest first.
	Ad  cid.Cid
	Ads []cid.Cid
	// Removed is the removal of what the path held before, if it was made.
	Removed cid.Cid
	// Roots of the CAR; for files and directories the one UnixFS root.
	Roots []cid.Cid
	// Multihashes advertised; Blocks and Bytes of the CAR they are in.
	Multihashes, Blocks int
	Bytes               int64
	// Skipped counts files left out because they are neither regular files, nor
	// directories, nor symbolic links, and Unreadable those that could not be read. Notes name them.
	Skipped, Unreadable int
	// Unchanged: the content was advertised before and no advertisement was made for it.
	Unchanged bool
}

// Options of one [Publisher.AddWith]. The fields are those of [Config].
type Options struct {
	Metadata []byte
	Profile  string
	Hidden   bool
}

// Add is AddWith with the options of the Config.
func (p *Publisher) Add(ctx context.Context, path string, progress func(Progress)) (Added, error) {
	return p.AddWith(ctx, path, Options{Profile: p.cfg.Profile, Hidden: p.cfg.Hidden}, progress)
}

// AddWith publishes a CAR file, a plain file or a directory. It reads all of it,
// writes what is not yet there to the state directory, and appends to the chain:
// first a removal if the path held other content that no other path holds, then
// an advertisement, or several for very many multihashes. Everything or nothing
// of this holds afterwards.
//
// A path that is itself a symbolic link is followed; links inside a directory
// are not. A CAR with the size and time that it had is not read again. progress may be nil; it is
// called from this goroutine, a few times a second at most, at each stage and with each note.
//
// Errors: ErrBadCAR, ErrEmpty, ErrNoAddress, ErrClosed, those of the file system
// and the context's.
func (p *Publisher) AddWith(ctx context.Context, path string, o Options, progress func(Progress)) (a Added, err error) {
	var result AddResult
	if err := p.AddAll(ctx, []string{path}, o, progress, func(r AddResult) { result = r }); err != nil {
		return Added{}, err
	}
	return result.Added, result.Err
}

// AddMultihashes advertises multihashes under a context ID of the caller's choice, for a program that
// serves their blocks itself. The context then has these and no others. The multihashes may come in
// any order, and go to disk as they come; an error among them ends the call. Remove takes the context
// ID. Errors: ErrEmpty, ErrNoAddress, ErrClosed, that of list, and the context's.
func (p *Publisher) AddMultihashes(ctx context.Context, contextID, metadata []byte, list iter.Seq2[multihash.Multihash, error]) (a Added, err error) {
	name := "context " + ContextText(contextID)
	err = p.work(ctx, name, func(ctx context.Context, work string) error {
		if len(contextID) == 0 || len(contextID) > schema.MaxContextIDBytes || len(metadata) > schema.MaxMetadataBytes {
			return fmt.Errorf("want a context ID of 1 to %d bytes and up to %d bytes of metadata", schema.MaxContextIDBytes, schema.MaxMetadataBytes)
		}
		s := newSorter(ctx, work)
		for mh, err := range list {
			if err == nil {
				err = s.add(mh, 0)
			}
			if err != nil {
				return err
			}
		}
		c := &content{ContextID: slices.Clone(contextID), Metadata: slices.Clone(metadata), Sources: []*source{{}}}
		return p.edit(func(d *draft) (err error) {
			c.Entries, err = d.entries(ctx, func(fn func(multihash.Multihash) error) error {
				return s.each(func(code uint64, digest []byte, _ uint64) error { return fn(appendMultihash(nil, code, digest)) })
			}, func(n int) { c.Multihashes = n })
			if err == nil && len(c.Entries) == 0 {
				err = ErrEmpty
			}
			removed, known := cid.Undef, d.next.contents[string(contextID)]
			if err == nil && known != nil {
				if !slices.Equal(known.Entries, c.Entries) {
					removed, err = d.remove(known)
				} else if metadata == nil || bytes.Equal(known.Metadata, metadata) {
					a = known.added(c.Sources[0], true)
					return nil
				}
			}
			if err == nil {
				err = d.put(c)
			}
			if err == nil {
				a = c.added(c.Sources[0], false)
				a.Removed = removed
			}
			return err
		})
	})
	return a, err
}

// work runs an Add in a directory of its own. Its context ends with it.
func (p *Publisher) work(ctx context.Context, name string, add func(ctx context.Context, work string) error) error {
	return p.operate("publish "+name, func() error {
		dir, err := os.MkdirTemp(p.tmp, "add-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return add(ctx, dir)
	})
}

// read reads src in: a CAR gets an index, anything else a CAR. The content's files are in the working
// directory, and its one source is not open. ErrEmpty if that leaves nothing to advertise.
func (p *Publisher) read(ctx context.Context, src *source, work string, o Options, m *meter) (*content, error) {
	info, err := os.Stat(src.place)
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(src.place+"/", sourceAt(p.cfg.Dir).place+"/") {
		return nil, errors.New("it is inside the state directory")
	}
	b := &content{Metadata: o.Metadata, Sources: []*source{src}}
	readIn := func() error { return p.buildUnixFS(ctx, b, work, o, m) }
	if info.Mode().IsRegular() {
		f, err := os.Open(src.place)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		if ok, err := isCAR(f); err != nil {
			return nil, err
		} else if ok {
			readIn = func() error { return p.buildCAR(ctx, b, f, work, m) }
		} else if carName.MatchString(src.Path) {
			m.note("%s is no CAR, and published as a plain file: if it is compressed, unpack it to publish its blocks", src.Path)
		}
	} else if !info.IsDir() {
		return nil, errors.New("neither a file nor a directory")
	}
	if err := readIn(); err != nil {
		return nil, err
	}
	if b.Multihashes == 0 {
		return nil, ErrEmpty
	}
	return b, nil
}

const (
	workCAR   = "content.car"
	workIndex = "content.idx"
)

func (p *Publisher) buildUnixFS(ctx context.Context, b *content, work string, o Options, m *meter) error {
	src := b.Sources[0]
	f, err := os.Create(filepath.Join(work, workCAR))
	if err != nil {
		return err
	}
	defer f.Close()
	w := newCARWriter(f, newSorter(ctx, work), b)
	im := &importer{car: w, shape: profiles[cmp.Or(o.Profile, ProfileKubo)], hidden: o.Hidden, never: p.never, meter: m}
	m.p.TotalBytes = im.importSize(ctx, src.place)
	m.stage(StageReading)
	info, err := os.Lstat(src.place)
	if err != nil {
		return err
	}
	root, err := im.add(ctx, src.place, info)
	if err != nil {
		return err
	}
	if root == nil {
		return ErrEmpty
	}
	if im.left > 0 {
		m.note("%s: %d hidden files and directories are left out; --hidden takes them", src.Path, im.left)
	}
	if im.cars > 0 {
		m.note("%s: %d CARs in it are published as files; give the CARs themselves, as in %s/*.car, to publish their blocks", src.Path, im.cars, src.Path)
	}
	m.p.Blocks = b.Blocks
	m.stage(StageIndexing)
	if err := w.finish(src, root.Cid()); err != nil {
		return err
	}
	src.CAR = workCAR
	if err := src.stamp(f); err != nil {
		return err
	}
	return f.Close()
}

// maxFetched is the largest block that clients take by default.
const maxFetched = 2 << 20

func (p *Publisher) buildCAR(ctx context.Context, b *content, f *os.File, work string, m *meter) error {
	src := b.Sources[0]
	if err := src.stamp(f); err != nil {
		return err
	}
	m.p.TotalBytes = src.Size
	m.stage(StageReading)
	s, r := newSorter(ctx, work), newCARReader(f, src.Size)
	large, such := 0, cid.Undef
	for {
		k, data, offset, err := r.next()
		if err == io.EOF {
			break
		}
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		b.Blocks++
		if len(data) > maxFetched {
			large, such = large+1, k
		}
		b.Bytes += int64(len(data))
		m.advance(offset-m.p.Bytes, b.Blocks)
		if isIdentity(k) {
			continue
		}
		if err := s.add(k.Hash(), offset); err != nil {
			return err
		}
	}
	var odd string
	src.Index, src.DataSize = workIndex, src.Size
	src.Roots, odd = r.found()
	if large > 0 {
		m.note("%s: clients such as Kubo refuse blocks of more than 2 MiB, and %d have more, such as %s: make the CAR anew with smaller chunks", src.Path, large, such)
	}
	if odd = strings.Join(slices.DeleteFunc([]string{odd, r.left}, func(s string) bool { return s == "" }), "; "); odd != "" && b.Blocks > 0 {
		m.note("%s: %s; its %d blocks are published", src.Path, odd, b.Blocks)
	}
	if st, err := f.Stat(); err != nil || st.Size() != src.Size || !st.ModTime().Equal(src.ModTime) {
		return errors.New("it changed while it was read")
	}
	m.p.Bytes = src.Size
	m.stage(StageIndexing)
	x, err := os.Create(filepath.Join(work, workIndex))
	if err != nil {
		return err
	}
	defer x.Close()
	if err := writeIndex(x, 0, s, b); err != nil {
		return err
	}
	return x.Close()
}

// stamp records size and modification time of the CAR.
func (s *source) stamp(f *os.File) error {
	st, err := f.Stat()
	if err != nil {
		return err
	}
	s.Size, s.ModTime = st.Size(), st.ModTime().UTC()
	return nil
}

// A meter passes on progress, not too often, and counts what is left out.
type meter struct {
	to   func(Progress)
	log  *slog.Logger
	p    Progress
	last time.Time

	skipped, unreadable int // see Added
}

const meterInterval = 100 * time.Millisecond

func (m *meter) note(format string, args ...any) {
	if m.to == nil {
		m.log.Warn(fmt.Sprintf(format, args...))
		return
	}
	p := m.p
	p.Note = fmt.Sprintf(format, args...)
	m.to(p)
}

func (m *meter) advance(bytes int64, blocks int) {
	m.p.Bytes += bytes
	m.p.Blocks = blocks
	m.tick()
}

func (m *meter) multihashes(n int) {
	m.p.Multihashes = n
	m.tick()
}

func (m *meter) tick() {
	if m.to == nil {
		return
	}
	if now := time.Now(); now.Sub(m.last) >= meterInterval {
		m.last = now
		m.to(m.p)
	}
}

func (m *meter) stage(s Stage) {
	m.p.Stage, m.last = s, time.Time{}
	m.tick()
}
