package mix

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/ingest/schema"
)

// chunkEntries is the number of multihashes in a full entry chunk, as in index-provider.
const chunkEntries = 16_384

// blockRef locates a block in an advertisement.
type blockRef struct {
	ad    int
	chunk int // -1 for the advertisement itself
}

// AppendBlock appends the advertisement or entry chunk with the given CID to dst, and reports whether its
// publisher serves it.
func (w *Workload) AppendBlock(dst []byte, c cid.Cid) ([]byte, bool) {
	ref, ok := w.blocks[c]
	switch {
	case !ok, w.Ads[ref.ad].withheld, w.Ads[ref.ad].entriesWithheld && ref.chunk >= 0:
		return dst, false
	case ref.chunk < 0:
		return append(dst, w.Ads[ref.ad].block...), true
	default:
		return w.appendChunk(dst, ref.ad, ref.chunk), true
	}
}

// IsBacklogAd reports whether c is the CID of an advertisement in the backlog.
func (w *Workload) IsBacklogAd(c cid.Cid) bool {
	ref, ok := w.blocks[c]
	return ok && ref.chunk < 0 && ref.ad < w.Backlog.To
}

// SignedHead returns the encoded head of the chain whose newest advertisement is n.
func (w *Workload) SignedHead(n int) ([]byte, error) {
	head, err := schema.SignHead(w.Ads[n].CID, "", w.Publishers[w.Ads[n].Publisher].key)
	if err != nil {
		return nil, err
	}
	return head.Encode()
}

// encode creates the publishers' keys, computes the CIDs of all blocks and signs the advertisements.
func (w *Workload) encode() error {
	if err := w.generateKeys(); err != nil {
		return err
	}
	chains := make([][]int, len(w.Publishers))
	for n := range w.Ads {
		chains[w.Ads[n].Publisher] = append(chains[w.Ads[n].Publisher], n)
	}
	var encoders errgroup.Group
	encoders.SetLimit(runtime.NumCPU())
	for _, chain := range chains {
		encoders.Go(func() error { return w.encodeChain(chain) })
	}
	if err := encoders.Wait(); err != nil {
		return err
	}
	w.blocks = make(map[cid.Cid]blockRef)
	for n := range w.Ads {
		w.blocks[w.Ads[n].CID] = blockRef{n, -1}
		for chunk, link := range w.Ads[n].chunks {
			w.blocks[link] = blockRef{n, chunk}
		}
	}
	return nil
}

// encodeChain encodes the advertisements of one publisher, whose indexes are in ascending order.
func (w *Workload) encodeChain(chain []int) error {
	var head cid.Cid
	var buf []byte
	for _, n := range chain {
		ad := &w.Ads[n]
		ad.chunks = make([]cid.Cid, (ad.Entries()+chunkEntries-1)/chunkEntries)
		for chunk := range slices.Backward(ad.chunks) { // each chunk links to the next
			buf = w.appendChunk(buf[:0], n, chunk)
			ad.chunks[chunk] = schema.LinkOf(schema.DagJSON, buf)
			ad.chunkBytes += len(buf)
		}
		block, err := w.encodeAd(n, head)
		if err != nil {
			return fmt.Errorf("encode advertisement %d: %w", n, err)
		}
		ad.block = block
		ad.CID = schema.LinkOf(schema.DagJSON, block)
		head = ad.CID
	}
	return nil
}

func (w *Workload) generateKeys() error {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], w.seed)
	random := rand.NewChaCha8(seed)
	for n := range w.Publishers {
		key, _, err := crypto.GenerateEd25519Key(random)
		if err != nil {
			return err
		}
		id, err := peer.IDFromPrivateKey(key)
		if err != nil {
			return err
		}
		w.Publishers[n].key = key
		w.Publishers[n].ID = id
	}
	return nil
}

func (w *Workload) encodeAd(n int, previous cid.Cid) ([]byte, error) {
	ad := &w.Ads[n]
	publisher := w.Publishers[ad.Publisher]
	out := schema.Advertisement{
		PreviousID: previous,
		Provider:   publisher.ID.String(),
		Addresses:  []string{fmt.Sprintf("/ip4/192.0.2.1/tcp/%d", 10_000+ad.Publisher)}, // reserved for documentation
		Entries:    schema.NoEntries,
	}
	switch ad.Kind {
	case Content:
		out.Entries = ad.chunks[0]
		out.ContextID = w.contextID(n)
		out.Metadata = w.metadata(n, ad.protocol)
	case Update:
		out.ContextID = w.contextID(ad.target)
		out.Metadata = w.metadata(ad.target, updated)
	case Removal:
		out.ContextID = w.contextID(ad.target)
		out.IsRm = true
	}
	if err := out.Sign(publisher.key); err != nil {
		return nil, err
	}
	return out.Encode(schema.DagJSON)
}

// appendChunk appends an entry chunk in canonical dag-json. It does not use schema.EntryChunk.Encode, which would take
// more CPU time from the daemons under test than they need to ingest the chunk.
func (w *Workload) appendChunk(dst []byte, n, chunk int) []byte {
	ad := &w.Ads[n]
	dst = append(dst, `{"Entries":[`...)
	var mh [multihashBytes]byte
	for entry := chunk * chunkEntries; entry < min((chunk+1)*chunkEntries, ad.Entries()); entry++ {
		w.putMultihash(&mh, w.entryKey(n, entry))
		dst = append(dst, `{"/":{"bytes":"`...)
		dst = base64.RawStdEncoding.AppendEncode(dst, mh[:])
		dst = append(dst, `"}},`...)
	}
	dst[len(dst)-1] = ']'
	if chunk+1 < len(ad.chunks) {
		dst = fmt.Appendf(dst, `,"Next":{"/":"%s"}`, ad.chunks[chunk+1])
	}
	return append(dst, '}')
}

func (w *Workload) entryKey(n, entry int) Key {
	ad := &w.Ads[n]
	slot := entry - len(ad.popular)
	switch {
	case slot < 0:
		return ad.popular[entry]
	case uint64(slot) < ad.slots:
		return w.layout.keyOf(ad.firstSlot + uint64(slot))
	default:
		return OwnKey(n)
	}
}

func (w *Workload) contextID(n int) []byte { return w.Multihash(OwnKey(n)) }

// metadata returns the encoded metadata of advertisement n for a set of protocols.
func (w *Workload) metadata(n int, p protocol) []byte {
	var encoded []byte
	if p&bitswap != 0 {
		encoded = append(encoded, "\x80\x12"...)
	}
	if p&graphsync != 0 { // a Filecoin deal with its own piece CID
		encoded = append(encoded, "\x90\x12\xa3\x68PieceCID\xd8\x2a\x58\x28\x00\x01\x81\xe2\x03\x92\x20\x20"...)
		encoded = append(encoded, w.contextID(n)[2:]...)
		encoded = append(encoded, "\x6cVerifiedDeal\xf5\x6dFastRetrieval\xf5"...)
	}
	if p&gateway != 0 {
		encoded = append(encoded, "\xa0\x12\x00"...)
	}
	return encoded
}
