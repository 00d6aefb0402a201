package publish

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// After the state directory is restored from a backup, indexes still have the contexts of the newest version that was published before.
// The restored chain does not know their IDs, so they would stay for ever, even when their blocks are deleted. That version usually shares
// most blocks with the next one, so lookups of those blocks reveal the IDs.

const (
	// samplesPerContext is the number of multihashes that are looked up for each context of a content.
	samplesPerContext = minPartSize
	samplesPerRequest = 100
)

// SupersedeAbandoned finds the contexts that an abandoned branch of the chain has created for the given paths, and adds them to the result
// of [Publisher.Superseded]. It asks the indexes only about files and directories that [Publisher.Readvertise] has advertised again, or
// their later versions, and only until it has succeeded once.
//
// This is an implementation detail of Signpost.
func (p *Publisher) SupersedeAbandoned(ctx context.Context, paths []string, indexes []*find.Client) error {
	if len(indexes) == 0 {
		return nil
	}
	published := newCatalog(p.current.Load())
	var checked []*content
	found := make(map[string]bool) // by context ID
	for _, path := range paths {
		for _, c := range published.publishedFrom(sourceAt(path)) {
			if !c.Forked {
				continue
			}
			if err := p.findContexts(ctx, append(published.parts(c.Parts), c), indexes, found); err != nil {
				return fmt.Errorf("look for abandoned versions of %s: %w", text.Name(path), err)
			}
			checked = append(checked, c)
		}
	}
	if len(checked) == 0 {
		return nil
	}
	return p.change("supersede abandoned versions", func(d *draft) error {
		for id := range found {
			if d.next.contents[id] == nil {
				d.set(&content{ContextID: []byte(id), Superseded: true})
			}
		}
		for _, c := range checked {
			if d.next.contents[string(c.ContextID)] == c {
				cleared := *c
				cleared.Forked = false
				d.set(&cleared)
			}
		}
		return nil
	})
}

// findContexts looks up a sample of each of the contents, and adds the context IDs of this provider's results to found. It ignores
// results with other metadata, because another node may serve those.
func (p *Publisher) findContexts(ctx context.Context, contents []*content, indexes []*find.Client, found map[string]bool) error {
	var keys []multihash.Multihash
	for _, c := range contents {
		n, stride := 0, c.Multihashes/(samplesPerContext+1)+1
		err := p.chain.forEachEntry(c.Entries, func(mh multihash.Multihash) error {
			if n%stride == 0 {
				keys = append(keys, slices.Clone(mh))
			}
			n++
			return nil
		})
		if err != nil {
			return err
		}
	}
	for _, index := range indexes {
		for some := range slices.Chunk(keys, samplesPerRequest) {
			batch, err := find.SourceOf(index).SelectBatch(ctx, some, selection.Query{Provider: p.provider, LocalOnly: true})
			if errors.Is(err, find.ErrNoLookups) {
				break
			}
			if err != nil {
				return err
			}
			if len(batch.Unknown) > 0 {
				return fmt.Errorf("lookups at %s are inconclusive", index)
			}
			for _, result := range batch.Results {
				for _, r := range result.ProviderResults {
					if r.Provider.ID == p.provider && bytes.Equal(r.Metadata, contents[0].Metadata) && isDerivedID(r.ContextID) {
						found[string(r.ContextID)] = true
					}
				}
			}
		}
	}
	return nil
}

// isDerivedID reports whether a context ID has the form of those that this package derives.
func isDerivedID(id []byte) bool {
	decoded, err := multihash.Decode(id)
	return err == nil && decoded.Code == multihash.SHA2_256 && decoded.Length == 32
}
