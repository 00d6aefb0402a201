package publish

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/base/text"
)

// Stage is a phase of adding content.
type Stage string

// The stages of adding content, in order.
const (
	StageReading  Stage = "reading"  // files are split into blocks, or the blocks of a CAR are verified
	StageIndexing Stage = "indexing" // multihashes are sorted
	StageEntries  Stage = "entries"  // entry chunks are written
	StageDone     Stage = "done"
)

// Progress reports the progress of adding one path.
type Progress struct {
	Path  string // the path as passed by the caller
	Stage Stage
	// Bytes is the number of bytes read so far, out of TotalBytes. For a directory, TotalBytes is an estimate.
	Bytes, TotalBytes int64
	// Blocks is the number of blocks read or created so far.
	Blocks int
	// Multihashes is the number of multihashes written to entry chunks so far.
	Multihashes int
	// Note is a warning for the user, for example that a file was skipped. Each note is delivered once. If there is no
	// progress callback, notes are logged instead.
	Note string
}

// Added describes the result of adding content.
type Added struct {
	// ContextID is the context ID under which the content is advertised.
	ContextID []byte
	// Ad is the newest advertisement that carries the content's entries, whether this call or an earlier one created
	// it. Ads lists all such advertisements, oldest first.
	Ad  cid.Cid
	Ads []cid.Cid
	// Removed is the advertisement that removed the path's previous content, or cid.Undef if there was none.
	Removed cid.Cid
	// Roots are the roots of the CAR. For a plain file or a directory, Roots holds the single UnixFS root.
	Roots []cid.Cid
	// Multihashes is the number of advertised multihashes. Blocks and Bytes are the number and total size of the blocks
	// in the CAR.
	Multihashes, Blocks int
	Bytes               int64
	// Skipped counts special files, such as pipes and devices, excluded directories, and secrets. Unreadable counts files that
	// could not be read. None of these files is published, and each is reported in a Progress.Note.
	Skipped, Unreadable int
	// Unchanged reports whether the content was already advertised, so that it needed no new advertisement.
	Unchanged bool
}

// Options holds the options for one call to [Publisher.AddWith]. The fields have the same meaning as in [Config].
type Options struct {
	Metadata []byte
	Profile  string
	Hidden   bool
	// RefuseEmptied makes a path fail if it, or a directory in it, is empty now and was published with content. RefuseUnreadable makes it
	// fail if a file or directory of the published version cannot be read. The published version then stays.
	RefuseEmptied, RefuseUnreadable bool `json:"-"`
	// KeepPrevious keeps the blocks findable that a path's new content shares with its previous one. The previous content then stays
	// advertised until the caller passes the result of [Publisher.Superseded] to [Publisher.RemoveSuperseded]. Its other blocks are no
	// longer served.
	KeepPrevious bool `json:"-"`
	// Incremental makes a changed directory advertise little more than the difference, as [Publisher.UpdateList] does for a list. It
	// implies KeepPrevious. Indexers see a directory of more than 256 blocks as many contexts, which [Publisher.Contents] and
	// [Publisher.Remove] treat as one. A plain file is divided only after it has changed in part, and a CAR file never is.
	Incremental bool `json:"-"`
}

// Add calls [Publisher.AddWith] with the options from the publisher's [Config].
func (p *Publisher) Add(ctx context.Context, path string, progress func(Progress)) (Added, error) {
	return p.AddWith(ctx, path, Options{Profile: p.cfg.Profile, Hidden: p.cfg.Hidden}, progress)
}

// AddWith publishes a CAR file, a plain file or a directory. It reads all of the content, stores any new data in the
// state directory, and atomically appends the following to the chain:
//
//  1. A removal, if the path previously had different content that no other path still has.
//  2. An advertisement for the content, or several if it has more than Config.MaxAdEntries multihashes.
//
// If path itself is a symbolic link, it is followed. Symbolic links inside a directory are not. A published CAR is not
// read again if its size and modification time are unchanged. Content that is already published keeps its metadata; a
// note reports if o.Metadata differs from it.
//
// Private keys, and Signpost's tokens, index secrets, data directories and backups are never published. Inside a directory they are
// skipped, and as path they are an error. The blocks of a CAR file are not examined.
//
// The progress callback may be nil. It is called on the caller's goroutine at the start of each stage, for each note,
// and otherwise at most ten times per second.
//
// Errors match [ErrBadCAR], [ErrEmpty], [ErrNoAddress] or [ErrClosed], or come from the file system or from ctx.
func (p *Publisher) AddWith(ctx context.Context, path string, o Options, progress func(Progress)) (a Added, err error) {
	var result AddResult
	if err := p.AddAll(ctx, []string{path}, o, progress, func(r AddResult) { result = r }); err != nil {
		return Added{}, err
	}
	return result.Added, result.Err
}

// withTempDir calls fn with a new temporary directory. When fn returns, its context is canceled and the directory is
// deleted.
func (p *Publisher) withTempDir(ctx context.Context, name string, fn func(ctx context.Context, work string) error) error {
	return p.operate("publish "+name, func() error {
		dir, err := os.MkdirTemp(p.tmp, "add-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return fn(ctx, dir)
	})
}

// read imports the file or directory src. For a CAR file it builds an index, and for anything else it builds a new CAR.
// The new file is written to the given work directory.
//
// The returned content has src as its only source. The caller must still call src.open. read returns ErrEmpty if there
// is nothing to advertise.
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
			m.note("%s is not a CAR, so it is published as a plain file: if it is compressed, unpack it to publish its blocks",
				text.Name(src.Path))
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
	im := &importer{car: w, shape: profiles[cmp.Or(o.Profile, ProfileKubo)], hidden: o.Hidden, excludedDirs: p.excludedDirs, meter: m}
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
		m.note("%s: %d hidden files and directories are skipped; --hidden includes them", text.Name(src.Path), im.left)
	}
	if im.cars > 0 {
		m.note("%s: %d CARs in this directory are published as files; give the CARs themselves, as in %s/*.car, to publish their blocks",
			text.Name(src.Path), im.cars, text.ShellPath(src.Path))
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

// maxFetched is the size of the largest block that IPFS clients accept by default.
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
		err = errors.Join(err, ctx.Err())
		if err != nil {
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
	src.Roots, odd = r.presentRoots()
	if large > 0 {
		m.note("%s: clients such as Kubo refuse blocks larger than 2 MiB, and %d blocks are larger, such as %s: "+
			"recreate the CAR with smaller chunks", text.Name(src.Path), large, such)
	}
	odd = strings.Join(slices.DeleteFunc([]string{odd, r.left}, func(s string) bool { return s == "" }), "; ")
	if odd != "" && b.Blocks > 0 {
		m.note("%s: %s; its %d blocks are published", text.Name(src.Path), odd, b.Blocks)
	}
	if st, err := f.Stat(); err != nil || st.Size() != src.Size || !st.ModTime().Equal(src.ModTime) {
		return errors.New("the file changed while it was read")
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

// stamp records the size and modification time of the CAR file.
func (s *source) stamp(f *os.File) error {
	st, err := f.Stat()
	if err != nil {
		return err
	}
	s.Size, s.ModTime = st.Size(), st.ModTime().UTC()
	return nil
}
