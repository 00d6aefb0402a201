package mirror

import (
	"context"
	"errors"
	"fmt"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/features/mirrorprune"
)

// pruneHandle is an unexported name under which Mirror embeds the Wrapper.
type pruneHandle = mirrorprune.Wrapper

// prunable implements mirrorprune.Files.
type prunable struct{ m *Mirror }

// Read implements mirrorprune.Files.
func (p prunable) Read(ctx context.Context, ad cid.Cid) (mirrorprune.File, error) {
	f, err := p.m.openAd(ctx, ad)
	switch {
	case errors.Is(err, ErrSuspended):
		return mirrorprune.File{}, err
	case errors.Is(err, ErrNotFound), errors.Is(err, ErrCorrupt):
		return mirrorprune.File{}, nil
	case err != nil:
		return mirrorprune.File{}, err
	}
	defer f.Close()
	return mirrorprune.File{Name: f.name, Ad: f.ad, HasEntries: len(f.blocks.Roots) > 1}, nil
}

// WriteBare implements mirrorprune.Files. Unlike Writer.Commit, it replaces a file that has entries.
func (p prunable) WriteBare(ctx context.Context, name string, ad cid.Cid, block []byte) error {
	if name == "" && p.m.queue.isSuspended() {
		return nil
	}
	w, err := p.m.create(ad, cid.Undef, name)
	if err != nil {
		return err
	}
	defer w.Abort()
	defer p.m.missing.Remove(ad)
	if err := w.Block(ad, block); err != nil {
		return err
	}
	u, err := w.finish()
	if err == nil {
		err = u.file.sync()
	}
	if err == nil {
		err = p.m.files.Move(ctx, u.file.path, u.name)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", w.name, err)
	}
	return nil
}

// Remove implements mirrorprune.Files.
func (p prunable) Remove(ctx context.Context, name string) error {
	fs, err := backend(ctx, p.m.files)
	if err != nil {
		return err
	}
	s, ok := fs.(*shardedFiles)
	if !ok {
		return ErrReadOnly
	}
	return s.Remove(ctx, s.path(name))
}
