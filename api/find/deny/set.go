package deny

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"log/slog"
	"math"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
)

// kind enumerates the kinds of entries, in the order in which they are checked.
type kind int

const (
	ofMultihash kind = iota
	ofDoubleHash
	ofProvider
	ofContext
	kinds
)

var kindNames = [kinds]find.DenyKind{find.DenyMultihash, find.DenyDoubleHash, find.DenyProvider, find.DenyContext}

// digest identifies the subject of an entry by the first 128 bits of a SHA-256. Finding a collision with any entry
// of a list takes 2^128 attempts divided by the number of entries.
type digest [16]byte

// set is a parsed denylist. It is immutable once it is in effect.
type set struct {
	entries   [kinds]map[digest]entry
	reasons   []string
	doubles   doubleForms
	sum       string // SHA-256 of the file, in hex
	texts     int64  // total size of the reason strings in bytes
	left      ignoredRules
	confirmed int // N from a "# confirm N entries" line, or -1 if there is none
}

// entry is one entry or rule of a denylist. If several entries match a key, the entry with the highest rank wins.
type entry struct {
	rank   uint32 // position among the compact rules, from 1; math.MaxUint32 for a native entry
	reason int32  // index in set.reasons; -1 (excepted) if the rule is an exception
}

const (
	always   = math.MaxUint32
	excepted = -1
)

// doubleForms records which forms of double hash occur in a list, so that lookups compute only those.
type doubleForms struct {
	salted, legacy bool
	functions      []uint64 // multihash codes of the hash functions that IPIP-383 double hashes use
}

// A double hash has one of three forms:
//
//   - salted, from IPNI's reader privacy: a multihash with code 0x56 whose digest is the SHA-256 of saltDoubleHash
//     followed by the multihash.
//   - functions, from IPIP-383: a hash of the multihash's base58 text.
//   - legacy, from the IPFS denylists that preceded IPIP-383: the SHA-256 of a CIDv1 as text. A lookup has only the
//     multihash, so it tries a CID for each codec in legacyCodecs.
var (
	saltDoubleHash = append([]byte("CR_DOUBLEHASH"), make([]byte, 64-len("CR_DOUBLEHASH"))...)
	legacyCodecs   = []uint64{cid.DagProtobuf, cid.Raw, cid.DagCBOR, cid.DagJSON}
)

// maxTextMultihash is the length of the longest multihash that is hashed as text. Base58 encoding takes quadratic
// time, and no index stores a longer multihash.
const maxTextMultihash = 256

func salted(mh multihash.Multihash) [32]byte {
	return sha256.Sum256(append(saltDoubleHash[:64:64], mh...))
}

func digestOf(parts ...[]byte) (d digest) {
	h := sha256.New()
	for _, p := range parts {
		h.Write(p)
	}
	copy(d[:], h.Sum(nil))
	return d
}

func ofPeer(id peer.ID) digest { return digestOf([]byte(id)) }

func ofPeerContext(id peer.ID, contextID []byte) digest {
	return digestOf(binary.AppendUvarint(nil, uint64(len(id))), []byte(id), contextID)
}

// match describes the entry that denied a key or result.
type match struct {
	kind   kind
	text   string // what matched, for the log; for a double hash, only the hash itself
	reason string
}

func (m *match) err() *find.DeniedError {
	return &find.DeniedError{Kind: kindNames[m.kind], Reason: m.reason}
}

// sortsBefore reports whether the match m sorts before o. A fixed order ensures that the reported reason does not
// depend on which indexer responds first.
func (m *match) sortsBefore(o *match) bool {
	if m.kind != o.kind {
		return m.kind < o.kind
	}
	return m.text < o.text
}

// emptyBlock and emptyDirectory are the multihashes of zero bytes and of an empty UnixFS directory. They are never
// denied, because they have no content and software requests them constantly.
var (
	emptyBlock     = sha256Multihash("")
	emptyDirectory = sha256Multihash("\x0a\x02\x08\x01")
)

func sha256Multihash(block string) string {
	sum := sha256.Sum256([]byte(block))
	return "\x12\x20" + string(sum[:])
}

// matchKey returns the entry that denies the multihash mh, or nil if mh is allowed.
func (s *set) matchKey(mh multihash.Multihash) *match {
	var last entry // the matching entry with the highest rank
	if len(s.entries[ofMultihash]) > 0 {
		last = s.entries[ofMultihash][digestOf(mh)]
	}
	var double [32]byte
	byDouble := false
	if last.rank != always && len(s.entries[ofDoubleHash]) > 0 {
		for _, sum := range s.doubles.hashes(mh) {
			if e := s.entries[ofDoubleHash][digest(sum[:16])]; e.rank > last.rank {
				last, double, byDouble = e, sum, true
			}
		}
	}
	switch {
	case last.rank == 0, last.reason == excepted, string(mh) == emptyBlock, string(mh) == emptyDirectory:
		return nil
	case byDouble:
		return &match{ofDoubleHash, hex.EncodeToString(double[:]), s.reasons[last.reason]}
	}
	return &match{ofMultihash, mh.B58String(), s.reasons[last.reason]}
}

// hashes returns the double hashes of mh in each form that the list uses, truncated to 32 bytes.
func (f *doubleForms) hashes(mh multihash.Multihash) (sums [][32]byte) {
	if f.salted {
		sums = append(sums, salted(mh))
	}
	if len(mh) > maxTextMultihash {
		return sums
	}
	if len(f.functions) > 0 {
		text := []byte(mh.B58String())
		for _, code := range f.functions {
			sums = append(sums, hashWith(code, text))
		}
	}
	if f.legacy {
		for _, codec := range legacyCodecs {
			sums = append(sums, sha256.Sum256([]byte(cid.NewCidV1(codec, mh).String()+"/")))
		}
	}
	return sums
}

// hashWith hashes text with the given multihash function, and truncates or zero-pads the digest to 32 bytes.
func hashWith(code uint64, text []byte) (sum [32]byte) {
	if code == multihash.SHA2_256 {
		return sha256.Sum256(text)
	}
	if h, err := multihash.GetHasher(code); err == nil { // the parser accepts only known codes
		h.Write(text)
		copy(sum[:], h.Sum(nil))
	}
	return sum
}

// matchProvider returns the match that denies a provider entirely, or nil.
func (s *set) matchProvider(id peer.ID) *match {
	if len(s.entries[ofProvider]) == 0 {
		return nil
	}
	if e, ok := s.entries[ofProvider][ofPeer(id)]; ok {
		return &match{ofProvider, id.String(), s.reasons[e.reason]}
	}
	return nil
}

// matchResult returns the entry that denies the lookup result r because of its provider or context ID, or nil.
func (s *set) matchResult(r *find.ProviderResult) *match {
	if m := s.matchProvider(r.Provider.ID); m != nil || len(s.entries[ofContext]) == 0 {
		return m
	}
	if e, ok := s.entries[ofContext][ofPeerContext(r.Provider.ID, r.ContextID)]; ok {
		return &match{ofContext, r.Provider.ID.String() + " " + hex.EncodeToString(r.ContextID), s.reasons[e.reason]}
	}
	return nil
}

func (s *set) len() (n int) {
	for _, m := range s.entries {
		n += len(m)
	}
	return n
}

// counts holds the number of entries of each kind.
type counts [kinds]int

// LogValue implements slog.LogValuer. It omits kinds without entries.
func (c counts) LogValue() slog.Value {
	var attrs []slog.Attr
	for k, n := range c {
		if n != 0 {
			attrs = append(attrs, slog.Int(string(kindNames[k]), n))
		}
	}
	if len(attrs) == 0 {
		return slog.IntValue(0)
	}
	return slog.GroupValue(attrs...)
}

func (s *set) counts() (c counts) {
	for k, m := range s.entries {
		c[k] = len(m)
	}
	return c
}

// shrinksTooMuch reports whether a new denylist has suspiciously few entries. That is the case if it has fewer than
// half as many entries as s, and has no "# confirm N entries" line with the right count.
func (s *set) shrinksTooMuch(next *set) bool {
	was, is := s.len(), next.len()
	return is != next.confirmed && was > 0 && (is == 0 || 2*is < was)
}

// entryBytes is the approximate memory per entry: 24 bytes of key and value, in a map that is half full.
const entryBytes = 57

func (s *set) bytes() int64 { return int64(s.len())*entryBytes + s.texts + int64(len(s.reasons))*16 }
