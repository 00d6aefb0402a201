package publish

import (
	"bytes"
	"context"
	"os"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
)

// With Options.Incremental, a directory is divided like a list of its blocks (list.go), in the order in which they were created. That
// order keeps the blocks of a file, and the files of a subdirectory, together.
//
// Each version is still a content whose context ID is derived from all its multihashes, and which has the paths and the CAR. Its own
// context, however, advertises only the last batch, which normally ends with the root. The other multihashes are in the parts of the
// list that content.Parts names. The next version of the path takes over that list, and treats the context of its predecessor as a part
// that must be replaced. A version that is not divided is thus simply one whose list is empty.

// maxUndivided is the number of multihashes up to which parts would save less than their advertisements cost.
const maxUndivided = 4 * minPartSize

// predecessor returns the content that only the path of src publishes, or nil.
func (d *draft) predecessor(src *source) *content {
	for _, c := range d.publishedFrom(src) {
		if c.List == nil && len(c.Sources) == 1 {
			return c
		}
	}
	return nil
}

// shouldDivide reports whether to divide the new content b, which is served from src. Most plain files never change, so a file is divided
// only after it has changed in part.
func (d *draft) shouldDivide(b *content, src *source) bool {
	if src.CAR == "" || b.Multihashes <= maxUndivided {
		return false
	}
	if info, err := os.Stat(src.place); err == nil && info.IsDir() {
		return true
	}
	previous := d.predecessor(src)
	return previous != nil && d.sharesBlock(previous, src)
}

// divide advertises the new content b in parts, and replaces the predecessor of src. It returns the last removal advertisement, if any.
func (d *draft) divide(ctx context.Context, b *content, src *source, work string) (removed cid.Cid, err error) {
	ctx, cancel := context.WithCancel(ctx) // stops the sorter
	defer cancel()
	diff, err := newListDiff(ctx, work, d.p.chain)
	if err != nil {
		return cid.Undef, err
	}
	defer diff.close()
	if err := diff.readInput(src.inFileOrder); err != nil {
		return cid.Undef, err
	}

	if b.Metadata == nil {
		b.Metadata = d.next.metadata
	}
	l := &listDraft{draft: d, src: &source{}, metadata: b.Metadata, formerPath: src.Path}
	var parts []*content
	if previous := d.predecessor(src); previous != nil {
		l.id = previous.Parts
		own := *previous
		own.Parts = nil
		parts = append(d.next.parts(l.id), &own)
	}
	if l.id == nil {
		// The head makes the ID unique, although another path may have started with the same content.
		if l.id, err = multihash.Sum(slices.Concat(b.ContextID, d.next.head.Bytes()), multihash.SHA2_256, -1); err != nil {
			return cid.Undef, err
		}
	}
	if err := diff.compare(parts); err != nil {
		return cid.Undef, err
	}
	if _, removed, err = l.retireParts(diff); err != nil {
		return cid.Undef, err
	}

	last, err := l.advertiseAllButLast(ctx, diff, nil)
	if err != nil {
		return cid.Undef, err
	}
	if len(last) == 0 { // the parts have everything, but a context needs entries
		last = append(last, src.Roots[0].Hash())
	}
	if b.Entries, err = d.batchEntries(ctx, last); err != nil {
		return cid.Undef, err
	}
	b.Parts = l.id
	for _, part := range d.next.parts(l.id) {
		b.Multihashes -= part.Multihashes
	}
	if err := d.put(b); err != nil {
		return cid.Undef, err
	}
	return removed, ctx.Err() // never commit the result of an interrupted sort
}

// withParts returns a content that describes c together with its parts, which must be sorted by height.
func (c *content) withParts(parts []*content) *content {
	if len(parts) == 0 {
		return c
	}
	whole := *c
	whole.Ads, whole.Entries = nil, nil
	for _, part := range parts {
		whole.Ads = append(whole.Ads, part.Ads...)
		whole.Entries = append(whole.Entries, part.Entries...)
		whole.Multihashes += part.Multihashes
	}
	whole.Ads = append(whole.Ads, c.Ads...)
	whole.Entries = append(whole.Entries, c.Entries...)
	return &whole
}

// whole returns a content that describes c together with its parts, if it has any.
func (s *state) whole(c *content) *content { return c.withParts(s.parts(c.Parts)) }

// owner returns the divided content of which c is a part, or else c itself.
func (s *state) owner(c *content) *content {
	if c.List == nil {
		return c
	}
	for _, other := range s.contents {
		if bytes.Equal(other.Parts, c.List) {
			return other
		}
	}
	return c
}
