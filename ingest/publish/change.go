package publish

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/text"
)

// A draft is a change being prepared: the state it leads to, and the blocks and
// files that have to be on disk before it may hold. Nothing of it is visible
// until commit. The caller holds p.changing.
type draft struct {
	p        *Publisher
	before   *state
	next     *state
	catalog  *catalog        // of next; built by the first call of advertise
	dirty    bool            // next differs from what is on disk
	unsynced map[string]bool // paths of the files and directories that commit must sync
}

// edit makes one change: fn prepares it, and unless it fails it holds when edit
// returns nil. Otherwise everything is as before.
func (p *Publisher) edit(fn func(d *draft) error) error {
	p.changing.Lock()
	defer p.changing.Unlock()
	s := p.now.Load()
	d := &draft{p: p, before: s, next: s.clone(), unsynced: make(map[string]bool)}
	if err := fn(d); err != nil {
		return errors.Join(err, p.tidy(s))
	}
	if d.dirty {
		return d.commit()
	}
	p.now.Store(d.next)
	return nil
}

// change is edit for a whole operation, which what names in errors.
func (p *Publisher) change(what string, fn func(d *draft) error) error {
	return p.operate(what, func() error { return p.edit(fn) })
}

// set puts a content in the place of what its context had.
func (d *draft) set(c *content) {
	d.dirty = true
	d.next.contents[string(c.ContextID)] = c
}

// ad appends an advertisement to the chain.
func (d *draft) ad(a schema.Advertisement) (cid.Cid, error) {
	if len(d.next.addrs) == 0 {
		return cid.Undef, ErrNoAddress
	}
	a.PreviousID = d.next.head
	a.Provider = d.p.provider.String()
	a.Addresses = d.next.addrs
	if err := a.Sign(d.p.cfg.Key); err != nil {
		return cid.Undef, fmt.Errorf("sign advertisement: %w", err)
	}
	block, err := a.Encode(d.p.cfg.Codec)
	if err != nil {
		return cid.Undef, fmt.Errorf("encode advertisement: %w", err)
	}
	k, err := d.write(block)
	if err != nil {
		return cid.Undef, err
	}
	d.dirty = true
	d.next.head = k
	d.next.ads++
	d.next.told = d.next.addrs
	return k, nil
}

// remove appends the removal of a context.
func (d *draft) remove(c *content) (cid.Cid, error) {
	delete(d.next.contents, string(c.ContextID))
	return d.ad(schema.Advertisement{Entries: schema.NoEntries, ContextID: c.ContextID, IsRm: true})
}

// drop takes a file or directory from a content. If no source is left that could serve the content, it appends the
// removal of the context and returns its CID; otherwise it returns cid.Undef.
func (d *draft) drop(c *content, src *source) (cid.Cid, error) {
	rest := c.without(src)
	if !slices.ContainsFunc(rest.Sources, func(s *source) bool { return !s.vanished() }) {
		return d.remove(c)
	}
	d.set(rest)
	return cid.Undef, nil
}

// concurrentSyncs is how many files commit syncs concurrently. File systems combine concurrent syncs into one journal
// commit and one flush of the disk's cache.
const concurrentSyncs = 64

// commit makes the draft take effect. It first syncs all blocks and files, and then appends the manifest line that
// refers to them. After a crash before that, nothing refers to the files that may be incomplete.
func (d *draft) commit() error {
	p := d.p
	d.unsynced[p.chain.dir], d.unsynced[p.cars] = true, true
	var syncs errgroup.Group
	syncs.SetLimit(concurrentSyncs)
	for path := range d.unsynced {
		syncs.Go(func() error { return p.sync(path) })
	}
	if err := syncs.Wait(); err != nil {
		return err
	}
	if d.next.head != d.before.head {
		if err := d.next.sign(p.cfg.Topic, p.cfg.Key); err != nil {
			return err
		}
	}
	p.step("synced")
	if err := p.manifest.append(d.next.change(p, d.before)); err != nil {
		return err
	}
	p.now.Store(d.next)
	p.step("committed")
	_ = p.tidy(d.next) // the next change or start does it, if this cannot
	return nil
}

// tidy removes the files in cars/ to which s does not refer. Chain blocks stay: the same content
// finds them again. The caller holds p.changing.
func (p *Publisher) tidy(s *state) error {
	if p.manifest.err != nil { // the line that could not be written may be there after a restart
		return nil
	}
	entries, err := os.ReadDir(p.cars)
	used := s.files()
	for _, e := range entries {
		if !used[e.Name()] {
			err = errors.Join(err, os.Remove(filepath.Join(p.cars, e.Name())))
		}
	}
	return err
}

// advertise adds content, whose files are in the directory work, to the draft. It removes what the same path held
// before, and forgets CARs with the same content that no longer exist: this one is where they have moved to.
func (d *draft) advertise(ctx context.Context, b *content, work string, m *meter) (a Added, err error) {
	read, known := b.Sources[0], d.next.contents[string(b.ContextID)]
	if known != nil && read.CAR != "" {
		src := known.source(read)
		if src != nil && src.Path == read.Path && src.CAR != "" && slices.Equal(src.Roots, read.Roots) && src.problem() == nil {
			return known.added(src, true), nil
		}
	}
	src, err := d.adopt(b, work, known)
	if err != nil {
		return a, err
	}
	var removed cid.Cid
	if d.catalog == nil {
		d.catalog = newCatalog(d.next)
	}
	for _, old := range d.catalog.holders(read) {
		if old != known {
			if removed, err = d.drop(old, read); err != nil {
				return a, err
			}
		}
	}
	unchanged := known != nil
	if !unchanged {
		known = b
		known.Sources = nil
		m.stage(StageEntries)
		if known.Entries, err = d.entries(ctx, src.multihashes, m.multihashes); err == nil {
			err = d.put(known)
		}
		if err != nil {
			return a, err
		}
	}
	known = known.with(src)
	known.Sources = slices.DeleteFunc(known.Sources, func(s *source) bool { return s != src && s.vanished() })
	d.set(known)
	d.catalog.add(known, src)
	a = known.added(src, unchanged)
	a.Removed = removed
	return a, nil
}

// put appends the advertisements of a content, one for each head of its entries.
func (d *draft) put(c *content) error {
	c.Since = time.Now().UTC()
	if c.Metadata == nil {
		c.Metadata = d.next.metadata
	}
	for _, entries := range c.Entries {
		k, err := d.ad(schema.Advertisement{Entries: entries, ContextID: c.ContextID, Metadata: c.Metadata})
		if err != nil {
			return err
		}
		c.Ads = append(c.Ads, k)
	}
	d.set(c)
	return nil
}

// added is what an Add returns that has found the content in src.
func (c *content) added(src *source, unchanged bool) Added {
	return Added{
		ContextID: c.ContextID, Roots: src.Roots, Ad: c.Ads[len(c.Ads)-1], Ads: slices.Clone(c.Ads),
		Multihashes: c.Multihashes, Blocks: c.Blocks, Bytes: c.Bytes, Unchanged: unchanged,
	}
}

// adopt moves the file of the content's source into cars/ and opens the source. A CAR we have
// built before for the same context, from another path, is used instead.
func (d *draft) adopt(b *content, work string, known *content) (*source, error) {
	src, file := b.Sources[0], &b.Sources[0].Index
	if src.CAR != "" {
		file = &src.CAR
		if known != nil {
			for _, twin := range known.Sources {
				if twin.CAR != "" && twin.problem() == nil {
					shared := *twin
					shared.Path, shared.place, shared.Roots = src.Path, src.place, src.Roots
					return &shared, nil
				}
			}
		}
	}
	var unique [8]byte
	rand.Read(unique[:])
	kept := fmt.Sprintf("%x-%x%s", b.ContextID[2:18], unique, filepath.Ext(*file))
	if err := os.Rename(filepath.Join(work, *file), filepath.Join(d.p.cars, kept)); err != nil {
		return nil, err
	}
	*file = kept
	d.unsynced[filepath.Join(d.p.cars, kept)] = true
	d.p.step("file in place")
	src.open(d.p.cars)
	return src, src.broken
}

// Remove withdraws content and returns the CID of the removal advertisement.
//
// Given a published path, which need not exist any more, it removes the content unless another path has the same
// content. In that case it only forgets the path, makes no advertisement and returns cid.Undef. A CAR that no longer
// exists does not count as another path.
//
// Given a root CID or a context ID (verbatim, or in base64 or hexadecimal), it removes the content with all its paths.
// A context ID with the prefix "base64:" need not be published, because its record may have been lost.
//
// Errors: ErrNotPublished, ErrAmbiguous, ErrClosed.
func (p *Publisher) Remove(ctx context.Context, pathOrContext string) (ad cid.Cid, err error) {
	// A single removal is quick, so it completes even if ctx has ended.
	removals, err := p.RemoveAll(context.WithoutCancel(ctx), []string{pathOrContext})
	if err != nil {
		return cid.Undef, err
	}
	return removals[0].Ad, nil
}

// UpdateMetadata gives every context new metadata, and contexts to come as well.
// Each gets one advertisement that repeats its newest Entries link, since
// metadata belongs to a context as a whole; contexts that have it already get
// none. The CIDs are in the order of the chain. It is one change: all or none.
func (p *Publisher) UpdateMetadata(ctx context.Context, md []byte) (ads []cid.Cid, err error) {
	if len(md) == 0 || len(md) > schema.MaxMetadataBytes {
		return nil, fmt.Errorf("update metadata: %d bytes, want 1 to %d", len(md), schema.MaxMetadataBytes)
	}
	md = slices.Clone(md)
	err = p.change("update metadata", func(d *draft) error {
		d.dirty = !bytes.Equal(d.next.updated, md)
		d.next.metadata, d.next.updated = md, md
		for _, k := range d.next.keys() {
			if err := ctx.Err(); err != nil {
				return err
			}
			c := d.next.contents[k]
			if bytes.Equal(c.Metadata, md) {
				continue
			}
			entries := c.Entries[len(c.Entries)-1]
			ad, err := d.ad(schema.Advertisement{Entries: entries, ContextID: c.ContextID, Metadata: md})
			if err != nil {
				return err
			}
			ads = append(ads, ad)
			updated := *c
			updated.Metadata = md
			d.set(&updated)
		}
		return nil
	})
	return ads, err
}

// SetAddrs sets the provider's addresses for advertisements to come. If they
// differ from those of the newest advertisement, one that carries nothing else
// is appended; otherwise, and while the chain is empty, the CID is cid.Undef.
func (p *Publisher) SetAddrs(ctx context.Context, addrs []multiaddr.Multiaddr) (ad cid.Cid, err error) {
	if len(addrs) == 0 {
		return cid.Undef, fmt.Errorf("set addresses: %w", ErrNoAddress)
	}
	err = p.change("set addresses", func(d *draft) (err error) {
		d.next.addrs = text.All(addrs)
		if d.next.head.Defined() && !slices.Equal(d.next.told, d.next.addrs) {
			ad, err = d.ad(schema.Advertisement{Entries: schema.NoEntries})
		}
		return err
	})
	return ad, err
}
