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

// kind counts the kinds of entries, in the order in which they are looked at.
type kind int

const (
	ofMultihash kind = iota
	ofDoubleHash
	ofProvider
	ofContext
	kinds
)

var kindNames = [kinds]find.DenyKind{find.DenyMultihash, find.DenyDoubleHash, find.DenyProvider, find.DenyContext}

// digest stands for what an entry names: the first half of a SHA-256. To find
// something else that has a digest of the list takes 2^128 tries over the number
// of entries.
type digest [16]byte

// set is a list as it is looked up in. It is not changed once it is in force.
type set struct {
	entries   [kinds]map[digest]entry
	reasons   []string
	doubles   doubleForms
	sum       string // SHA-256 of the file, in hex
	texts     int64  // bytes of reasons
	left      leftRules
	confirmed int // entries that the file says it has; -1: it does not say
}

// entry is what a list says of one thing. Of several that apply to a key the one with
// the highest rank counts.
type entry struct {
	rank   uint32 // of a compact rule its place among them, from 1; always: all others
	reason int32  // its place in set.reasons; excepted: a rule that the thing is not denied
}

const (
	always   = math.MaxUint32
	excepted = -1
)

// doubleForms are the forms of double hashes in a list.
type doubleForms struct {
	salted, legacy bool
	functions      []uint64 // multihash codes of those that the text of a multihash is hashed with
}

// The ways to hash a multihash twice.
//
// salted: IPNI's reader privacy, the second multihash is 0x56, 32, and this.
// functions, legacy: IPIP-383 and what came before it, a denylist of IPFS: of the
// multihash as text, and of a CID version 1 as text, whose codec has to be guessed.
var (
	saltDoubleHash = append([]byte("CR_DOUBLEHASH"), make([]byte, 64-len("CR_DOUBLEHASH"))...)
	legacyCodecs   = []uint64{cid.DagProtobuf, cid.Raw, cid.DagCBOR, cid.DagJSON}
)

// maxTextMultihash is how long a multihash may be to be hashed as text, which
// takes time in the square of it. No index has a longer one.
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

// match is an entry that applies.
type match struct {
	kind   kind
	text   string // what was matched, for the log; of a double hash nothing else
	reason string
}

func (m *match) err() *find.DeniedError {
	return &find.DeniedError{Kind: kindNames[m.kind], Reason: m.reason}
}

// before orders matches, so that the reason given does not depend on which indexer answers first.
func (m *match) before(o *match) bool {
	if m.kind != o.kind {
		return m.kind < o.kind
	}
	return m.text < o.text
}

// emptyBlock and emptyDirectory are never denied: software asks for them all the time,
// and they have no content. The first is that of no bytes, the second that of a UnixFS
// directory without entries.
var (
	emptyBlock     = sha256Multihash("")
	emptyDirectory = sha256Multihash("\x0a\x02\x08\x01")
)

func sha256Multihash(block string) string {
	sum := sha256.Sum256([]byte(block))
	return "\x12\x20" + string(sum[:])
}

// key is the entry that denies mh; nil for none.
func (s *set) key(mh multihash.Multihash) *match {
	var last entry // of those that apply
	if len(s.entries[ofMultihash]) > 0 {
		last = s.entries[ofMultihash][digestOf(mh)]
	}
	var double [32]byte
	byDouble := false
	if last.rank != always && len(s.entries[ofDoubleHash]) > 0 {
		for _, sum := range s.doubles.of(mh) {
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

// of are the double hashes of mh, of the forms in the list: the first 32 bytes of each.
func (f *doubleForms) of(mh multihash.Multihash) (sums [][32]byte) {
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

// hashWith is the begin of a hash, filled up with zeros if that is shorter.
func hashWith(code uint64, text []byte) (sum [32]byte) {
	if code == multihash.SHA2_256 {
		return sha256.Sum256(text)
	}
	if h, err := multihash.GetHasher(code); err == nil { // the parser has tried
		h.Write(text)
		copy(sum[:], h.Sum(nil))
	}
	return sum
}

// provider is the entry that denies all of a provider; nil for none.
func (s *set) provider(id peer.ID) *match {
	if len(s.entries[ofProvider]) == 0 {
		return nil
	}
	if e, ok := s.entries[ofProvider][ofPeer(id)]; ok {
		return &match{ofProvider, id.String(), s.reasons[e.reason]}
	}
	return nil
}

// result is the entry that denies a result; nil for none.
func (s *set) result(r *find.ProviderResult) *match {
	if m := s.provider(r.Provider.ID); m != nil || len(s.entries[ofContext]) == 0 {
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

// counts is a number for each kind.
type counts [kinds]int

// LogValue names the kinds there are some of.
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

// shrunk tells whether next has lost everything, or most of it, without saying so.
func (s *set) shrunk(next *set) bool {
	was, is := s.len(), next.len()
	return is != next.confirmed && was > 0 && (is == 0 || 2*is < was)
}

// entryBytes is what an entry takes: 24 bytes, in a map that is half full.
const entryBytes = 57

func (s *set) bytes() int64 { return int64(s.len())*entryBytes + s.texts + int64(len(s.reasons))*16 }
