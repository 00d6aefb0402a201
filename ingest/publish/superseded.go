package publish

import (
	"context"
	"slices"

	"github.com/ipfs/go-cid"
)

// Superseded is a set of contexts that [Publisher.UpdateList] has replaced, but that are still advertised.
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
	err = p.change("remove superseded parts of lists", func(d *draft) (err error) {
		for _, part := range s.parts {
			current := d.next.contents[string(part.ContextID)]
			if current == nil || !slices.Equal(current.Ads, part.Ads) { // a new list may have the same context ID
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
