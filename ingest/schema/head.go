package schema

import (
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/ipld/go-ipld-prime/datamodel"
	"github.com/ipld/go-ipld-prime/fluent/qp"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
)

// MaxHeadBytes is the maximum size of a signed head. A head with the largest RSA key takes 3 KB.
const MaxHeadBytes = 64 << 10

// SignedHead is a publisher's signed pointer to the newest advertisement of its chain. It is always encoded as dag-json
// and has no CID. Its IPLD schema is:
//
//	type SignedHead struct {
//		head   Link
//		topic  optional String
//		pubkey Bytes
//		sig    Bytes
//	}
type SignedHead struct {
	// Head links to the newest advertisement.
	Head cid.Cid
	// Topic is the gossip topic on which the chain is announced. An empty topic is omitted from the encoding and
	// implies the mainnet topic. The signature covers Topic, but its value is never checked.
	Topic string
	// Pubkey is the publisher's public key in the libp2p protobuf encoding.
	Pubkey []byte
	// Sig is the key's signature over the bytes of Head and Topic.
	Sig []byte
}

// SignHead returns a head for the given advertisement and topic, signed with key.
func SignHead(head cid.Cid, topic string, key crypto.PrivKey) (*SignedHead, error) {
	if !head.Defined() {
		return nil, fmt.Errorf("sign head: %w: undefined CID", ErrMalformed)
	}
	pub, err := crypto.MarshalPublicKey(key.GetPublic())
	if err != nil {
		return nil, fmt.Errorf("sign head %s: %w", head, err)
	}
	h := &SignedHead{Head: head, Topic: topic, Pubkey: pub}
	if h.Sig, err = key.Sign(h.preimage()); err != nil {
		return nil, fmt.Errorf("sign head %s: %w", head, err)
	}
	return h, nil
}

// DecodeSignedHead decodes a signed head and checks its size and structure. Use [SignedHead.Verify] to check the
// signature. Errors match [ErrTooLarge] or [ErrMalformed].
func DecodeSignedHead(b []byte) (*SignedHead, error) {
	if len(b) > MaxHeadBytes {
		return nil, fmt.Errorf("decode head: %w: %d bytes, limit %d", ErrTooLarge, len(b), MaxHeadBytes)
	}
	h := new(SignedHead)
	r := reader{codec: DagJSON, b: b}
	if err := r.finish(h.read(&r)); err != nil {
		return nil, fmt.Errorf("decode head: %w", err)
	}
	return h, nil
}

func (h *SignedHead) read(r *reader) bool {
	return r.fields([]field{
		{"head", false, func() bool { return r.link(&h.Head) }},
		{"pubkey", false, func() bool { return r.bytes(&h.Pubkey) }},
		{"sig", false, func() bool { return r.bytes(&h.Sig) }},
		{"topic", true, func() bool { return r.string(&h.Topic) }},
	})
}

// Encode returns the head as canonical dag-json. An empty topic is omitted.
func (h *SignedHead) Encode() ([]byte, error) {
	if !h.Head.Defined() {
		return nil, fmt.Errorf("encode head: %w: undefined CID", ErrMalformed)
	}
	b, err := encodeMap(DagJSON, func(ma datamodel.MapAssembler) {
		qp.MapEntry(ma, "head", link(h.Head))
		qp.MapEntry(ma, "pubkey", qp.Bytes(h.Pubkey))
		qp.MapEntry(ma, "sig", qp.Bytes(h.Sig))
		if h.Topic != "" {
			qp.MapEntry(ma, "topic", qp.String(h.Topic))
		}
	})
	if err != nil {
		return nil, fmt.Errorf("encode head: %w", err)
	}
	return b, nil
}

// Verify checks the signature and returns the signer. The caller must check that the signer is the expected publisher.
// Errors match [ErrBadSignature].
func (h *SignedHead) Verify() (peer.ID, error) {
	if len(h.Pubkey) == 0 || len(h.Sig) == 0 {
		return "", fmt.Errorf("%w: head without key or signature", ErrBadSignature)
	}
	key, err := crypto.UnmarshalPublicKey(h.Pubkey)
	if err != nil {
		return "", fmt.Errorf("%w: key of head: %v", ErrBadSignature, err)
	}
	ok, err := verifySignature(key, h.preimage(), h.Sig)
	if err != nil {
		return "", fmt.Errorf("%w: head: %v", ErrBadSignature, err)
	}
	if !ok {
		return "", fmt.Errorf("%w: head %s", ErrBadSignature, h.Head)
	}
	signer, err := peer.IDFromPublicKey(key)
	if err != nil {
		return "", fmt.Errorf("%w: key of head: %v", ErrBadSignature, err)
	}
	return signer, nil
}

// preimage returns the bytes that the head's signature covers.
func (h *SignedHead) preimage() []byte {
	return append(h.Head.Bytes(), h.Topic...)
}
