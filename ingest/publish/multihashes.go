package publish

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"slices"
	"unicode/utf8"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/schema"
)

// AddMultihashes advertises multihashes under a context ID that the caller chooses. It is for programs that serve the
// blocks themselves. The multihashes replace any that the context ID had before. To withdraw them, pass the context ID
// to [Publisher.Remove]. storetheindex returns replaced or withdrawn multihashes again if their context ID is reused, so give each
// version its own ID if you publish there.
//
// The multihashes may be in any order, and are streamed to disk. If the iterator yields an error, AddMultihashes stops
// and returns that error. Other errors match [ErrEmpty], [ErrNoAddress] or [ErrClosed], or come from ctx.
func (p *Publisher) AddMultihashes(
	ctx context.Context, contextID, metadata []byte, list iter.Seq2[multihash.Multihash, error],
) (a Added, err error) {
	return p.addMultihashes(ctx, "context "+ContextText(contextID), &source{}, contextID, metadata, list)
}

// AddList is like [Publisher.AddMultihashes] for multihashes that the caller has read from the file at path. The path
// identifies the list: the multihashes replace whatever was published from it before, [Publisher.Contents] reports it,
// and [Publisher.Remove] accepts it. The publisher never reads the file, so the file may be deleted afterwards.
//
// A changed list is withdrawn and advertised again in full. [Publisher.UpdateList] advertises only the difference.
func (p *Publisher) AddList(ctx context.Context, path string, metadata []byte, list iter.Seq2[multihash.Multihash, error]) (Added, error) {
	src, contextID, err := listSource(path)
	if err != nil {
		return Added{}, fmt.Errorf("publish %s: %w", path, err)
	}
	return p.addMultihashes(ctx, path, src, contextID, metadata, list)
}

// listSource returns the source and the context ID of the list at path.
func listSource(path string) (*source, []byte, error) {
	abs, err := filepath.Abs(path)
	if err == nil && !utf8.ValidString(abs) {
		err = errPathNotUTF8
	}
	if err != nil {
		return nil, nil, err
	}
	src := sourceAt(abs)
	src.List = true
	// Context IDs are public and short, so the path is hashed.
	contextID, err := multihash.Sum([]byte("list "+src.place), multihash.SHA2_256, -1)
	return src, contextID, err
}

var errPathNotUTF8 = errors.New("the path is not in UTF-8: rename the file, or publish a symbolic link to it")

// addMultihashes implements AddMultihashes and AddList. The name appears in errors.
func (p *Publisher) addMultihashes(
	ctx context.Context, name string, src *source, contextID, metadata []byte, list iter.Seq2[multihash.Multihash, error],
) (a Added, err error) {
	err = p.withTempDir(ctx, name, func(ctx context.Context, work string) error {
		if len(contextID) == 0 || len(contextID) > schema.MaxContextIDBytes || len(metadata) > schema.MaxMetadataBytes {
			return fmt.Errorf("want a context ID of 1 to %d bytes and up to %d bytes of metadata",
				schema.MaxContextIDBytes, schema.MaxMetadataBytes)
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
		c := &content{ContextID: slices.Clone(contextID), Metadata: slices.Clone(metadata), Sources: []*source{src}}
		return p.edit(func(d *draft) (err error) {
			c.Entries, err = d.entries(ctx, func(fn func(multihash.Multihash) error) error {
				return s.forEach(func(code uint64, digest []byte, _ uint64) error { return fn(appendMultihash(nil, code, digest)) })
			}, func(n int) { c.Multihashes = n })
			if err == nil && len(c.Entries) == 0 {
				err = ErrEmpty
			}
			var removed cid.Cid
			if err == nil {
				removed, err = d.removeList(contextID)
			}
			known := d.next.contents[string(contextID)]
			if err == nil && src.List && !removed.Defined() {
				removed, err = d.dropOthers(src, known)
			}
			if err == nil && known != nil {
				if known.Parts != nil || !slices.Equal(known.Entries, c.Entries) {
					removed, err = d.remove(known)
				} else if metadata == nil || bytes.Equal(known.Metadata, metadata) {
					a = known.added(c.Sources[0], true)
					a.Removed = removed
					return nil
				} else { // only the metadata changes, so keep serving the blocks from the same files
					c.Sources = known.Sources
					c.Blocks = known.Blocks
					c.Bytes = known.Bytes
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
