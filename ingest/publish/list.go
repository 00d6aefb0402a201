package publish

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/text"
)

// IPNI can add multihashes to a context, but can remove only a whole context. A list that changes is therefore divided into
// parts, each of which is a content with its own context ID:
//
//   - New multihashes are appended to a part that has room for them, or form new parts. They keep the order of the input, because
//     neighbors, such as the blocks of one file, tend to be removed together.
//   - A part that loses all its multihashes is removed.
//   - A part that loses some is superseded: the others are advertised again, as if they were new. The part is removed in a later
//     change (superseded.go).
//   - A part whose entries are damaged on disk is removed, because new indexers cannot fetch it. Its multihashes count as new.
//
// The parts that are not superseded contain exactly the list. A list from AddList or AddMultihashes counts as one large part.

const (
	// A new part holds 1/listParts of its list, but at least minPartSize multihashes and at most one entry chunk.
	listParts   = 256
	minPartSize = 64
	// rewrittenParts replaces listParts in an update that replaces most of a list. The next update is likely to do the same, and each
	// part leaves two advertisements in the chain for ever.
	rewrittenParts = 8
	// maxPartAds limits how often a part is appended to, because the manifest repeats all its advertisements each time.
	maxPartAds = 32

	// unnamedList is the context ID of the list that has no path.
	unnamedList = "stdin"
)

// ListUpdate is the result of [Publisher.UpdateList].
type ListUpdate struct {
	// Added describes the whole list. An empty list has no advertisements.
	Added
	// New and Dropped count the multihashes that are only in the new list, and only in the previous one.
	New, Dropped int
}

// UpdateList is like [Publisher.AddList], but advertises little more than the difference from the previous list, and keeps the
// multihashes that are in both lists findable. Dropped multihashes may stay advertised until the caller passes the result of
// [Publisher.Superseded] to [Publisher.RemoveSuperseded].
//
// An empty list withdraws the previous one. An empty path selects the list with the context ID "stdin". If metadata is nil, a
// published list keeps its metadata.
//
// Indexers see a list as many contexts. [Publisher.Contents] and [Publisher.Remove] treat them as one.
func (p *Publisher) UpdateList(
	ctx context.Context, path string, metadata []byte, list iter.Seq2[multihash.Multihash, error],
) (update ListUpdate, err error) {
	err = p.withTempDir(ctx, text.Name(cmp.Or(path, unnamedList)), func(ctx context.Context, work string) (err error) {
		if len(metadata) > schema.MaxMetadataBytes {
			return fmt.Errorf("want up to %d bytes of metadata", schema.MaxMetadataBytes)
		}
		l := &listDraft{src: &source{}, id: []byte(unnamedList), metadata: slices.Clone(metadata)}
		if path != "" {
			if l.src, l.id, err = listSource(path); err != nil {
				return err
			}
		}
		diff, err := newListDiff(ctx, work, p.chain)
		if err != nil {
			return err
		}
		defer diff.close()
		if err := diff.readInput(list); err != nil {
			return err
		}
		return p.edit(func(d *draft) (err error) {
			l.draft = d
			update, err = l.update(ctx, diff)
			return cmp.Or(err, ctx.Err()) // never commit the result of an interrupted sort
		})
	})
	if err != nil {
		return ListUpdate{}, err
	}
	return update, nil
}

// A listDraft is a draft that updates one list.
type listDraft struct {
	*draft
	id       []byte
	src      *source
	metadata []byte
	// formerPath is the path of the file or directory whose blocks are listed (divided.go). It is empty for other lists.
	formerPath string
}

// update changes the list's parts to match the input of diff.
func (l *listDraft) update(ctx context.Context, diff *listDiff) (u ListUpdate, err error) {
	if u.Removed, err = l.claimPath(); err != nil {
		return u, err
	}
	parts := l.currentParts()
	if l.metadata == nil && len(parts) > 0 {
		l.metadata = parts[0].Metadata
	}
	if err := diff.compare(parts); err != nil {
		return u, err
	}

	dropped, removed, err := l.retireParts(diff)
	if err != nil {
		return u, err
	}
	u.Dropped = dropped
	u.Removed = cmp.Or(removed, u.Removed)

	if diff.size == 0 {
		_, err = l.removeList(l.id) // the superseded parts have nothing left to keep findable
	} else {
		err = l.advertisePending(ctx, diff)
	}
	if err != nil {
		return u, err
	}
	if diff.size > 0 {
		u.Ads = joinParts(l.currentParts()).Ads
		u.Ad = u.Ads[len(u.Ads)-1]
	}
	u.ContextID = l.id
	u.Multihashes = diff.size
	u.New = diff.added
	u.Unchanged = l.next.head == l.before.head
	return u, nil
}

// claimPath makes every list that is published from the list's path a part of it. Such a list has another ID if the path is a
// symbolic link whose target has changed. If the file itself is published, claimPath drops it and returns the removal.
func (l *listDraft) claimPath() (removed cid.Cid, err error) {
	for _, k := range l.next.keys() {
		c := l.next.contents[k]
		src := c.source(l.src)
		switch {
		case bytes.Equal(c.List, l.id): // already a part
		case src != nil && !src.List:
			if removed, err = l.drop(c, src); err != nil {
				return cid.Undef, err
			}
		case src != nil || bytes.Equal(c.id(), l.id):
			part := *c
			part.List, part.Sources = l.id, []*source{l.src}
			l.set(&part)
		}
	}
	return removed, nil
}

// currentParts returns the parts that are not superseded.
func (l *listDraft) currentParts() []*content {
	return slices.DeleteFunc(l.next.parts(l.id), func(c *content) bool { return c.Superseded })
}

// retireParts removes or supersedes the parts that diff does not keep, and updates the metadata of the others. It returns the number of
// dropped multihashes, and the last removal advertisement.
func (l *listDraft) retireParts(diff *listDiff) (dropped int, removed cid.Cid, err error) {
	for _, part := range diff.parts {
		switch {
		case part.kept == 0:
			removed, err = l.remove(part.content)
		case part.isReplaced():
			l.supersede(part.content, l.formerPath)
		case !bytes.Equal(part.Metadata, l.metadata):
			_, err = l.setMetadata(part.content, l.metadata)
		}
		if err != nil {
			return 0, cid.Undef, err
		}
		dropped += part.dropped
	}
	return dropped, removed, nil
}

// partSize returns the number of multihashes in a new part.
func (l *listDraft) partSize(diff *listDiff) int {
	parts := listParts
	if diff.isRewrite() {
		parts = rewrittenParts
	}
	return min(max(diff.size/parts, minPartSize), l.p.cfg.ChunkSize)
}

// advertisePending advertises the multihashes of diff.forEachPending.
func (l *listDraft) advertisePending(ctx context.Context, diff *listDiff) error {
	size, count := l.partSize(diff), diff.pending()
	var target *content // the part for the first batch; nil for a new one
	for _, part := range l.currentParts() {
		if part.Multihashes+count <= size && len(part.Ads) < maxPartAds {
			target = part
		}
	}
	if len(diff.parts) == 0 && l.next.contents[string(l.id)] == nil && l.isUnused(l.id) {
		target = &content{ContextID: l.id} // lookups of a short list then return the context ID that Contents reports
	}
	last, err := l.advertiseAllButLast(ctx, diff, target)
	if err != nil || len(last) == 0 {
		return err
	}
	if count > size {
		target = nil
	}
	return l.appendTo(ctx, target, last)
}

// advertiseAllButLast divides the multihashes of diff.forEachPending into batches, and returns the last one. It advertises the first of
// the others in target, if that is not nil, and the rest in new parts.
func (l *listDraft) advertiseAllButLast(ctx context.Context, diff *listDiff, target *content) (batch []multihash.Multihash, err error) {
	size := l.partSize(diff)
	err = diff.forEachPending(func(mh multihash.Multihash) error {
		if len(batch) == size {
			if err := l.appendTo(ctx, target, batch); err != nil {
				return err
			}
			target, batch = nil, nil
		}
		batch = append(batch, mh)
		return nil
	})
	return batch, err
}

// isUnused reports whether a context ID is known not to occur in the chain. storetheindex keeps the multihashes of a removed context, and
// returns them again if its ID is reused.
func (d *draft) isUnused(contextID []byte) bool {
	const maxRead = 1024
	next := d.before.head
	for n := 0; next.Defined() && n < maxRead; n++ {
		block, err := d.p.chain.block(next)
		if err != nil {
			return false
		}
		ad, err := schema.DecodeAdvertisement(next, block)
		if err != nil || bytes.Equal(ad.ContextID, contextID) {
			return false
		}
		next = ad.PreviousID
	}
	return !next.Defined()
}

// appendTo advertises multihashes in the context of part, or in a new context if part is nil.
func (l *listDraft) appendTo(ctx context.Context, part *content, batch []multihash.Multihash) error {
	if part == nil {
		// The head makes the ID unique in the chain, and the multihashes also after a restore from a backup.
		id, err := multihash.Sum(slices.Concat(l.id, l.next.head.Bytes(), slices.Concat(batch...)), multihash.SHA2_256, -1)
		if err != nil {
			return err
		}
		part = &content{ContextID: id}
	}
	entries, err := l.batchEntries(ctx, batch)
	if err != nil {
		return err
	}
	grown := &content{ContextID: part.ContextID, List: l.id, Sources: []*source{l.src}, Metadata: l.metadata, Entries: entries}
	if err := l.put(grown); err != nil {
		return err
	}
	grown.Ads = slices.Concat(part.Ads, grown.Ads)
	grown.Entries = slices.Concat(part.Entries, entries)
	grown.Multihashes = part.Multihashes + len(batch)
	grown.Height = l.next.ads
	return nil
}

// batchEntries is like draft.entries for multihashes that are in memory.
func (d *draft) batchEntries(ctx context.Context, batch []multihash.Multihash) ([]cid.Cid, error) {
	return d.entries(ctx, func(fn func(multihash.Multihash) error) error {
		for _, mh := range batch {
			if err := fn(mh); err != nil {
				return err
			}
		}
		return nil
	}, func(int) {})
}

// removeList removes all parts of a list. It returns the last removal advertisement, or cid.Undef if the list has no parts.
func (d *draft) removeList(id []byte) (removed cid.Cid, err error) {
	for _, part := range d.next.parts(id) {
		if removed, err = d.remove(part); err != nil {
			return cid.Undef, err
		}
	}
	return removed, nil
}

// parts returns all parts of the list with the given ID, in the order of their newest advertisements.
func (s *state) parts(id []byte) []*content {
	if id == nil {
		return nil
	}
	var parts []*content
	for _, c := range s.contents {
		if c.List != nil && bytes.Equal(c.List, id) {
			parts = append(parts, c)
		}
	}
	slices.SortFunc(parts, byHeight)
	return parts
}

func byHeight(a, b *content) int {
	return cmp.Or(cmp.Compare(a.Height, b.Height), bytes.Compare(a.ContextID, b.ContextID))
}

// joinParts returns a content that describes a whole list. The parts must be sorted by height.
func joinParts(parts []*content) *content {
	newest := parts[len(parts)-1]
	list := &content{ContextID: newest.List, Metadata: newest.Metadata, Since: newest.Since, Sources: newest.Sources}
	for _, part := range parts {
		list.Ads = append(list.Ads, part.Ads...)
		list.Multihashes += part.Multihashes
	}
	return list
}

// joined returns all content, sorted by context ID, with one element for each list.
func (s *state) joined() []*content {
	var all []*content
	lists := make(map[string][]*content)
	for _, c := range s.contents {
		if c.Superseded {
			continue
		}
		if c.List == nil {
			all = append(all, c)
		} else {
			lists[string(c.List)] = append(lists[string(c.List)], c)
		}
	}
	for _, parts := range lists {
		slices.SortFunc(parts, byHeight)
	}
	for n, c := range all {
		all[n] = c.withParts(lists[string(c.Parts)])
		delete(lists, string(c.Parts))
	}
	for _, parts := range lists {
		all = append(all, joinParts(parts))
	}
	slices.SortFunc(all, func(a, b *content) int { return bytes.Compare(a.ContextID, b.ContextID) })
	return all
}
