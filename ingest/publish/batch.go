package publish

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/base/text"
)

// defaultCommitEvery is the interval at which AddAll commits the paths that it has read so far. It limits how much work
// is lost if a batch that takes hours is interrupted.
const defaultCommitEvery = time.Minute

// An AddResult is the result of [Publisher.AddAll] for one of the given paths.
type AddResult struct {
	// Path is the path as it was given.
	Path string
	// Added is valid if Err is nil.
	Added Added
	// Err is the error that prevented reading the path, or nil.
	Err error
	// Elapsed is the time spent reading the path.
	Elapsed time.Duration
}

// A pendingAdd is a path that has been read but not yet committed.
type pendingAdd struct {
	AddResult
	meter   *meter
	work    string   // temporary directory for the CAR or index that is built
	content *content // nil if there is nothing to commit
}

// AddAll publishes each path as [Publisher.AddWith] does, but appends them to the chain in one change, which is much
// faster than adding them one by one. If reading takes longer than a minute, it commits the paths read so far about
// once a minute. Each commit is atomic.
//
// AddAll calls the optional result callback for each path in order, once the path's change is durable. A path that
// cannot be read is reported to that callback too, and does not affect the other paths.
//
// If AddAll returns an error, the paths that it has not reported to the callback are not published. The error matches
// [ErrNoAddress] or [ErrClosed], or comes from ctx or from writing to the state directory.
func (p *Publisher) AddAll(ctx context.Context, paths []string, o Options, progress func(Progress), done func(AddResult)) error {
	for len(paths) > 0 {
		var batch []*pendingAdd
		name := text.Name(paths[0])
		if len(paths) > 1 {
			name = fmt.Sprintf("%d paths", len(paths))
		}
		err := p.operate("publish "+name, func() (err error) {
			batch, err = p.addBatch(ctx, paths, o, progress)
			return err
		})
		if err != nil {
			return err
		}
		for _, add := range batch {
			if add.Err == nil {
				p.noteUnusedMetadata(add, o.Metadata)
				add.meter.stage(StageDone)
			}
			if done != nil {
				done(add.AddResult)
			}
		}
		paths = paths[len(batch):]
	}
	return nil
}

// noteUnusedMetadata tells the user if the requested metadata had no effect because the content was already published.
func (p *Publisher) noteUnusedMetadata(add *pendingAdd, requested []byte) {
	c := p.current.Load().contents[string(add.Added.ContextID)]
	if add.Added.Unchanged && requested != nil && c != nil && !bytes.Equal(c.Metadata, requested) {
		add.meter.note("%s is already published and keeps its metadata; --update-metadata changes the metadata of all content",
			text.Name(add.Path))
	}
}

// addBatch reads paths until none are left or the interval p.commitEvery has passed. It then commits the paths that it
// has read as one change. The chain is not locked while the paths are read.
func (p *Publisher) addBatch(ctx context.Context, paths []string, o Options, progress func(Progress)) ([]*pendingAdd, error) {
	work, err := os.MkdirTemp(p.tmp, "add-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(work)

	var batch []*pendingAdd
	published, start := newCatalog(p.current.Load()), time.Now()
	for n, path := range paths {
		add := &pendingAdd{
			AddResult: AddResult{Path: path},
			meter:     &meter{to: progress, log: p.cfg.Logger, p: Progress{Path: path}},
			work:      filepath.Join(work, strconv.Itoa(n)),
		}
		readStart := time.Now()
		if err := p.prepare(ctx, published, add, o); err != nil {
			add.Err = fmt.Errorf("publish %s: %w", text.Name(path), text.QuotePath(err))
			_ = os.RemoveAll(add.work) // the other paths may need the space
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		add.Elapsed = time.Since(readStart)
		batch = append(batch, add)
		if time.Since(start) >= p.commitEvery {
			break
		}
	}

	return batch, p.edit(func(d *draft) (err error) {
		for _, add := range batch {
			if add.content == nil {
				continue
			}
			if err := d.repair(ctx, add.content, add.work, add.meter); err != nil {
				return err
			}
			if add.Added, err = d.advertise(ctx, add.content, add.work, o, add.meter); err != nil {
				return err
			}
			add.Added.Skipped, add.Added.Unreadable = add.meter.skipped, add.meter.unreadable
		}
		return nil
	})
}

// prepare reads a path and sets add.content. If the path is a CAR that is already published and has not changed, it
// sets add.Added instead.
func (p *Publisher) prepare(ctx context.Context, published *catalog, add *pendingAdd, o Options) error {
	abs, err := filepath.Abs(add.Path)
	if err != nil {
		return err
	}
	if !utf8.ValidString(abs) {
		return errPathNotUTF8
	}
	probe := sourceAt(abs)
	for _, c := range published.publishedFrom(probe) {
		src := c.source(probe)
		if src.List { // publishing the file itself would withdraw everything that it lists
			return errors.New("it is published as a list of CIDs: update the list with --cids, or remove it before you publish the file")
		}
		isSameCAR := src.Path == abs && src.Index != "" && src.problem() == nil
		if isSameCAR && !slices.ContainsFunc(c.Sources, (*source).vanished) && p.isIntact(c, src) {
			add.Added = published.whole(c).added(src, true)
			return nil
		}
	}
	if err := os.Mkdir(add.work, 0o755); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx) // stops the sorter
	defer cancel()
	b, err := p.read(ctx, probe, add.work, o, add.meter)
	if err == nil {
		err = p.checkGaps(ctx, published, b, add.meter.gaps, o)
	}
	if err == nil {
		add.content = b
	}
	return err
}

// A Removal is the result of [Publisher.RemoveAll] for one of the given names.
type Removal struct {
	// Name is the name as it was given.
	Name string
	// Ad is the advertisement that removes the content. It is cid.Undef if the content stays published.
	Ad cid.Cid
	// KeptBy lists other paths with the same content, which keep it published. The caller must not modify the slice.
	KeptBy []string
}

// RemoveAll is like [Publisher.Remove] for several paths, root CIDs or context IDs, and makes one atomic change.
// Several of these names may refer to the same content. The results are in the order of the names, and describe the
// state after all the removals.
func (p *Publisher) RemoveAll(ctx context.Context, names []string) ([]Removal, error) {
	removals := make([]Removal, len(names))
	err := p.change("remove", func(d *draft) error {
		before := newCatalog(d.before)
		contexts := make([]string, len(names))
		ads := make(map[string]cid.Cid) // by context ID
		for n, name := range names {
			c, src, err := before.find("", name)
			if id, ok := lostContext(name); c == nil && ok && strings.HasPrefix(name, lostPrefix) {
				c, err = &content{ContextID: id}, nil
			}
			if err != nil {
				return fmt.Errorf("%s: %w", text.Name(name), err)
			}
			id := string(c.id())
			contexts[n] = id
			switch {
			case ads[id].Defined(): // an earlier element of names has already removed this content
			case c.List != nil:
				ads[id], err = d.removeList(c.List)
			case src != nil:
				ads[id], err = d.drop(d.next.contents[id], src)
			default:
				ads[id], err = d.remove(c)
			}
			err = errors.Join(err, ctx.Err())
			if err != nil {
				return err
			}
		}
		if err := d.removeOrphans(); err != nil {
			return err
		}
		keptBy := make(map[string][]string) // by context ID
		for id := range ads {
			if c := d.next.contents[id]; c != nil {
				keptBy[id] = c.describe().Paths
			}
		}
		for n, id := range contexts {
			removals[n] = Removal{Name: names[n], Ad: ads[id], KeptBy: keptBy[id]}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return removals, nil
}
