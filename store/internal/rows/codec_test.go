package rows

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
)

// rowKind names a kind of row. Its recode function decodes a row and encodes it again.
type rowKind struct {
	name   string
	recode func([]byte) ([]byte, error)
}

func kind[T any, P interface {
	*T
	Row
}](name string) rowKind {
	return rowKind{name, func(b []byte) ([]byte, error) { w, err := Decode[T, P](b); return Encode(P(&w)), err }}
}

func recodeRecord(b []byte) ([]byte, error) { w, err := DecodeRecord(77, b); return Encode(&w), err }

var rowKinds = []rowKind{
	kind[ListedAd]("ref"), kind[Progress]("progress"), kind[ListedAd]("waiting"), kind[Progress]("again"),
	kind[Requests]("revisit"), kind[Announced]("announced"), kind[Publisher]("publisher"), kind[Ledger]("ledger"),
	{"record", recodeRecord}, {"removed record", recodeRecord}, {"small record", recodeRecord}, kind[Generation]("generation"),
	{"forward", func(b []byte) ([]byte, error) { id, err := DecodeForward(b); return EncodeForward(id), err }},
	kind[Cursor]("cursor"), kind[Number]("number"), kind[Extended]("extended"), kind[Provider]("provider"), kind[Assignment]("assignment"),
	kind[Totals]("totals"), kind[PublisherState]("state"), kind[Registered]("registered"), kind[Why]("why"), kind[Latch]("latch"),
	kind[Progress]("height"), kind[Publisher]("frozen publisher"), kind[Runs]("places"),
	kind[Requests]("own request"), kind[Requests]("request to follow"),
}

// cidOf returns the n-th CID of a deterministic sequence.
func cidOf(n uint64) cid.Cid {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(nil, n))
	return cid.NewCidV1(cid.DagJSON, append([]byte{multihash.SHA2_256, 32}, sum[:]...))
}

// sampleRows returns a fully populated row of each kind, in the order of rowKinds.
func sampleRows() [][]byte {
	at := time.Unix(1_700_000_000, 123)
	trouble := Trouble{Attempts: 300, Since: at, Next: at.Add(time.Minute), Reason: "why"}
	reg := Register{Publisher: "pub", Pos: 7, SeenList: SeenList{{"pub", 7, 3}, {"other", 1 << 40, 0}}}
	number := Number(70000)
	return [][]byte{
		Encode(&ListedAd{AdRef: AdRef{Ad: cidOf(1), Prev: cidOf(2)}}),
		Encode(&Progress{Mark: AdRef{Ad: cidOf(9), Prev: cidOf(8), Pos: 9}, MarkTime: at, Above: 1, Pending: 300}),
		Encode(&ListedAd{AdRef: AdRef{Ad: cidOf(1), Prev: cidOf(2)}, Trouble: trouble}),
		Encode(&Progress{Mark: AdRef{Ad: cidOf(9), Prev: cidOf(8), Pos: 9}, MarkTime: at, Above: 1, Again: 300, Scans: 2}),
		Encode(&Requests{All: true, depth: 300, Ads: []cid.Cid{cidOf(1), cidOf(2)}, number: 70000}),
		Encode(&Announced{Head: cidOf(1), Time: at, Addrs: []string{"/a", "/b"}}),
		Encode(&Publisher{Addrs: []string{"/a", ""}, LastError: "e", LastErrorTime: at}),
		Encode(&Ledger{Publisher: 3, Pos: 5 << 32, Verdict: Rejected, Reason: "why", Time: at}),
		Encode(&Record{Provider: 1, ContextID: []byte("ctx"), Register: reg, Writer: 2, Metadata: []byte("md"),
			Own: Generation{ID: 77, Publisher: 3, First: 1, Last: 9, Postings: 1 << 30}, Others: 300}),
		Encode(&Record{Provider: 1, Register: Register{SeenList: reg.SeenList}}),
		Encode(&Record{Provider: 1, ContextID: []byte("ctx"), Register: Register{Publisher: "pub", Pos: 9 << 32}, Writer: 2,
			Own: Generation{ID: 77, Publisher: 2, First: 9 << 32, Last: 9 << 32, Postings: 10}}),
		Encode(&Generation{ID: 77, Last: 9, Postings: 1 << 30}),
		EncodeForward(300),
		Encode(&Cursor{Ad: cidOf(5), ID: 7, First: 1 << 32, Puts: 8, Cursor: []byte("cursor")}),
		Encode(&number),
		Encode(&Extended{Register: reg, Set: ExtendedSet{Override: true, Providers: []ExtendedProvider{{ID: "x", Addrs: []string{"/dns/x"}, Metadata: []byte("x")}, {ID: "y"}}}}),
		Encode(&Provider{Last: reg, LastAd: cidOf(4), LastAdTime: at, AddrsFrom: reg, Addrs: []string{"/b"}}),
		Encode(&Assignment{Continued: "frozen", Time: at, Role: RoleHolder, Stop: Stand{cidOf(3), 1 << 32, 7}}),
		Encode(&Totals{1, 2, 3, 4}),
		Encode(&PublisherState{Phase: PhaseRemoved, Contact: at, Tried: at, Silent: time.Hour, PollInterval: -1, PollRetry: time.Minute,
			Removed: at, Removals: 300, Addrs: []string{"/a"}, LastAd: cidOf(6)}),
		Encode(&Registered{Seq: 1 << 60, Bare: true}),
		Encode(&Why{"request: why"}),
		Encode(&Latch{at}),
		Encode(&Progress{Mark: AdRef{Ad: cidOf(9), Prev: cidOf(8), Pos: 9}, MarkTime: at, Above: 1, Height: 300, Multihashes: 1 << 40, Epoch: 1 << 33}),
		Encode(&Publisher{Addrs: []string{"/a"}, Frozen: Stand{cidOf(3), 7 << 32, 300}}),
		Encode(&Runs{{Pos: 5, Last: 7}, {Pos: 1 << 32, Step: 1 << 32, Last: 3 << 32, Height: 300, chain: "0123456789abcdef"}}),
		Encode(&Requests{Skipped: true, Floor: Stand{cidOf(1), 1 << 32, 7}, Fill: true,
			Top: AdRef{Ad: cidOf(9), Pos: 9}, walked: true, number: 3}),
		Encode(&Requests{Follow: true, Since: AdRef{Ad: cidOf(9), Pos: 9}, Until: AdRef{Ad: cidOf(5), Pos: 5}, number: 4}),
	}
}

func TestRowsRoundTrip(t *testing.T) {
	// The map bare holds the encoded length of each kind of row without its optional trailing fields.
	at := time.Unix(1_700_000_000, 123)
	bare := map[string]int{
		"waiting": len(Encode(&ListedAd{AdRef: AdRef{Ad: cidOf(1), Prev: cidOf(2)}})),
		"again":   len(Encode(&Progress{Mark: AdRef{Ad: cidOf(9), Prev: cidOf(8), Pos: 9}, MarkTime: at, Above: 1})),
	}
	bare["height"] = bare["again"]
	for i, row := range sampleRows() {
		kind := rowKinds[i]
		again, err := kind.recode(row)
		if err != nil || !bytes.Equal(again, row) {
			t.Errorf("%s: %x came back as %x, %v", kind.name, row, again, err)
		}
		for n := range row {
			if kind.name == "ledger" && n >= len(row)-len("why") {
				break // a ledger row ends with a reason that has no length prefix, so truncating the reason leaves a valid row
			}
			if n > 0 && n == bare[kind.name] {
				continue // only the optional fields are missing
			}
			if _, err := kind.recode(row[:n]); err == nil {
				t.Errorf("%s: %d of %d bytes were accepted", kind.name, n, len(row))
			}
		}
		// An assignment ends with its old ranges, which only OldRanges.Summary decodes.
		if _, err := kind.recode(append(row[:len(row):len(row)], 0)); err == nil && kind.name != "ledger" && kind.name != "assignment" {
			t.Errorf("%s: a trailing byte was accepted", kind.name)
		}
	}
	if got, err := Decode[Progress](Encode(&Progress{})); err != nil || got != (Progress{}) {
		t.Errorf("empty progress: %+v %v", got, err)
	}
}

// FuzzRows checks that no decoder panics, and that every accepted row is encoded to the same bytes again.
func FuzzRows(f *testing.F) {
	for i, row := range sampleRows() {
		f.Add(byte(i), row)
		f.Add(byte(i), row[:len(row)/2])
	}
	f.Fuzz(func(t *testing.T, kind byte, row []byte) {
		k := rowKinds[int(kind)%len(rowKinds)]
		again, err := k.recode(row)
		if err == nil && !bytes.Equal(again, row) {
			t.Errorf("%s: accepted %x, writes %x", k.name, row, again)
		}
	})
}

func TestKeysSortByTheirParts(t *testing.T) {
	keys := [][]byte{
		PeerPosKey(PrefixPending, "p", 0),
		PeerPosKey(PrefixPending, "p", 1),
		PeerPosKey(PrefixPending, "p", 256),
		PeerPosKey(PrefixPending, "p", MaxPosition),
		KeyEnd(PeerKey(PrefixPending, "p")),
		PeerPosKey(PrefixPending, "q", 0),
		PeerPosKey(PrefixPending, "pp", 0),
	}
	for i := 1; i < len(keys); i++ {
		if bytes.Compare(keys[i-1], keys[i]) > 0 {
			t.Errorf("%x sorts after %x", keys[i-1], keys[i])
		}
	}
	// The keys of two peers must not interleave, even if one ID is a prefix of the other.
	long := ContextKey(PrefixExtended, "pq", nil)
	if prefix := PeerKey(PrefixExtended, "p"); bytes.HasPrefix(long, prefix) {
		t.Errorf("%x begins with %x", long, prefix)
	}
	if got := KeyEnd([]byte{1, 0xff, 0xff}); !bytes.Equal(got, []byte{2}) {
		t.Errorf("end of keys with 01ffff is %x", got)
	}
	if got := KeyEnd([]byte{0xff}); got != nil {
		t.Errorf("end of keys with ff is %x", got)
	}
}

func FuzzKeys(f *testing.F) {
	f.Add([]byte("publisher"), uint64(7), []byte("provider"), []byte("ctx"))
	f.Add([]byte{}, uint64(1<<63), []byte{0xff}, []byte{})
	f.Fuzz(func(t *testing.T, pub []byte, pos uint64, prov, ctx []byte) {
		pub, prov, ctx = pub[:min(len(pub), MaxPeerBytes)], prov[:min(len(prov), MaxPeerBytes)], ctx[:min(len(ctx), MaxContextIDBytes)]
		type parts struct {
			Pub, Prov peer.ID
			Pos       Position
			Ctx       string
		}
		want := parts{peer.ID(pub), peer.ID(prov), Position(pos), string(ctx)}
		var got parts
		check := func(k []byte, c []byte, err error) {
			t.Helper()
			got.Ctx = string(c)
			if diff := cmp.Diff(want, got); diff != "" || err != nil {
				t.Errorf("key %x: %v (-want +got):\n%s", k, err, diff)
			}
		}
		var c []byte
		var err error
		got.Pub, got.Pos = want.Pub, want.Pos
		k := ContextKey(PrefixExtended, want.Prov, ctx)
		got.Prov, c, err = ParseContextKey(PrefixExtended, k)
		check(k, c, err)
		k = GenerationKey(uint64(pos), uint32(pos), want.Pos)
		if id, pub, first, err := parseGenerationKey(k); err != nil || id != pos || pub != uint32(pos) || first != want.Pos {
			t.Errorf("key %x: %d %d %d %v", k, id, pub, first, err)
		}
		k = PeerKey(PrefixProgress, want.Pub)
		got.Pub, err = ParsePeerKey(PrefixProgress, k)
		check(k, ctx, err)
	})
}

// FuzzParseKeys checks that no parser panics, and that every accepted key is encoded to the same bytes again.
func FuzzParseKeys(f *testing.F) {
	f.Add(GenerationKey(300, 2, 7))
	f.Add(IDKey(PrefixDead, 9))
	f.Add(NumberKey(PrefixPeer, 9))
	f.Add(PeerKey(PrefixProvider, "pub"))
	f.Add(ContextKey(PrefixExtended, "prov", nil))
	f.Fuzz(func(t *testing.T, k []byte) {
		check := func(again []byte, err error) {
			t.Helper()
			if err == nil && !bytes.Equal(again, k) {
				t.Errorf("accepted %x, which would be written %x", k, again)
			}
		}
		id, n, first, err := parseGenerationKey(k)
		check(GenerationKey(id, n, first), err)
		id, err = ParseIDKey(PrefixDead, k)
		check(IDKey(PrefixDead, id), err)
		n, err = ParseNumberKey(PrefixPeer, k)
		check(NumberKey(PrefixPeer, n), err)
		prov, ctx, err := ParseContextKey(PrefixExtended, k)
		check(ContextKey(PrefixExtended, prov, ctx), err)
		pub, err := ParsePeerKey(PrefixProvider, k)
		check(PeerKey(PrefixProvider, pub), err)
	})
}
