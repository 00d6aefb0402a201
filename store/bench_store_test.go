package store

import (
	"context"
	"encoding/binary"
	"path/filepath"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/facts"
)

// benchDB is the database under test: the store or the baseline.
type benchDB interface {
	// writer returns the writer of the i-th publisher.
	writer(i int) benchWriter
	// flush writes everything that is in memory into tables.
	flush(context.Context) error
	// busy reports whether background work remains.
	busy() (bool, error)
	// compact merges all tables into one level.
	compact(context.Context) error
	// find reports whether mh is stored. It reads all the data that a response needs.
	find(mh multihash.Multihash) (bool, error)
	close() error
}

// benchWriter writes one ad at a time: a call to begin, any number of calls to put, and a call to commit.
type benchWriter interface {
	begin(ad uint64) error
	put([]multihash.Multihash) error
	commit() error
}

// benchStore adapts a Store to benchDB.
type benchStore struct{ *Store }

func openBenchStore(dir string, fs *countingFS, memoryBytes int64) (benchStore, error) {
	s, err := Open(Config{Dir: filepath.Join(dir, "store"), FS: fs, MemoryBytes: memoryBytes})
	return benchStore{s}, err
}

func (b benchStore) writer(i int) benchWriter {
	return &storeWriter{s: b.Store, publisher: peer.ID([]byte{'p', byte(i)})}
}

func (b benchStore) flush(ctx context.Context) error   { return flushStore(ctx, b.Store) }
func (b benchStore) busy() (bool, error)               { return storeIsBusy(b.Store) }
func (b benchStore) compact(ctx context.Context) error { return compactPostings(ctx, b.Store) }
func (b benchStore) close() error                      { return b.Close() }

func (b benchStore) find(mh multihash.Multihash) (bool, error) {
	values, err := b.Find(mh)
	return len(values) > 0, err
}

// benchContextBytes is the length of a context ID, which is typically a digest.
const benchContextBytes = 32

// benchMetadata is the metadata for Bitswap, which most ads use.
var benchMetadata = []byte{0x80, 0x12}

// storeWriter writes the chain of one publisher.
type storeWriter struct {
	s         *Store
	publisher peer.ID
	head      cid.Cid
	upload    *Upload
}

// advertisement returns the addition with a number, as the successor of the preceding result.
func (w *storeWriter) advertisement(n uint64) Advertisement {
	ad := Advertisement{CID: benchCID(n), Previous: w.head, Kind: facts.Addition}
	ad.Body = facts.Body{Provider: w.publisher, Metadata: benchMetadata, Entries: benchCID(1<<40 + n)}
	for i := range uint64(benchContextBytes / 8) {
		ad.ContextID = binary.LittleEndian.AppendUint64(ad.ContextID, mix(1<<60+4*n+i))
	}
	w.head = ad.CID
	return ad
}

// record records advertisements, which must be ordered newest first.
func (w *storeWriter) record(ads ...Advertisement) error {
	_, err := w.s.Reader.Record(Walk{Publisher: w.publisher, Ads: ads, FromHead: true})
	return err
}

func (w *storeWriter) begin(ad uint64) error {
	if err := w.record(w.advertisement(ad)); err != nil {
		return err
	}
	return w.beginRecorded(ad)
}

func (w *storeWriter) beginRecorded(ad uint64) (err error) {
	w.upload, err = w.s.Reader.Begin(w.publisher, benchCID(ad))
	return err
}

func (w *storeWriter) put(mhs []multihash.Multihash) error { return w.upload.Put(mhs) }

func (w *storeWriter) commit() error {
	defer w.upload.Close()
	return w.upload.Commit()
}

// benchCID returns the CID of the n-th ad.
func benchCID(n uint64) cid.Cid {
	var m benchMHs
	return cid.NewCidV1(cid.DagJSON, m.of(1<<50 + n)[0])
}
