package publish

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ipfs/boxo/blockservice"
	"github.com/ipfs/boxo/ipld/merkledag"
	uio "github.com/ipfs/boxo/ipld/unixfs/io"
	"github.com/ipfs/go-cid"
	format "github.com/ipfs/go-ipld-format"

	"github.com/signpost-index/signpost/internal/base/text"
)

// gaps lists the places where an import has found nothing to publish. If the previous version of the path has content there, the cause is
// more likely an accident, such as a disk that is not mounted, than a wish to withdraw that content.
type gaps struct {
	unreadable []string // files and directories that could not be read
	empty      []string // the outermost directories that have no non-empty file at any depth
}

// checkGaps returns an error if o forbids that the newly read content b replaces the previous version of its path.
func (p *Publisher) checkGaps(ctx context.Context, published *catalog, b *content, found gaps, o Options) error {
	read := b.Sources[0]
	var previous *source
	for _, c := range published.publishedFrom(read) {
		if !c.Superseded {
			previous = c.source(read)
		}
	}
	if previous == nil || slices.Equal(previous.Roots, read.Roots) {
		return nil
	}
	const emptied = "%s is empty, but was published with content, which stays published; " +
		"if a disk is not mounted, mount it, and otherwise give --allow-empty"
	if o.RefuseEmptied && b.Bytes == 0 {
		return fmt.Errorf(emptied, text.Name(read.Path))
	}
	if len(previous.Roots) != 1 {
		return nil
	}
	old := tree{merkledag.NewDAGService(blockservice.New(blockReader{p: p}, nil)), previous.Roots[0]}
	below := func(path string) string { return strings.TrimPrefix(path, read.place) }
	for _, path := range found.unreadable {
		if _, err := old.resolve(ctx, below(path)); o.RefuseUnreadable && err == nil {
			return fmt.Errorf("%s cannot be read, so the previous version stays published; make it readable, or delete it",
				text.Name(filepath.Join(read.Path, below(path))))
		}
	}
	for _, path := range found.empty {
		if o.RefuseEmptied && old.mayHaveFileIn(ctx, below(path)) {
			return fmt.Errorf(emptied, text.Name(filepath.Join(read.Path, below(path))))
		}
	}
	return ctx.Err()
}

// A tree is a published UnixFS file or directory.
type tree struct {
	dag  format.DAGService
	root cid.Cid
}

// resolve returns the node at a path below the root. The error matches fs.ErrNotExist if there is none.
func (t tree) resolve(ctx context.Context, path string) (format.Node, error) {
	node, err := t.dag.Get(ctx, t.root)
	for name := range strings.SplitSeq(path, string(filepath.Separator)) {
		if err != nil || name == "" {
			continue
		}
		dir, notDir := uio.NewDirectoryFromNode(t.dag, node)
		if notDir != nil {
			return nil, fs.ErrNotExist
		}
		node, err = dir.Find(ctx, name)
	}
	return node, err
}

// mayHaveFileIn reports whether path is a directory with a non-empty file at some depth, or cannot be read.
func (t tree) mayHaveFileIn(ctx context.Context, path string) bool {
	node, err := t.resolve(ctx, path)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	dir, err := uio.NewDirectoryFromNode(t.dag, node)
	if err != nil {
		return false // a directory has replaced a file
	}
	return dir.ForEachLink(ctx, func(link *format.Link) error { return t.checkEmpty(ctx, link.Cid) }) != nil
}

// checkEmpty returns an error unless k is an empty file, or a directory that has no other files at any depth.
func (t tree) checkEmpty(ctx context.Context, k cid.Cid) error {
	node, err := t.dag.Get(ctx, k)
	if err != nil || len(node.RawData()) == 0 {
		return err
	}
	dir, err := uio.NewDirectoryFromNode(t.dag, node)
	if err != nil {
		return err
	}
	return dir.ForEachLink(ctx, func(link *format.Link) error { return t.checkEmpty(ctx, link.Cid) })
}
