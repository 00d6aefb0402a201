package publish

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/text"
)

// Readvertise atomically advertises the content with the given context IDs again, for an index that lacks it. The IDs are those that
// [Publisher.Contents] reports, and others are ignored.
//
// It also makes the chain differ from every other continuation of the current head. After the state directory is restored from a backup,
// a change could otherwise recreate an advertisement that indexes have already processed, and they would ignore it.
func (p *Publisher) Readvertise(ctx context.Context, contextIDs [][]byte) error {
	wanted := make(map[string]bool)
	for _, id := range contextIDs {
		wanted[string(id)] = true
	}
	return p.change("advertise again", func(d *draft) error {
		unused := schema.Advertisement{Entries: schema.NoEntries, ContextID: []byte(rand.Text()), IsRm: true}
		if _, err := d.ad(unused); err != nil {
			return err
		}
		var parts, others []*content
		reportedID := d.next.reportedIDs()
		for _, k := range d.next.keys() {
			switch c := d.next.contents[k]; {
			case c.Superseded || !wanted[reportedID(c)]:
			case c.List != nil:
				parts = append(parts, c)
			default:
				others = append(others, c)
			}
		}
		slices.SortFunc(parts, byHeight)
		for _, c := range append(parts, others...) { // a root comes after the parts of its directory
			again := *c
			again.Ads = nil
			again.Forked = c.Blocks > 0 // another node serves a list, so an unknown context may be valid
			if err := errors.Join(d.put(&again), ctx.Err()); err != nil {
				return err
			}
			again.Since = c.Since
			if c.List != nil {
				again.Height = d.next.ads
			}
		}
		return nil
	})
}

// Damage reads the entry chunks of all published content. It returns an error for each content that a new index could not fetch, by the
// context ID that [Publisher.Contents] reports. Publishing that content again repairs it.
func (p *Publisher) Damage(ctx context.Context) map[string]error {
	damage := make(map[string]error)
	s := p.current.Load()
	reportedID := s.reportedIDs()
	for _, c := range s.contents {
		if c.Superseded || ctx.Err() != nil {
			continue
		}
		// A concurrent change may have withdrawn the content and deleted its chunks.
		if err := p.chain.checkEntries(c.Entries); err != nil && p.current.Load().contents[string(c.ContextID)] == c {
			damage[reportedID(c)] = err
		}
	}
	return damage
}

// reportedIDs returns a function that maps a content to the context ID under which Publisher.Contents reports it.
func (s *state) reportedIDs() func(*content) string {
	owners := make(map[string]string) // by the ID of their parts
	for id, c := range s.contents {
		if c.Parts != nil {
			owners[string(c.Parts)] = id
		}
	}
	return func(c *content) string { return cmp.Or(owners[string(c.List)], string(c.id())) }
}

// isIntact reports whether the entries of c can be read, and the index of src has all of them.
func (p *Publisher) isIntact(c *content, src *source) bool {
	return p.chain.forEachEntry(c.Entries, func(mh multihash.Multihash) error {
		if !src.index.filter.Has(mh) {
			return errDamagedIndex
		}
		return nil
	}) == nil
}

// repair prepares the draft for the newly read content b, whose files are in the given work directory. Afterwards, nothing that is
// damaged passes for an unchanged copy of b.
func (d *draft) repair(ctx context.Context, b *content, work string, m *meter) error {
	read := b.Sources[0]
	known := d.next.contents[string(b.ContextID)]
	// A new index needs the removal of damaged entries to get past them, so it cannot wait until their replacement is indexed.
	if old := d.predecessor(read); old != nil && old != known && old.Parts == nil && d.p.chain.checkEntries(old.Entries) != nil {
		if _, err := d.remove(old); err != nil {
			return err
		}
	}
	if known == nil || known.Superseded {
		return nil
	}

	fresh := *read
	fresh.open(work)
	if fresh.broken != nil {
		return fresh.broken
	}
	if src := known.source(read); src != nil && src.CAR != "" && src.problem() == nil && read.CAR != "" {
		if slices.Equal(src.Roots, read.Roots) && !sameFiles(src.carPath, fresh.carPath) && src.isDamaged(ctx, &fresh) {
			m.note("%s: the copy %s is damaged, and is replaced", text.Name(read.Path), text.Name(src.carPath))
			known = known.withBrokenCAR(src.CAR)
			d.set(known)
		}
	}
	cause := d.p.chain.checkEntries(d.next.whole(known).Entries)
	if cause == nil {
		return nil
	}
	m.note("%s: %v; the entries are written again", text.Name(read.Path), cause)
	return d.rewriteEntries(ctx, known, &fresh, work)
}

// isDamaged reports whether s cannot serve one of the blocks of the intact source.
func (s *source) isDamaged(ctx context.Context, intact *source) bool {
	return ctx.Err() == nil && intact.multihashes(func(mh multihash.Multihash) error {
		_, err := s.block(cid.NewCidV1(cid.Raw, mh))
		return err
	}) != nil
}

// withBrokenCAR returns a copy of c in which the sources that use the named file report a problem.
func (c *content) withBrokenCAR(name string) *content {
	for _, src := range c.Sources {
		if src.CAR == name {
			broken := *src
			broken.broken = fmt.Errorf("%s is damaged", text.Name(src.carPath))
			c = c.withSource(&broken)
		}
	}
	return c
}

// rewriteEntries replaces the damaged entries of c with those of src, which has the same multihashes.
func (d *draft) rewriteEntries(ctx context.Context, c *content, src *source, work string) (err error) {
	again := *c
	again.Ads, again.Parts, again.Multihashes = nil, nil, src.index.count
	if own := c.source(src); c.Parts != nil && own != nil && src.CAR != "" {
		previous := *c
		previous.Sources = []*source{own} // divide replaces only content that has one path
		d.set(&previous)
		_, err = d.divide(ctx, &again, src, work)
		return err
	}
	if again.Entries, err = d.entries(ctx, src.multihashes, func(int) {}); err != nil {
		return err
	}
	if slices.Equal(again.Entries, c.Entries) && c.Parts == nil { // the same chunks have replaced the damaged files
		d.dirty = true
		return nil
	}
	if _, err := d.remove(c); err != nil {
		return err
	}
	return d.put(&again)
}

// sameFiles reports whether both files can be read and have the same content.
func sameFiles(a, b string) bool {
	sumA, errA := sumFile(a)
	sumB, errB := sumFile(b)
	return errA == nil && errB == nil && bytes.Equal(sumA, sumB)
}

func sumFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sum := crc32.New(castagnoli)
	_, err = io.Copy(sum, f)
	return sum.Sum(nil), err
}
