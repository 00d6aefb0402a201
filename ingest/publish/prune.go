package publish

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/schema"
)

// With Config.Prune, the publisher deletes the entry chunks that no indexer needs. The limits follow from how storetheindex syncs:
//
//   - It fetches every advertisement before it processes the first one, and a missing one fails the sync. Advertisements therefore stay.
//   - It skips an advertisement without fetching its entries if a later one removes the context. Signpost does the same.
//   - If it fetched the advertisements before that removal existed, it gets 404 for the entries, and continues with the next one.
//
// The chain decides what is needed, not the manifest: if superseded content returns, the manifest forgets its earlier advertisements,
// but indexers still fetch their entries. Chunks are named by their content, so a withdrawn context may share them with a live one.
//
// Pruning follows a durable commit, and deletes only what that state does not need, so it may be interrupted at any point.

const (
	// pruneDivisor amortizes the cost of pruning, which reads all advertisements and live entries. Pruning is due when the withdrawn
	// multihashes exceed that number divided by pruneDivisor.
	pruneDivisor = 4
	// minPruned is the number of multihashes that fill about one disk block. Fewer are not worth rewriting the manifest.
	minPruned = 64
)

// needsPruning reports whether enough has been withdrawn since the chain was last pruned.
func (s *state) needsPruning() bool {
	if s.withdrawn < minPruned {
		return false
	}
	cost := s.ads
	for _, c := range s.contents {
		cost += c.Multihashes
	}
	return s.withdrawn > cost/pruneDivisor
}

// pruneIfDue prunes the chain and compacts the manifest. A failure only wastes space, so it is logged. The caller must hold p.changing.
func (p *Publisher) pruneIfDue() {
	s := p.current.Load()
	if !p.cfg.Prune || p.manifest.err != nil || !s.needsPruning() { // a failed append may still take effect after a restart
		return
	}
	pruned := s.clone()
	pruned.withdrawn = 0 // even after a failure, which would otherwise slow down every change; the next attempt covers the whole chain
	p.current.Store(pruned)
	err := p.prune(s.head)
	if err == nil {
		err = p.manifest.replace(pruned.change(p, new(state)))
	}
	if err != nil {
		p.cfg.Logger.Warn("the entries of withdrawn content cannot be deleted, and keep using disk space", "dir", p.cfg.Dir, "err", err)
	}
}

// prune deletes the entry chunks that only withdrawn advertisements up to head refer to. It deletes nothing unless it can read all
// advertisements and all live chunks.
func (p *Publisher) prune(head cid.Cid) error {
	live, withdrawn, err := p.chain.entryLinks(head)
	if err != nil {
		return err
	}
	needed := make(map[cid.Cid]bool)
	for _, first := range live {
		chunks, err := p.chain.chunksUntil(first, needed)
		if err != nil {
			return err
		}
		for _, k := range chunks {
			needed[k] = true
		}
	}
	for _, first := range withdrawn {
		chunks, _ := p.chain.chunksUntil(first, needed) // most have been deleted before
		// The first chunk goes last, so that the next attempt finds what an interrupted one has left.
		for _, k := range slices.Backward(chunks) {
			err := os.Remove(p.chain.path(k))
			if err == nil {
				p.step("chunk pruned")
			} else if !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// entryLinks returns the Entries links of the advertisements up to head, divided by whether a later advertisement removes their context.
func (c chain) entryLinks(head cid.Cid) (live, withdrawn []cid.Cid, err error) {
	removed := make(map[string]bool) // by context ID
	for k := head; k.Defined(); {
		block, err := c.block(k)
		if err != nil {
			return nil, nil, fmt.Errorf("read %s: %w", c.path(k), err)
		}
		ad, err := schema.DecodeAdvertisement(k, block)
		if err != nil {
			return nil, nil, fmt.Errorf("decode advertisement %s: %w", k, err)
		}
		switch {
		case ad.IsRm:
			removed[string(ad.ContextID)] = true
		case ad.Entries == schema.NoEntries:
		case removed[string(ad.ContextID)]:
			withdrawn = append(withdrawn, ad.Entries)
		default:
			live = append(live, ad.Entries)
		}
		k = ad.PreviousID
	}
	return live, withdrawn, nil
}

// chunksUntil returns the linked list of entry chunks that starts at first, and ends before any chunk in stop. If it returns an error,
// the last element is the chunk that cannot be read.
func (c chain) chunksUntil(first cid.Cid, stop map[cid.Cid]bool) (chunks []cid.Cid, err error) {
	for k := first; k.Defined() && !stop[k]; {
		chunks = append(chunks, k)
		block, err := c.block(k)
		if err != nil {
			return chunks, fmt.Errorf("read %s: %w", c.path(k), err)
		}
		chunk, err := schema.DecodeEntryChunk(k, block)
		if err != nil {
			return chunks, fmt.Errorf("decode entry chunk %s: %w", k, err)
		}
		k = chunk.Next
	}
	return chunks, nil
}
