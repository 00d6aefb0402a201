package publish

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// A containedError is the error for a name that cannot be removed, because it is only a part of published content. It matches
// ErrNotPublished, but its text must not suggest that the name is private.
type containedError struct{ holder string }

func (e containedError) Error() string {
	return fmt.Sprintf("it is a part of %s, which is published as a whole: "+
		"take it out and publish that again, or withdraw all of it", e.holder)
}

func (containedError) Unwrap() error { return ErrNotPublished }

// explainNotPublished returns the error for a name that is neither a published path, nor a root CID, nor a context ID.
func (x *catalog) explainNotPublished(blocks chain, dir, name string) error {
	path := absolute(dir, name)
	k, err := userinput.CID(name)
	if err == nil {
		return x.explainCID(blocks, k)
	}
	for _, below := range []string{path, sourceAt(path).place} {
		for parent := filepath.Dir(below); parent != below; below, parent = parent, filepath.Dir(parent) {
			probe := sourceAt(parent)
			if found := x.publishedFrom(probe); len(found) > 0 {
				return containedError{text.Name(found[0].source(probe).Path)}
			}
		}
	}
	return ErrNotPublished
}

var errFound = errors.New("the multihash is found")

// explainCID returns a containedError if some content has the multihash of k, and otherwise ErrNotPublished.
func (x *catalog) explainCID(blocks chain, k cid.Cid) error {
	wanted := k.Hash()
	for _, id := range x.keys() {
		c := x.contents[id]
		if c.Superseded || len(c.Sources) == 0 {
			continue
		}
		src := c.Sources[0]
		var has bool
		if src.index != nil {
			_, err := src.block(k)
			has = err == nil
		} else {
			has = errFound == blocks.forEachEntry(c.Entries, func(mh multihash.Multihash) error {
				if bytes.Equal(mh, wanted) {
					return errFound
				}
				return nil
			})
		}
		if !has {
			continue
		}
		switch c = x.owner(c); {
		case c.Sources[0].Path != "":
			return containedError{text.Name(c.Sources[0].Path)}
		case string(c.id()) == unnamedList:
			return containedError{"the list " + unnamedList}
		default:
			return containedError{"context " + ContextText(c.id())}
		}
	}
	return ErrNotPublished
}
