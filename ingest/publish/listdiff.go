package publish

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"iter"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/schema"
)

// A listDiff compares a new list, the input, with the published parts of the previous one. It numbers the multihashes of the input
// and then those of the parts, and sorts them all on disk. It keeps one byte for each of them in memory.
type listDiff struct {
	chain  chain
	sorter *sorter
	spool  *os.File // the input, as concatenated multihashes
	inputs int      // the number of multihashes in spool, including duplicates

	// The remaining fields are set by compare.
	differs []bool // by number: the multihash is in only one of the lists, and does not repeat an earlier input
	parts   []partDiff
	size    int // distinct multihashes in the input
	added   int // those of them that are in no part
}

// A partDiff counts the multihashes of a part that the input keeps and drops.
type partDiff struct {
	*content
	start, end    int // the range of the part's numbers
	kept, dropped int
}

// isReplaced reports whether the multihashes that the part keeps must move to other parts. That is always so for the context of a
// previous version of a directory, which belongs to no list.
func (p partDiff) isReplaced() bool { return p.dropped > 0 || p.List == nil }

// newListDiff returns a listDiff that keeps its files in dir. The caller must close it and cancel ctx.
func newListDiff(ctx context.Context, dir string, c chain) (*listDiff, error) {
	spool, err := os.Create(filepath.Join(dir, "list"))
	if err != nil {
		return nil, err
	}
	return &listDiff{chain: c, sorter: newSorter(ctx, dir), spool: spool}, nil
}

func (d *listDiff) close() { _ = d.spool.Close() }

// readInput reads the new list. It must be called once, before compare.
func (d *listDiff) readInput(list iter.Seq2[multihash.Multihash, error]) error {
	w := bufio.NewWriter(d.spool)
	for mh, err := range list {
		if err != nil {
			return err
		}
		// Decoding an entry chunk omits such a multihash, so it would be new in every comparison.
		if decoded, err := multihash.Decode(mh); err == nil && decoded.Length > schema.DefaultLimits.MaxDigest {
			return fmt.Errorf("a digest has %d bytes, but the limit is %d", decoded.Length, schema.DefaultLimits.MaxDigest)
		}
		if err := d.sorter.add(mh, int64(d.inputs)); err != nil {
			return err
		}
		if _, err := w.Write(mh); err != nil {
			return err
		}
		d.inputs++
	}
	return w.Flush()
}

// compare compares the input with the entries of the parts.
func (d *listDiff) compare(parts []*content) error {
	count := d.inputs
	d.differs = make([]bool, count)
	for _, part := range parts {
		start := count
		var sortErr error
		err := d.chain.forEachEntry(part.Entries, func(mh multihash.Multihash) error {
			sortErr = d.sorter.add(mh, int64(count))
			count++
			return sortErr
		})
		if sortErr != nil {
			return sortErr
		}
		damaged := err != nil
		d.differs = append(d.differs, slices.Repeat([]bool{damaged}, count-start)...)
		d.parts = append(d.parts, partDiff{content: part, start: start, end: count})
	}

	err := d.sorter.forEachGroup(func(numbers []int) {
		numbers = slices.DeleteFunc(numbers, func(n int) bool { return d.differs[n] }) // a damaged part keeps nothing
		if len(numbers) == 0 {
			return
		}
		first, last := numbers[0], numbers[len(numbers)-1]
		if first >= d.inputs {
			for _, n := range numbers {
				d.differs[n] = true
			}
			return
		}
		d.size++
		if last < d.inputs {
			d.differs[first] = true
			d.added++
		}
	})
	if err != nil {
		return err
	}

	for i := range d.parts {
		part := &d.parts[i]
		for _, differs := range d.differs[part.start:part.end] {
			if differs {
				part.dropped++
			} else {
				part.kept++
			}
		}
	}
	return nil
}

// isRewrite reports whether the input drops most of the previous list, and is mostly new.
func (d *listDiff) isRewrite() bool {
	kept, dropped := 0, 0
	for _, part := range d.parts {
		kept += part.kept
		dropped += part.dropped
	}
	return dropped > kept && d.added > kept
}

// pending returns the number of multihashes for which forEachPending calls its function.
func (d *listDiff) pending() int {
	count := d.added
	for _, part := range d.parts {
		if part.isReplaced() {
			count += part.kept
		}
	}
	return count
}

// forEachPending calls fn for each multihash that must be advertised: those that remain of each part that is replaced, and then
// the new ones. fn may retain the multihash.
func (d *listDiff) forEachPending(fn func(multihash.Multihash) error) error {
	for _, part := range d.parts {
		if !part.isReplaced() || part.kept == 0 {
			continue
		}
		n := part.start
		err := d.chain.forEachEntry(part.Entries, func(mh multihash.Multihash) error {
			dropped := d.differs[n]
			n++
			if dropped {
				return nil
			}
			return fn(mh)
		})
		if err != nil {
			return err
		}
	}
	r := multihash.NewReader(bufio.NewReader(io.NewSectionReader(d.spool, 0, math.MaxInt64)))
	for _, isNew := range d.differs[:d.inputs] {
		mh, err := r.ReadMultihash()
		if err == nil && isNew {
			err = fn(mh)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
