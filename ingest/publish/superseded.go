package publish

import (
	"context"
	"errors"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
)

// Superseded is a set of contexts that [Publisher.UpdateList], [Options.KeepPrevious] or [Options.Incremental] has left advertised after
// replacing them.
//
// An indexer may apply a removal before the advertisements that precede it in the chain. These contexts must therefore stay until
// their replacements are indexed, or lookups would miss multihashes that are still listed.
type Superseded struct {
	// Head is the advertisement up to which an index must have indexed the chain before it no longer needs the contexts.
	Head cid.Cid

	parts []*content
}

// Superseded returns the contexts that await their removal, including those from before a restart. It returns nil if there are none.
func (p *Publisher) Superseded() *Superseded {
	s := p.current.Load()
	var parts []*content
	for _, c := range s.contents {
		if c.Superseded {
			parts = append(parts, c)
		}
	}
	if len(parts) == 0 {
		return nil
	}
	slices.SortFunc(parts, byHeight)
	return &Superseded{Head: s.head, parts: parts}
}

// RemoveSuperseded atomically withdraws the contexts in s, which may be nil. Contexts that were superseded later stay. It returns
// the last removal advertisement, or cid.Undef if nothing was left to remove.
func (p *Publisher) RemoveSuperseded(ctx context.Context, s *Superseded) (ad cid.Cid, err error) {
	if s == nil {
		return cid.Undef, nil
	}
	err = p.change("remove superseded content", func(d *draft) (err error) {
		for _, part := range s.parts {
			current := d.next.contents[string(part.ContextID)]
			if current == nil || !slices.Equal(current.Ads, part.Ads) { // new content may have the same context ID
				continue
			}
			if ad, err = d.remove(current); err != nil {
				return err
			}
		}
		return ctx.Err()
	})
	if err != nil {
		return cid.Undef, err
	}
	return ad, nil
}

// supersedeOthers marks the previous content of src's path as superseded, if it shares a block with src and has no other path. keep is the
// content of src if that is already published.
func (d *draft) supersedeOthers(src *source, keep *content) {
	for _, old := range d.publishedFrom(src) {
		if old != keep && old.List == nil && len(old.Sources) == 1 && d.sharesBlock(old, src) {
			for _, c := range append(d.next.parts(old.Parts), old) {
				d.supersede(c, src.Path)
			}
		}
	}
}

// supersede marks the context of c as superseded. formerPath is the file or directory that c belonged to, or empty for a part of a list.
func (d *draft) supersede(c *content, formerPath string) {
	superseded := *c
	superseded.Superseded = true
	if formerPath != "" {
		superseded.FormerPath = formerPath
		superseded.Sources, superseded.List, superseded.Parts = nil, nil, nil
	}
	d.set(&superseded)
}

// sharesBlock reports whether src may have one of the multihashes of c.
func (d *draft) sharesBlock(c *content, src *source) bool {
	err := d.p.chain.forEachEntry(d.next.whole(c).Entries, func(mh multihash.Multihash) error {
		if _, err := src.block(cid.NewCidV1(cid.Raw, mh)); err == nil {
			return errShared
		}
		return nil
	})
	return err != nil
}

var errShared = errors.New("the block is shared")

// removeOrphans removes the superseded content of the paths that are no longer published.
func (d *draft) removeOrphans() error {
	for _, k := range d.next.keys() {
		if c := d.next.contents[k]; c.FormerPath != "" && len(d.publishedFrom(sourceAt(c.FormerPath))) == 0 {
			if _, err := d.remove(c); err != nil {
				return err
			}
		}
	}
	return nil
}
