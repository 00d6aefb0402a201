package importer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"hash/maphash"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/shirou/gopsutil/v4/disk"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex"
	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store"
)

const (
	importBatch        = 1 << 16 // records, or (multihash, record) pairs, per batch
	importSample       = 1000    // multihashes to look up in both indexes
	minShrinkRatio     = 3       // minimum ratio of the old index's size to the new one's
	checkpointKeyBytes = 21      // keys in a checkpoint are truncated to this; a resumed import rereads a few keys
	maxRecordsFound    = 16_384  // maximum records that the store returns for a multihash
)

// Part is the value of --part, such as 2/3 for the second of three shards. The publishers are divided into shards
// by a hash of their ID, and only the selected shard is imported.
type Part struct{ N, Total int }

func (p Part) String() string { return fmt.Sprintf("%d/%d", p.N, p.Total) }

// has reports whether a publisher belongs to the shard that --part selects.
func (p Part) has(publisher peer.ID) bool {
	h := fnv.New64a()
	h.Write([]byte(publisher))
	return h.Sum64()%uint64(p.Total) == uint64(p.N-1)
}

// Import loads the data of a storetheindex into a new store. Every step is idempotent, so the import can resume
// after a crash at any point.
type Import struct {
	begunImport
	from  *storetheindex.Dir
	part  Part
	data  string
	began time.Time

	to        *store.Import
	loader    *store.Loader
	publisher map[peer.ID]peer.ID // each provider's publisher; only for the providers that are imported
	// ids maps each old record ID to the record's ID in the new store. The old IDs are hashed to save memory, because
	// there can be hundreds of millions of records.
	ids  map[uint64]uint64
	seed maphash.Seed

	mu      sync.Mutex          // guards loader.Put and the fields below
	at      []storetheindex.Key // the next key to read in each key range
	put     int                 // (multihash, record) pairs loaded in this run
	reading time.Time           // when this run started to read multihashes
	before  uint64              // bytes that remained to be read when this run started reading
}

// run creates the new store or resumes filling it, and then renames it to its final path.
func (im *Import) run(cfg store.Config) (err error) {
	cfg.Dir = im.work()
	if im.to, err = store.OpenImport(cfg); errors.Is(err, store.ErrInUse) {
		return fmt.Errorf("another import into %s is running", im.data)
	} else if err == nil {
		err = errors.Join(im.fill(), im.to.Close())
	}
	if errors.Is(err, store.ErrNoSpace) || errors.Is(err, store.ErrFailed) {
		return fmt.Errorf(
			"%w; when the disk of %s works and has free space, run the same command again to resume the import", err, im.data)
	}
	if err == nil && exists(im.place()) {
		err = im.startedEarly()
	}
	if err == nil {
		err = os.Rename(im.work(), im.place())
	}
	return cmp.Or(err, durable.SyncDir(im.data))
}

func (im *Import) fill() (err error) {
	if im.loader, err = im.to.Loader(); err != nil {
		return err
	}
	if im.Done == nil {
		r := &Result{}
		steps := []func(*Result) error{im.checkSpace, im.register, im.advertisements, im.records, im.multihashes, im.compare}
		for _, step := range steps {
			if err := step(r); err != nil {
				return err
			}
		}
		im.Done = r
		if err := durable.ReplaceJSON(im.file(), im.begunImport); err != nil {
			return err
		}
	}
	im.ids = nil // let the map be garbage collected, to leave more memory for loader.End
	if err := im.loader.End(); err != nil {
		return err
	}
	counts, err := im.to.Counts()
	im.Done.Records, im.Done.Multihashes, im.Done.Seconds = counts.Records, counts.Postings, time.Since(im.began).Seconds()
	return errors.Join(err, durable.ReplaceJSON(im.file(), im.begunImport))
}

// checkSpace returns an error if the disk is too small for the import.
func (im *Import) checkSpace(*Result) error {
	usage, err := disk.Usage(im.data)
	if err != nil {
		return err
	}
	need := int64(im.from.Left(storetheindex.Places()))/minShrinkRatio/int64(im.part.Total) - im.to.DiskUsage() + im.to.MinFree()
	if int64(usage.Free) < need {
		return fmt.Errorf("the disk of %s has %s free, and the import needs about %s: use a larger disk, or import a part with --%s",
			im.data, screen.Bytes(int64(usage.Free)), screen.Bytes(need), cliflag.Part)
	}
	return nil
}

// register imports the providers, the last processed advertisement of each publisher, and the settings that are kept in
// the store.
func (im *Import) register(r *Result) error {
	known, err := im.from.Registry()
	if err != nil {
		return err
	}
	im.publisher = make(map[peer.ID]peer.ID)
	invalid := known.InvalidIDs
	var incomplete []string
	for _, p := range known.Providers {
		r.AnyPublisher = r.AnyPublisher || p.Publisher != p.ID
		if !im.part.has(p.Publisher) {
			continue
		}
		err := im.to.RegisterProvider(p)
		complete := err == nil && !slices.Contains(known.Damaged, p.ID)
		if errors.Is(err, store.ErrInvalid) { // retry with only the essential fields; the next ad sets the others
			err = im.to.RegisterProvider(store.Provider{ID: p.ID, Publisher: p.Publisher, PublisherAddrs: p.PublisherAddrs})
		}
		if errors.Is(err, store.ErrInvalid) {
			invalid = append(invalid, p.ID.String())
			continue
		}
		if err != nil {
			return err
		}
		im.publisher[p.ID] = p.Publisher
		if !complete {
			incomplete = append(incomplete, p.ID.String())
		}
	}
	r.noteProviders(invalid, "skipped %s with an invalid record, including all content: %s")
	r.noteProviders(incomplete, "%s with a damaged or oversized record may lack addresses until the next advertisement: %s")
	whole, silent := 0, 0
	for id, p := range known.Publishers {
		r.AnyPublisher = r.AnyPublisher || !p.Last
		// Skip a publisher that belongs to another shard (--part), but only if some provider currently uses it. The
		// other publishers are imported into every shard, because they may remove the content of any provider.
		if p.Last && !im.part.has(id) {
			continue
		}
		r.Publishers++
		if p.At.Defined() {
			if err := im.to.SetMark(id, p.At); err != nil && !errors.Is(err, store.ErrInvalid) {
				return err
			}
		}
		if !p.Reached {
			silent++
			continue
		}
		if !p.At.Defined() {
			whole++
		}
		// Create an empty state for the publisher. The state has no time of last contact, so the indexer polls the
		// publisher at startup.
		if _, err := im.to.UpdatePublisherState(id, func(*store.PublisherState) {}); err != nil && !errors.Is(err, store.ErrInvalid) {
			return err
		}
	}
	r.Providers = len(im.publisher)
	r.Notes = append(r.Notes, im.from.Notes...)
	r.note(whole > 0, text.Count(whole, "publisher")+" without a sync position: the indexer will ingest their complete chains")
	r.note(silent > 0, text.Count(silent, "publisher")+" without an address: the indexer syncs them once they announce")
	r.note(known.Frozen, "storetheindex was frozen: the indexer will fetch the content that it skipped")
	r.note(len(known.Continued) > 0,
		"frozen indexers have the older content of some publishers; "+
			"import these indexers too: "+strings.Join(text.All(known.Continued), ", "))
	return im.carrySettings(r, known)
}

func (r *Result) note(holds bool, text string) {
	if holds {
		r.Notes = append(r.Notes, text)
	}
}

// records creates the records in the new store, and fills im.ids. It notes how many records it had to skip.
func (im *Import) records(result *Result) error {
	im.ids, im.seed = make(map[uint64]uint64), maphash.MakeSeed()
	var batch []store.LoadRecord
	var keys []uint64
	add := func() error {
		ids, err := im.loader.Add(batch)
		for i, id := range ids {
			if im.ids[keys[i]] != 0 {
				return errors.New("two contexts have colliding hashes: run the same command again to resume the import")
			}
			im.ids[keys[i]] = id
		}
		batch, keys = batch[:0], keys[:0]
		return err
	}
	oversized := 0
	err := im.from.Records(func(r storetheindex.Record) error {
		publisher := im.publisher[r.Provider]
		if publisher == "" {
			return nil // skip the record; storetheindex does not return unregistered providers either
		}
		if len(r.ContextID) > store.MaxContextIDBytes || len(r.Metadata) > store.MaxMetadataBytes {
			oversized++
			return nil
		}
		body := facts.Body{Provider: r.Provider, ContextID: bytes.Clone(r.ContextID), Metadata: bytes.Clone(r.Metadata)}
		batch = append(batch, store.LoadRecord{Publisher: publisher, Body: body})
		keys = append(keys, maphash.Bytes(im.seed, r.ID[:]))
		if len(keys) < importBatch {
			return nil
		}
		return add()
	})
	if err != nil {
		return err
	}
	undecoded := int(im.from.UndecodedRecords.Load())
	result.note(undecoded > 0, "skipped "+text.Count(undecoded, "context")+" that could not be decoded")
	result.note(oversized > 0, "skipped "+text.Count(oversized, "context")+" with an oversized ID or oversized metadata")
	return add()
}

// multihashes loads the old index, reading several key ranges concurrently.
func (im *Import) multihashes(r *Result) error {
	places := storetheindex.Places()
	at := slices.Clone(places[:len(places)-1])
	if cursor := im.loader.Cursor(); cursor != nil {
		if err := json.Unmarshal(cursor, &at); err != nil || len(at) != len(places)-1 {
			return fmt.Errorf("read the import's checkpoint: %w", store.ErrCorrupt)
		}
	}
	im.mu.Lock()
	if len(im.Skipped) != len(at) {
		im.Skipped = make([]skippedMultihashes, len(at))
	}
	im.at, im.reading, im.before = at, time.Now(), im.from.Left(at)
	im.mu.Unlock()
	readers, ctx := errgroup.WithContext(context.Background())
	readers.SetLimit(runtime.GOMAXPROCS(0))
	for n, from := range slices.Clone(at) {
		readers.Go(func() error { return im.read(ctx, n, from, places[n+1]) })
	}
	err := readers.Wait()
	r.noteMultihashes(im.Skipped)
	return cmp.Or(err, im.loader.Flush())
}

// read loads one key range of the old index.
func (im *Import) read(ctx context.Context, part int, from, end storetheindex.Key) error {
	batch := make([]store.Posting, 0, importBatch)
	skipped := im.Skipped[part]
	put := func(next storetheindex.Key) error {
		im.mu.Lock()
		defer im.mu.Unlock()
		if !bytes.Equal(skipped.Last, im.Skipped[part].Last) { // save the counts before the checkpoint passes their keys
			im.Skipped[part] = skipped
			if err := durable.ReplaceJSON(im.file(), im.begunImport); err != nil {
				return err
			}
		}
		im.at[part] = bytes.Clone(next[:min(len(next), checkpointKeyBytes)])
		cursor, err := json.Marshal(im.at)
		err = cmp.Or(err, ctx.Err())
		if err == nil {
			err = im.loader.Put(batch, cursor)
		}
		im.put += len(batch)
		batch = batch[:0]
		return err
	}
	undecoded := func(key storetheindex.Key) { skipped.count(&skipped.Undecoded, key) }
	isImported := func(id storetheindex.ID) bool { return im.ids[maphash.Bytes(im.seed, id[:])] != 0 }
	err := im.from.Multihashes(from, end, undecoded, func(key storetheindex.Key, ids []storetheindex.ID) error {
		mh := key.Multihash()
		if len(mh) > store.MaxMultihashBytes {
			if slices.ContainsFunc(ids, isImported) {
				skipped.count(&skipped.Oversized, key)
			}
			return nil
		}
		if len(batch) > 0 && len(batch)+len(ids) > importBatch {
			if err := put(key); err != nil {
				return err
			}
		}
		hash := im.loader.Hash(mh)
		for _, id := range ids {
			if to := im.ids[maphash.Bytes(im.seed, id[:])]; to != 0 {
				batch = append(batch, store.Posting{Hash: hash, ID: to})
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return put(end)
}

// compare looks up a sample in both indexes. It ignores multihashes that neither index finds.
func (im *Import) compare(r *Result) error {
	sample, err := im.from.Sample(importSample)
	if err != nil {
		return err
	}
	for _, mh := range sample {
		theirs, err := im.from.RecordsOf(mh)
		if err != nil {
			return err
		}
		ours, err := im.to.Find(mh)
		if err != nil {
			return err
		}
		var want, got []string
		for _, v := range theirs {
			if im.publisher[v.Provider] != "" {
				want = append(want, fmt.Sprintf("%s %x %x", v.Provider, v.ContextID, v.Metadata))
			}
		}
		for _, v := range ours {
			got = append(got, fmt.Sprintf("%s %x %x", v.Provider, v.ContextID, v.Metadata))
		}
		if len(want)+len(got) == 0 || len(want) > maxRecordsFound {
			continue
		}
		slices.Sort(want)
		slices.Sort(got)
		r.Sampled++
		if slices.Equal(want, got) {
			r.Equal++
		}
	}
	return nil
}

// progress returns a progress message. Its percentage is the share of the old index's bytes that have been read.
func (im *Import) progress() string {
	im.mu.Lock()
	at, put, elapsed, before := slices.Clone(im.at), im.put, time.Since(im.reading), im.before
	im.mu.Unlock()
	if at == nil {
		return "reading providers and contexts"
	}
	all := im.from.Left(storetheindex.Places())
	left := min(im.from.Left(at), all)
	if left == 0 {
		return "counting the multihashes of each context"
	}
	rest := time.Duration(float64(elapsed) / float64(max(before, left+1)-left) * float64(left))
	return fmt.Sprintf("%d %%, %s multihashes, %s per second, %s left", 100*(all-left)/all, humanize.Comma(int64(put)),
		humanize.SIWithDigits(float64(put)/elapsed.Seconds(), 1, ""),
		rest.Round(cmp.Or(min(time.Minute, rest/100).Truncate(time.Second), time.Second)))
}
