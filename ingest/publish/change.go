package publish

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/text"
)

// A draft is an uncommitted change. It holds the resulting state, and tracks the files that must be synced before the
// change takes effect. Readers see none of it until commit. p.changing must be held while a draft is in use.
type draft struct {
	p        *Publisher
	before   *state
	next     *state
	catalog  *catalog        // path index of the new state; built on first use
	dirty    bool            // the new state differs from the state on disk
	unsynced map[string]bool // paths of the files and directories that commit must sync
}

// edit makes one atomic change. It calls fn to prepare a draft, and commits the draft if fn succeeds. If edit returns
// an error, the current state is unchanged.
func (p *Publisher) edit(fn func(d *draft) error) error {
	p.changing.Lock()
	defer p.changing.Unlock()
	s := p.current.Load()
	d := &draft{p: p, before: s, next: s.clone(), unsynced: make(map[string]bool)}
	if err := fn(d); err != nil {
		return errors.Join(err, p.tidy(s))
	}
	if !d.dirty {
		p.current.Store(d.next)
	} else if err := d.commit(); err != nil {
		return err
	}
	p.pruneIfDue()
	return nil
}

// change calls p.edit(fn), and makes Close wait until it returns. Errors are prefixed with errPrefix.
func (p *Publisher) change(errPrefix string, fn func(d *draft) error) error {
	return p.operate(errPrefix, func() error { return p.edit(fn) })
}

// set stores the content c in the draft, replacing any content with the same context ID.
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
	d.next.advertisedAddrs = d.next.addrs
	return k, nil
}

// remove deletes c and its parts from the draft, and appends a removal advertisement for each context ID. It returns the last one.
func (d *draft) remove(c *content) (cid.Cid, error) {
	if _, err := d.removeList(c.Parts); err != nil {
		return cid.Undef, err
	}
	d.next.withdrawn += c.Multihashes
	delete(d.next.contents, string(c.ContextID))
	return d.ad(schema.Advertisement{Entries: schema.NoEntries, ContextID: c.ContextID, IsRm: true})
}

// drop removes the source src from the content c. If no source remains that could serve the content, it appends a
// removal advertisement and returns the advertisement's CID. Otherwise it returns cid.Undef.
func (d *draft) drop(c *content, src *source) (cid.Cid, error) {
	rest := c.withoutSource(src)
	if !slices.ContainsFunc(rest.Sources, func(s *source) bool { return !s.vanished() }) {
		return d.remove(c)
	}
	d.set(rest)
	return cid.Undef, nil
}

// publishedFrom returns all content of the draft that is published from the path of src.
func (d *draft) publishedFrom(src *source) []*content {
	if d.catalog == nil {
		d.catalog = newCatalog(d.next)
	}
	return d.catalog.publishedFrom(src)
}

// dropOthers drops src from all content that is published from its path, except keep. It returns the CID of the
// resulting removal advertisement, or cid.Undef if there is none.
func (d *draft) dropOthers(src *source, keep *content) (removed cid.Cid, err error) {
	for _, old := range d.publishedFrom(src) {
		if old != keep {
			if removed, err = d.drop(old, src); err != nil {
				return cid.Undef, err
			}
		}
	}
	return removed, nil
}

// concurrentSyncs is the number of files that draft.commit syncs concurrently. Concurrent syncs are faster, because
// file systems combine them into one journal commit and one flush of the disk's cache.
const concurrentSyncs = 64

// commit makes the draft take effect. It first syncs all blocks and files, and then appends the manifest line that
// refers to them. A crash before that line is written may leave incomplete files, but nothing refers to them.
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
	p.current.Store(d.next)
	p.step("committed")
	_ = p.tidy(d.next) // on failure, the next change or the next Open retries
	return nil
}

var adoptedName = regexp.MustCompile(`^[0-9a-f]{32}-[0-9a-f]{16}\.(car|idx)$`)

// isAdopted reports whether draft.adopt has created the entry of cars/.
func isAdopted(e os.DirEntry) bool { return e.Type().IsRegular() && adoptedName.MatchString(e.Name()) }

// tidy deletes our files in cars/ that the state s does not refer to. The caller must hold p.changing.
func (p *Publisher) tidy(s *state) error {
	if p.manifest.err != nil { // a failed append may still take effect after a restart, so keep its files
		return nil
	}
	entries, err := os.ReadDir(p.cars)
	used := s.files()
	for _, e := range entries {
		if isAdopted(e) && !used[e.Name()] {
			err = errors.Join(err, os.Remove(filepath.Join(p.cars, e.Name())))
		}
	}
	return err
}

// advertise adds the newly read content b to the draft. The files that were built for b are in the given work
// directory. If b's path had different content before, that content is dropped.
//
// If b is already published from CAR files that no longer exist, advertise assumes that they were moved to b's path,
// and forgets the old paths.
func (d *draft) advertise(ctx context.Context, b *content, work string, o Options, m *meter) (a Added, err error) {
	read, known := b.Sources[0], d.next.contents[string(b.ContextID)]
	if known != nil && read.CAR != "" {
		src := known.source(read)
		if src != nil && src.Path == read.Path && src.CAR != "" && slices.Equal(src.Roots, read.Roots) && src.problem() == nil {
			return d.next.whole(known).added(src, true), nil
		}
	}
	src, err := d.adopt(b, work, known)
	if err != nil {
		return a, err
	}
	unchanged := known != nil && !known.Superseded
	divided := !unchanged && o.Incremental && d.shouldDivide(b, src)
	if !unchanged {
		b.Sources = nil
		b.Forked = slices.ContainsFunc(d.publishedFrom(src), func(c *content) bool { return c.Forked })
		m.stage(StageEntries)
	}
	var removed cid.Cid
	if divided {
		if removed, err = d.divide(ctx, b, src, work); err != nil {
			return a, err
		}
		m.multihashes(d.next.whole(b).Multihashes)
	}
	if o.KeepPrevious || o.Incremental {
		d.supersedeOthers(src, known)
	}
	dropped, err := d.dropOthers(read, known)
	if err != nil {
		return a, err
	}
	if !unchanged && !divided {
		if b.Entries, err = d.entries(ctx, src.multihashes, m.multihashes); err == nil {
			err = d.put(b)
		}
		if err != nil {
			return a, err
		}
	}
	if !unchanged {
		known = b
	}
	known = known.withSource(src)
	known.Sources = slices.DeleteFunc(known.Sources, func(s *source) bool { return s != src && s.vanished() })
	d.set(known)
	d.catalog.add(known, src)
	a = d.next.whole(known).added(src, unchanged)
	a.Removed = cmp.Or(dropped, removed)
	return a, nil
}

// put stores c in the draft and appends one advertisement for each element of c.Entries.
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

// added returns the Added value that reports the addition of the content c from the source src.
func (c *content) added(src *source, unchanged bool) Added {
	return Added{
		ContextID: c.ContextID, Roots: src.Roots, Ad: c.Ads[len(c.Ads)-1], Ads: slices.Clone(c.Ads),
		Multihashes: c.Multihashes, Blocks: c.Blocks, Bytes: c.Bytes, Unchanged: unchanged,
	}
}

// adopt moves the newly built CAR or index file of the content b from the work directory into cars/, and returns the
// opened source. If a CAR was already built for the same content from another path, adopt reuses that CAR instead.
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
// Given a published path, Remove removes the path's content. The path need not exist any more. If another path has the
// same content, Remove only forgets the given path, creates no advertisement and returns cid.Undef. The path of a CAR
// file that no longer exists does not count as another path.
//
// Given a root CID or a context ID (verbatim, or in base64 or hexadecimal), it removes the content with all its paths.
// A context ID with the prefix "base64:" is removed even if the publisher does not know it, because its record may have
// been lost.
//
// Errors match [ErrNotPublished], [ErrAmbiguous] or [ErrClosed].
func (p *Publisher) Remove(ctx context.Context, pathOrContext string) (ad cid.Cid, err error) {
	// A single removal is quick, so it completes even if ctx is canceled.
	removals, err := p.RemoveAll(context.WithoutCancel(ctx), []string{pathOrContext})
	if err != nil {
		return cid.Undef, err
	}
	return removals[0].Ad, nil
}

// UpdateMetadata atomically sets the metadata of all existing contexts and the default for new ones. It returns the
// CIDs of the new advertisements in chain order.
//
// Metadata applies to a context as a whole, so each context needs only one advertisement. That advertisement repeats
// the context's newest Entries link. Contexts that already have the metadata are skipped.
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
			ad, err := d.setMetadata(c, md)
			if err != nil {
				return err
			}
			ads = append(ads, ad)
		}
		return nil
	})
	return ads, err
}

// setMetadata appends an advertisement that changes the metadata of c.
func (d *draft) setMetadata(c *content, md []byte) (cid.Cid, error) {
	updated := *c
	updated.Metadata = md
	d.set(&updated)
	return d.ad(schema.Advertisement{Entries: c.Entries[len(c.Entries)-1], ContextID: c.ContextID, Metadata: md})
}

// SetAddrs sets the provider addresses for future advertisements. If the addresses differ from those in the newest
// advertisement, SetAddrs appends an advertisement that contains only the addresses, and returns its CID. If the
// addresses are unchanged or the chain is empty, it returns cid.Undef.
func (p *Publisher) SetAddrs(ctx context.Context, addrs []multiaddr.Multiaddr) (ad cid.Cid, err error) {
	if len(addrs) == 0 {
		return cid.Undef, fmt.Errorf("set addresses: %w", ErrNoAddress)
	}
	err = p.change("set addresses", func(d *draft) (err error) {
		d.next.addrs = text.All(addrs)
		if d.next.head.Defined() && !slices.Equal(d.next.advertisedAddrs, d.next.addrs) {
			ad, err = d.ad(schema.Advertisement{Entries: schema.NoEntries})
		}
		return err
	})
	return ad, err
}
