package storetheindex

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	old "github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/v2"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/syndtr/goleveldb/leveldb"
)

const (
	p1 = "12D3KooWF2uBBKjGJA7LqUWjAcXcnwkAjXjBQDKFTafDkfgCUJDw"
	p2 = "12D3KooWKEvyT7M7RiFGbjAedrZFHQsxzss2aJ3XGTxib8MW2AXP"
	p3 = "12D3KooWGQJYqGWmkLdiGiBn7Dp532suKT2pgRLaNTCSv2EmHwsj"
)

// TestIDsMatchLibrary compares idOf with two record IDs that were taken from indexes written by go-indexer-core.
func TestIDsMatchLibrary(t *testing.T) {
	for _, c := range []struct{ provider, context, want string }{
		{p1, "ctx-1", "d809c969dd8d8e73653fa144655411367f20c5d2"},
		{p2, "ctx-2", "0187e65b170b7b5478bdbc62f59625dee19aee0c"},
	} {
		if id := idOf(decode(t, c.provider), []byte(c.context)); hex.EncodeToString(id[:]) != c.want {
			t.Errorf("%s of %s: %x, want %s", c.context, c.provider, id, c.want)
		}
	}
}

// TestRecordUsesLastOperation checks that the last operation on a record wins, in every value encoding that go-indexer-core has
// used.
func TestRecordUsesLastOperation(t *testing.T) {
	a, b := strings.Repeat("a1", 20), strings.Repeat("b2", 20)
	for _, c := range []struct{ pieces, want string }{
		{"", ""},
		{"02 A", "A"},
		{"15 02 A 15 02 B 02 A", "A B"},
		{"02 A 05 A", ""},
		{"02 A 03 02 A 02 B", "B"},
		{"05 A 02 A", "A"},
		{"15 02 A 15 05 A", ""},
		{"2a 02 A 02 B 05 B", "A"},
		{"02 A 02", "damaged"},
		{"07 A", "damaged"},
		{"80", "damaged"},
	} {
		value, err := hex.DecodeString(strings.NewReplacer(" ", "", "A", a, "B", b).Replace(c.pieces))
		if err != nil {
			t.Fatal(err)
		}
		ids, ok := idsOf(value, nil)
		got := make([]string, len(ids))
		for i, id := range ids {
			got[i] = map[byte]string{0xa1: "A", 0xb2: "B"}[id[0]]
		}
		if text := strings.Join(got, " "); !ok && c.want != "damaged" || ok && text != c.want {
			t.Errorf("%s: %q %v, want %q", c.pieces, text, ok, c.want)
		}
	}
}

// writer is a database of Pebble v1 or Pebble v2, to which a test writes an index.
type writer interface {
	put(merge bool, key, value []byte) error
	Flush() error
	Close() error
}

type newWriter struct{ *pebble.DB }
type oldWriter struct{ *old.DB }

func (w newWriter) put(merge bool, key, value []byte) error {
	if merge {
		return w.Merge(key, value, pebble.NoSync)
	}
	return w.Set(key, value, pebble.NoSync)
}

func (w oldWriter) put(merge bool, key, value []byte) error {
	if merge {
		return w.Merge(key, value, old.NoSync)
	}
	return w.Set(key, value, old.NoSync)
}

func openWriter(t *testing.T, dir string, format uint64) (w writer) {
	t.Helper()
	if format < 13 {
		merger := *old.DefaultMerger
		merger.Name = mergerName
		db, err := old.Open(dir, &old.Options{FormatMajorVersion: old.FormatMajorVersion(format), Merger: &merger, Logger: quiet{}})
		if err != nil {
			t.Fatal(err)
		}
		return oldWriter{db}
	}
	merger := *pebble.DefaultMerger
	merger.Name = mergerName
	db, err := pebble.Open(dir, &pebble.Options{FormatMajorVersion: pebble.FormatMajorVersion(format), Merger: &merger, Logger: quiet{}})
	if err != nil {
		t.Fatal(err)
	}
	return newWriter{db}
}

// writeIndex creates an index for the provider p1, and returns three multihashes. The first is in both of p1's contexts, the second has
// been removed from one of them, and the third belongs to a removed context. The index also has the entry that storetheindex's health
// check leaves behind.
func writeIndex(t *testing.T, dir string, format uint64) (mhs []multihash.Multihash) {
	t.Helper()
	w := openWriter(t, dir, format)
	id := decode(t, p1)
	first, second, removed := idOf(id, []byte("1")), idOf(id, []byte("2")), idOf(id, []byte("3"))
	put := func(merge bool, kind byte, key, value []byte) {
		if err := w.put(merge, append([]byte{kind}, key...), value); err != nil {
			t.Fatal(err)
		}
	}
	for i, record := range []ID{first, second} {
		value := []byte{}
		for _, field := range []string{string(id), fmt.Sprint(i + 1), "metadata"} {
			value = append(binary.AppendUvarint(value, uint64(len(field))), field...)
		}
		put(false, keyRecord, record[:], value)
	}
	for n := range 3 {
		mh, err := multihash.Sum([]byte{byte(n)}, multihash.SHA2_256, -1)
		if err != nil {
			t.Fatal(err)
		}
		mhs = append(mhs, mh)
	}
	join, leave := func(id ID) []byte { return append([]byte{2}, id[:]...) }, func(id ID) []byte { return append([]byte{5}, id[:]...) }
	put(true, keyMultihash, mhs[0], join(first))
	put(true, keyMultihash, mhs[1], join(second))
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	put(true, keyMultihash, mhs[0], join(second))
	put(true, keyMultihash, mhs[1], join(first))
	put(true, keyMultihash, mhs[1], leave(second))
	put(true, keyMultihash, mhs[2], join(removed))
	put(true, keyMultihash, []byte("2Drjgb and more"), join(first))
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return mhs
}

// TestOpenReadsEachPebbleFormat checks that each Pebble format can be read from a read-only directory, without modifying it.
func TestOpenReadsEachPebbleFormat(t *testing.T) {
	for _, format := range []uint64{1, 12, 13, uint64(pebble.FormatNewest)} {
		t.Run(fmt.Sprint(format), func(t *testing.T) {
			dir := writeDir(t, nil)
			mhs := writeIndex(t, filepath.Join(dir, "valuestore"), format)
			before := contentOf(t, dir)
			var open [2]*Dir // two readers can be open concurrently
			for i := range open {
				d, err := Open(dir+"/", "")
				if err != nil {
					t.Fatal(err)
				}
				defer d.Close()
				open[i] = d
			}
			names := make(map[ID]string)
			for _, d := range open {
				err := d.Records(func(r Record) error {
					names[r.ID] = string(r.ContextID)
					if r.Provider.String() != p1 || string(r.Metadata) != "metadata" {
						t.Errorf("record %v", r)
					}
					return nil
				})
				if err != nil || len(names) != 2 {
					t.Fatalf("records: %v, %v", names, err)
				}
			}
			got := make(map[string]string)
			if err := open[0].Multihashes(Key{keyMultihash}, Key{keyMultihash + 1}, func(Key) {}, func(mh Key, ids []ID) error {
				var in []string
				for _, id := range ids {
					in = append(in, names[id])
				}
				slices.Sort(in)
				got[string(mh.Multihash())] = strings.Join(in, ",")
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			if want := map[string]string{string(mhs[0]): "1,2", string(mhs[1]): "1", string(mhs[2]): ""}; !reflect.DeepEqual(got, want) {
				t.Errorf("multihashes are in %v, want %v", got, want)
			}
			if all, err := open[0].RecordsOf(mhs[0]); err != nil || len(all) != 2 {
				t.Errorf("records of a multihash: %v, %v", all, err)
			}
			if sample, err := open[0].Sample(100); err != nil || len(sample) != len(mhs) {
				t.Errorf("a sample has %d of %d multihashes, %v", len(sample), len(mhs), err)
			}
			if after := contentOf(t, dir); !reflect.DeepEqual(after, before) {
				t.Error("the directory has changed")
			}
		})
	}
}

// TestContextMapSelectsValidRecord covers a context that was removed and added again. The index then maps the context to a new token,
// which is part of the record's key. Only the record with the current token is valid.
func TestContextMapSelectsValidRecord(t *testing.T) {
	dir, id := writeDir(t, nil), decode(t, p1)
	writeIndex(t, filepath.Join(dir, "valuestore"), 13)
	w := openWriter(t, filepath.Join(dir, "valuestore"), 13)
	first, token := idOf(id, []byte("1")), []byte("0123456789")
	again := append(slices.Clone(first[:halfID]), token...)
	value := []byte{byte(len(id))}
	value = append(append(value, id...), "\x011\x03new"...)
	err := errors.Join(w.put(false, append([]byte{keyContext}, first[:]...), token), w.put(false, append([]byte{keyRecord}, again...), value), w.Close())
	if err != nil {
		t.Fatal(err)
	}
	d, err := Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	got := make(map[string]string)
	err = d.Records(func(r Record) error { got[string(r.ContextID)] += string(r.Metadata); return nil })
	if want := map[string]string{"1": "new", "2": "metadata"}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("contexts have %v, want %v; %v", got, want, err)
	}
}

// TestIncompleteCopyIsRejected checks that missing files cause an error, either in Open or when they are read.
func TestIncompleteCopyIsRejected(t *testing.T) {
	for _, missing := range []string{"valuestore/*.sst", "valuestore/MANIFEST-*", "datastore/MANIFEST-*"} {
		dir := writeDir(t, map[string]string{"/dsInfo/version": "002"})
		writeIndex(t, filepath.Join(dir, "valuestore"), 13)
		files, err := filepath.Glob(filepath.Join(dir, missing))
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %v, %v", missing, files, err)
		}
		for _, file := range files {
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
		}
		d, err := Open(dir, "")
		if err == nil {
			err = d.Multihashes(Key{keyMultihash}, Key{keyMultihash + 1}, func(Key) {}, func(Key, []ID) error { return nil })
			_ = d.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "make it again") {
			t.Errorf("without %s: %v", missing, err)
		}
	}
}

// contentOf returns the contents of all files below dir, by path.
func contentOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		all[path] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// writeDir makes a data directory with a configuration, rows in the datastore, and no index.
func writeDir(t *testing.T, rows map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "config"), []byte(`{"Identity":{"PrivKey":"secret"},"Indexer":{"ValueStoreType":"pebble"}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	db, err := leveldb.OpenFile(filepath.Join(dir, "datastore"), nil)
	if err != nil {
		t.Fatal(err)
	}
	for key, value := range rows {
		if err := db.Put([]byte(key), []byte(value), nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestPositionsAreUsedOnlyIfValid checks which sync positions are imported. The position of a publisher that needs a resync is
// ignored. If a frozen daemon has skipped content, the position is the publisher's last ad before the freeze.
func TestPositionsAreUsedOnlyIfValid(t *testing.T) {
	const passed, frozenAt = "baguqeeratsm35tbc7ggbqj3hgt4s2lcyzmncs2wzlxalu7gjc7t5kv3l4mbq", "baguqeera3x6jh3cuuwrsvfhnpoteru2lw2jt3o7hws7di472wdwbeuh2haea"
	ad, other := cid.MustParse(passed), cid.NewCidV1(cid.Raw, cid.MustParse(passed).Hash())
	dir := writeDir(t, map[string]string{
		"/sync/" + p1: ad.KeyString(), "/sync/" + p3: ad.KeyString(), "/sync/" + p2: other.KeyString(), "/sync/x": "x",
		"/adF/" + passed: "\x01", "/adProcessed/" + passed: "\x01", "/adProcessed/" + frozenAt: "\x01", "/freeze/frozen": "2026-12-24T00:50:28Z",
		"/assignments-v2/" + p2: "", "/assignments-v2/" + p3: `"` + p1 + `"`,
		"/registry/pinfo/" + p3: `{"PublisherAddr":"/ip4/127.0.0.1/tcp/4312/http","AddrInfo":{"ID":"` + p3 + `","Addrs":["/ip4/192.0.2.7/tcp/4001"]},
			"LastAdvertisement":{"/":"` + passed + `"},"LastAdvertisementTime":"2026-12-01T10:00:00Z","Publisher":"` + p3 + `","FrozenAt":{"/":"` + frozenAt + `"},
			"ExtendedProviders":{"Providers":[{"PeerID":"` + p2 + `","Metadata":"gBI=","Addrs":[]}],
				"ContextualProviders":{"�":{"Providers":[],"Override":true,"ContextID":"/w=="},"�":{"Override":true,"ContextID":"/g=="}}}}`,
		// Provider p2 was once its own publisher, and is now published by p3.
		"/registry/pinfo/" + p2: `{"FrozenAt":{"/":"` + other.String() + `"},"FrozenAtTime":"2026-12-02T10:00:00Z","Publisher":"` + p3 + `"}`,
		"/registry/pinfo/" + p1: `damaged`,
	})
	writeIndex(t, filepath.Join(dir, "valuestore"), 13)
	d, err := Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	r, err := d.Registry()
	if err != nil {
		t.Fatal(err)
	}
	want := map[peer.ID]Publisher{decode(t, p1): {Last: true}, decode(t, p2): {At: other}, decode(t, p3): {At: cid.MustParse(frozenAt), Last: true, Reached: true}}
	if !reflect.DeepEqual(r.Publishers, want) {
		t.Errorf("publishers are %v, want %v", r.Publishers, want)
	}
	if !r.Frozen || len(r.Continued) != 1 || r.Continued[0] != decode(t, p1) || len(r.Providers) != 3 {
		t.Errorf("registry is %+v", r)
	}
	p := r.Providers[2] // the newest provider is last
	if p.ID != decode(t, p3) || len(p.PublisherAddrs) != 1 || len(p.Addrs) != 1 || len(p.Extended.Providers) != 1 || !bytes.Equal(p.Extended.Providers[0].Metadata, []byte{0x80, 0x12}) ||
		len(p.Contextual) != 2 || p.Contextual[1].ContextID[0] != 0xfe {
		t.Errorf("provider is %+v", p)
	}
}

func TestProviderAddressIsFallbackForPublisher(t *testing.T) {
	dir := writeDir(t, map[string]string{
		"/registry/pinfo/" + p1: `{"Publisher":"` + p1 + `","AddrInfo":{"Addrs":["/ip4/192.0.2.7/tcp/4001"]}}`,
	})
	writeIndex(t, filepath.Join(dir, "valuestore"), 13)
	d, err := Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	r, err := d.Registry()
	if err != nil || !r.Publishers[decode(t, p1)].Reached || !slices.Equal(r.Providers[0].PublisherAddrs, r.Providers[0].Addrs) {
		t.Errorf("registry is %+v, %v; want the provider's address as that of its publisher", r, err)
	}
}

// TestRefusalsNameRemedy checks the error for each kind of directory that cannot be imported.
func TestRefusalsNameRemedy(t *testing.T) {
	good := writeDir(t, nil)
	writeIndex(t, filepath.Join(good, "valuestore"), 13)
	home := t.TempDir()
	t.Setenv("HOME", home)
	if err := os.Rename(good, filepath.Join(home, ".storetheindex")); err != nil {
		t.Fatal(err)
	}
	good = filepath.Join(home, ".storetheindex")
	with := func(indexer string) string {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "config"), []byte(`{"Indexer":{`+indexer+`}}`), 0o600); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	for _, c := range []struct{ dir, relayx, want string }{
		{filepath.Join(good, "valuestore"), "", "STORETHEINDEX_PATH"},
		{t.TempDir(), "", "STORETHEINDEX_PATH"},
		{filepath.Join(home, "missing"), "", "no such file"},
		{with(`"ValueStoreType":"dhstore"`), "", "fetch the chains"},
		{with(`"ValueStoreType":"none","DHStoreURL":"http://dhstore"`), "", "fetch the chains"},
		{with(`"DHStoreURL":"http://dhstore"`), "", "make it again"}, // without ValueStoreType, a Pebble index is expected
		{with(`"ValueStoreDir":"~other/valuestore"`), "", "other users"},
		{with(`"ValueStoreType":"memory"`), "", "memory"},
		{with(`"ValueStoreType":"sth"`), "", "fetch the chains"},
		{with(`"ValueStoreType":"relayx"`), "", "--relayx"},
		{with(`"ValueStoreType":"new"`), "", `"new"`},
		{with(``), "", "make it again"},
		{good, home, "omit --relayx"},
	} {
		d, err := Open(c.dir, c.relayx)
		if err == nil {
			err = errors.Join(errors.New("opened"), d.Close())
		}
		if !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.dir, err, c.want)
		}
	}
}

func decode(t *testing.T, text string) peer.ID {
	t.Helper()
	id, err := peer.Decode(text)
	if err != nil {
		t.Fatal(err)
	}
	return id
}
