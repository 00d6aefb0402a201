package schema

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// decodeBoth decodes a block with d and with the reference decoder, and fails the test if they disagree. It skips the comparison if d
// returns an error other than ErrMalformed.
func decodeBoth(t testing.TB, d *ChunkDecoder, c cid.Cid, block []byte) (e *EntryChunk, skipped int, err error) {
	t.Helper()
	chunk, err := d.Decode(c, block)
	if err != nil && !errors.Is(err, ErrMalformed) {
		return nil, 0, err
	}
	ref, refErr := referenceDecode[referenceChunk](Codec(c.Type()), "EntryChunk", block)
	if err != nil {
		if refErr == nil && !stricter(err) {
			t.Fatalf("refused: %v; the reference accepts", err)
		}
		return nil, 0, err
	}
	if refErr != nil {
		t.Fatalf("accepted; the reference refuses: %v", refErr)
	}
	e = &EntryChunk{Next: linkCID(ref.Next)}
	for _, b := range ref.Entries {
		if _, err := multihash.Cast(b); err != nil || !d.limits.accepts(b) {
			skipped++
			continue
		}
		e.Entries = append(e.Entries, b)
	}
	if chunk.Next != e.Next || chunk.Skipped != skipped || chunk.Len() != len(e.Entries) {
		t.Fatalf("%d, %d skipped, next %s; reference: %d, %d skipped, next %s",
			chunk.Len(), chunk.Skipped, chunk.Next, len(e.Entries), skipped, e.Next)
	}
	i := 0
	for mh := range chunk.All() {
		if !bytes.Equal(mh, e.Entries[i]) || !bytes.Equal(mh, chunk.Multihash(i)) {
			t.Fatalf("entry %d: %s; reference: %s", i, mh, e.Entries[i])
		}
		i++
	}
	return e, skipped, nil
}

func TestChunksOfTheReference(t *testing.T) {
	d := NewChunkDecoder(DefaultLimits)
	for _, v := range chunkVectors(t) {
		for i, chunk := range v.Chunks {
			c, block := chunk.Block.CID.Cid, []byte(chunk.Block.Block)
			if !c.Defined() {
				continue // the no-entries CID, which has no block
			}
			t.Run(fmt.Sprint(v.Name, "-", i), func(t *testing.T) {
				e, skipped, err := decodeBoth(t, d, c, block)
				if err != nil {
					t.Fatal(err)
				}
				want := parseB58(t, append(chunk.Multihashes, v.Indexed...))
				same(t, "multihashes", e.Entries, want)
				same(t, "skipped", skipped, len(v.Skipped))
				next := cid.Undef
				if i+1 < len(v.Chunks) {
					next = v.Chunks[i+1].Block.CID.Cid
				}
				same(t, "next", e.Next, next)
				if kind, err := Classify(c, block); err != nil || kind != KindEntryChunk {
					t.Errorf("Classify: %v, %v", kind, err)
				}
				if skipped > 0 {
					return // the decoder dropped some entries, so encoding cannot reproduce the block
				}
				again, err := e.Encode(Codec(c.Type()))
				if err != nil {
					t.Fatal(err)
				}
				if !bytes.Equal(again, block) {
					t.Errorf("encoded again:\n%s\nwant\n%s", again, block)
				}
			})
		}
	}
}

// TestLargeChunkDecodingMatchesReference checks that our decoder agrees with the reference decoder on large chunks, with entries of random
// lengths at random offsets.
func TestLargeChunkDecodingMatchesReference(t *testing.T) {
	d := NewChunkDecoder(DefaultLimits)
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		e := randomChunk(r.IntN(1500))
		for i := range e.Entries {
			if r.IntN(40) == 0 {
				e.Entries[i] = make([]byte, r.IntN(200)) // usually not a valid multihash
			}
		}
		for _, codec := range []Codec{DagJSON, DagCBOR} {
			c, block := encoded(t, codec, e)
			if codec == DagJSON && seed%2 == 1 {
				block = bytes.ReplaceAll(block, []byte(","), []byte(strings.Repeat(" ", r.IntN(3))+",\n"))
				c = LinkOf(codec, block)
			}
			if _, _, err := decodeBoth(t, d, c, block); err != nil {
				t.Fatalf("seed %d, %s: %v", seed, codec, err)
			}
		}
	}
}

func TestChunkBitFlipsAreDetected(t *testing.T) {
	d := NewChunkDecoder(DefaultLimits)
	for _, codec := range []Codec{DagJSON, DagCBOR} {
		c, block := encoded(t, codec, randomChunk(300))
		for i := 0; i < len(block); i += 97 {
			block[i] ^= 1
			if _, err := d.Decode(c, block); !errors.Is(err, ErrHashMismatch) {
				t.Errorf("%s, byte %d: %v", codec, i, err)
			}
			block[i] ^= 1
		}
		if _, err := d.Decode(c, block[:len(block)-1]); !errors.Is(err, ErrHashMismatch) {
			t.Errorf("%s, cut: %v", codec, err)
		}
		if chunk, err := d.Decode(c, block); err != nil || chunk.Len() != 300 {
			t.Errorf("%s after errors: %v", codec, err)
		}
	}
}

// TestLinksMayUseAnyStrongHash checks that links may use any strong hash at full length. It also allows sha2-256 truncated to 16 bytes,
// which chains used before May 2022.
func TestLinksMayUseAnyStrongHash(t *testing.T) {
	d := NewChunkDecoder(DefaultLimits)
	for _, tt := range []struct {
		name   string
		code   uint64
		length int
		want   error
	}{
		{"sha2-256", multihash.SHA2_256, 32, nil},
		{"sha2-512", multihash.SHA2_512, 64, nil},
		{"sha3-256", multihash.SHA3_256, 32, nil},
		{"sha3-384", multihash.SHA3_384, 48, nil},
		{"sha3-512", multihash.SHA3_512, 64, nil},
		{"keccak-256", multihash.KECCAK_256, 32, nil},
		{"keccak-512", multihash.KECCAK_512, 64, nil},
		{"blake2b-256", blake2b256, 32, nil},
		{"blake2b-512", multihash.BLAKE2B_MAX, 64, nil},
		{"blake2s-256", multihash.BLAKE2S_MAX, 32, nil},
		{"blake3", multihash.BLAKE3, 32, nil},
		{"half of sha2-256", multihash.SHA2_256, 16, nil},
		{"truncated", multihash.SHA2_256, 31, ErrUnsupported},
		{"less than half", multihash.SHA2_256, 15, ErrUnsupported},
		{"half of sha2-512", multihash.SHA2_512, 32, ErrUnsupported},
		{"short blake3", multihash.BLAKE3, 16, ErrUnsupported},
		{"identity", multihash.IDENTITY, -1, ErrUnsupported},
		{"sha1", multihash.SHA1, 20, ErrUnsupported},
		{"md5", multihash.MD5, 16, ErrUnsupported},
		{"murmur3", multihash.MURMUR3X64_64, 8, ErrUnsupported},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, codec := range []Codec{DagJSON, DagCBOR} {
				_, block := encoded(t, codec, randomChunk(200))
				mh, err := multihash.Sum(block, tt.code, tt.length)
				if err != nil {
					t.Fatal(err)
				}
				c := cid.NewCidV1(uint64(codec), mh)
				if err := CheckBlock(c, block); !errors.Is(err, tt.want) {
					t.Errorf("CheckBlock: %v", err)
				}
				if _, _, err := decodeBoth(t, d, c, block); !errors.Is(err, tt.want) {
					t.Errorf("decode: %v", err)
				}
				if tt.want == nil {
					block[9]++
					if err := CheckBlock(c, block); !errors.Is(err, ErrHashMismatch) {
						t.Errorf("CheckBlock of other bytes: %v", err)
					}
				}
			}
		})
	}
}

func TestChunkLimits(t *testing.T) {
	mhs := func(lengths ...int) (e EntryChunk) {
		for _, n := range lengths {
			mh, err := multihash.Encode(bytes.Repeat([]byte{1}, n), multihash.IDENTITY)
			if err != nil {
				t.Fatal(err)
			}
			e.Entries = append(e.Entries, mh)
		}
		return e
	}
	sha := slices.Repeat(randomChunk(1).Entries, 10)
	for _, tt := range []struct {
		name          string
		limits        Limits
		chunk         EntryChunk
		want, skipped int
		err           error
	}{
		{"default", Limits{}, mhs(0, 1, 127, 128, 129), 4, 1, nil},
		{"shortest", Limits{MinDigest: 4}, mhs(0, 3, 4, 5), 2, 2, nil},
		{"longest", Limits{MaxDigest: 64}, mhs(63, 64, 65), 2, 1, nil},
		{"sha2-256 too short", Limits{MinDigest: 33}, EntryChunk{Entries: sha}, 0, 10, nil},
		{"sha2-256 too long", Limits{MaxDigest: 31}, EntryChunk{Entries: sha}, 0, 10, nil},
		{"as many as allowed", Limits{MaxEntries: 10}, EntryChunk{Entries: sha}, 10, 0, nil},
		{"one more", Limits{MaxEntries: 9}, EntryChunk{Entries: sha}, 0, 0, ErrTooLarge},
		{"skipped ones count", Limits{MinDigest: 33, MaxEntries: 9}, EntryChunk{Entries: sha}, 0, 0, ErrTooLarge},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d := NewChunkDecoder(tt.limits)
			for _, codec := range []Codec{DagJSON, DagCBOR} {
				c, block := encoded(t, codec, &tt.chunk)
				e, skipped, err := decodeBoth(t, d, c, block)
				if !errors.Is(err, tt.err) {
					t.Fatalf("%s: %v, want %v", codec, err, tt.err)
				}
				if err == nil && (len(e.Entries) != tt.want || skipped != tt.skipped) {
					t.Errorf("%s: %d and %d skipped, want %d and %d", codec, len(e.Entries), skipped, tt.want, tt.skipped)
				}
			}
		})
	}
}

func TestLinksAreBounded(t *testing.T) {
	// c returns an identity CID with a digest of the given length. Unlike other digests, an identity digest may have any length.
	c := func(digestBytes int) cid.Cid {
		mh, err := multihash.Encode(make([]byte, digestBytes), multihash.IDENTITY)
		if err != nil {
			t.Fatal(err)
		}
		return cid.NewCidV1(cid.DagJSON, mh)
	}
	d := NewChunkDecoder(DefaultLimits)
	for _, codec := range []Codec{DagJSON, DagCBOR} {
		for _, tt := range []struct {
			digestBytes int
			want        error
		}{{128, nil}, {129, ErrMalformed}, {5000, ErrMalformed}} {
			link, block := encoded(t, codec, &EntryChunk{Next: c(tt.digestBytes)})
			if _, _, err := decodeBoth(t, d, link, block); !errors.Is(err, tt.want) {
				t.Errorf("%s, %d digest bytes: %v, want %v", codec, tt.digestBytes, err, tt.want)
			}
		}
	}
}

func TestChunksAreBounded(t *testing.T) {
	d := NewChunkDecoder(DefaultLimits)
	block := append([]byte(`{"Entries":[]}`), bytes.Repeat([]byte(" "), MaxBlockBytes)...)
	fits := block[:MaxBlockBytes]
	if _, _, err := decodeBoth(t, d, LinkOf(DagJSON, fits), fits); err != nil {
		t.Error(err)
	}
	if _, _, err := decodeBoth(t, d, LinkOf(DagJSON, block), block); !errors.Is(err, ErrTooLarge) {
		t.Error(err)
	}
	for _, c := range []cid.Cid{cid.Undef, NoEntries, cid.NewCidV1(cid.Raw, sha256Multihash(fits))} {
		if _, _, err := decodeBoth(t, d, c, fits); !errors.Is(err, ErrUnsupported) {
			t.Errorf("%s: %v", c, err)
		}
	}
}

func TestChunkCanBeReadInPart(t *testing.T) {
	c, block := encoded(t, DagJSON, randomChunk(10))
	chunk, err := NewChunkDecoder(DefaultLimits).Decode(c, block)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for range chunk.All() {
		if n++; n == 3 {
			break
		}
	}
	same(t, "read", n, 3)
	mh := chunk.Multihash(0)
	if _ = append(mh, 1); !bytes.Equal(chunk.Multihash(1), randomChunk(2).Entries[1]) {
		t.Error("appending to one multihash writes into the next")
	}
}

func TestEncodeRefusesWhatCannotBeRead(t *testing.T) {
	_, id := newKey(t)
	for _, codec := range []Codec{DagJSON, DagCBOR} {
		ad := newAd(id)
		ad.Entries = cid.Undef
		if b, err := ad.Encode(codec); err == nil {
			t.Errorf("ad without entries: %s", b)
		}
	}
	if b, err := new(SignedHead).Encode(); err == nil {
		t.Errorf("head of nothing: %s", b)
	}
	if _, err := randomChunk(1).Encode(Codec(cid.Raw)); !errors.Is(err, ErrUnsupported) {
		t.Error(err)
	}
}

func TestDecodingAChunkAllocatesNothingPerMultihash(t *testing.T) {
	slowtest.Mark(t)
	d := NewChunkDecoder(DefaultLimits)
	for _, codec := range []Codec{DagJSON, DagCBOR} {
		c, block := encoded(t, codec, randomChunk(5000))
		allocs := testing.AllocsPerRun(10, func() {
			if _, err := d.Decode(c, block); err != nil {
				t.Fatal(err)
			}
		})
		if allocs > 10 {
			t.Errorf("%s: %v allocations", codec, allocs)
		}
	}
}

func TestDecode46IsBase64(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 20000 {
		var src [46]byte
		raw := make([]byte, 34)
		for i := range raw {
			raw[i] = byte(r.Uint32())
		}
		base64.RawStdEncoding.Encode(src[:], raw)
		if r.IntN(2) == 0 {
			src[r.IntN(46)] = byte(r.Uint32())
		}
		want := make([]byte, 34)
		_, err := base64.RawStdEncoding.Decode(want, src[:])
		if bytes.ContainsAny(src[:], "\r\n") {
			err = errors.New("line break") // encoding/base64 skips line breaks, but JSON does not allow them
		}
		var got [40]byte
		if ok := decode46(&got, &src); ok != (err == nil) || ok && !bytes.Equal(got[:34], want) {
			t.Fatalf("%q: %t, %x; want %v, %x", src, ok, got, err, want)
		}
	}
}
