package schema

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/libp2p/go-libp2p/core/record/pb"
	"github.com/multiformats/go-multihash"
	"github.com/multiformats/go-varint"
	"github.com/oasisprotocol/curve25519-voi/primitives/ed25519"
	"github.com/oasisprotocol/curve25519-voi/primitives/ed25519/extra/cache"
	"google.golang.org/protobuf/proto"
)

// envelope is the content of a libp2p envelope. It implements record.Record.
type envelope struct {
	payloadType string
	payload     []byte
}

func (e *envelope) Domain() string                 { return envelopeDomain }
func (e *envelope) Codec() []byte                  { return []byte(e.payloadType) }
func (e *envelope) MarshalRecord() ([]byte, error) { return e.payload, nil }
func (e *envelope) UnmarshalRecord(b []byte) error { e.payload = b; return nil }

func seal(key crypto.PrivKey, payloadType string, preimage []byte) ([]byte, error) {
	env, err := record.Seal(&envelope{payloadType, sha256Multihash(preimage)}, key)
	if err != nil {
		return nil, err
	}
	return env.Marshal()
}

// verifyEnvelope checks that sealed is a validly signed envelope for preimage, and returns the signer. The signature
// covers the payload type, but as in the reference implementation, any payload type is accepted.
func verifyEnvelope(sealed, preimage []byte) (peer.ID, error) {
	key, payload, err := openEnvelope(sealed)
	if err != nil {
		return "", fmt.Errorf("%w: %v", ErrBadSignature, err)
	}
	if !payloadMatches(payload, preimage) {
		return "", fmt.Errorf("%w: the signed payload does not match", ErrBadSignature)
	}
	signer, err := peer.IDFromPublicKey(key)
	if err != nil {
		return "", fmt.Errorf("%w: signer: %v", ErrBadSignature, err)
	}
	return signer, nil
}

// One key usually signs an entire chain, so the verifier caches precomputed data for each key, which takes a few KiB
// per key. The options make it accept exactly the same signatures as crypto/ed25519, which other indexers use.
var (
	ed25519Verifier = cache.NewVerifier(cache.NewLRUCache(256))
	ed25519Options  = &ed25519.Options{Verify: ed25519.VerifyOptionsStdLib}
)

// verifySignature is equivalent to key.Verify, but faster for Ed25519 keys. Signature verification is the largest cost of
// processing a small advertisement.
func verifySignature(key crypto.PubKey, data, signature []byte) (bool, error) {
	if key.Type() != crypto.Ed25519 {
		return key.Verify(data, signature)
	}
	raw, err := key.Raw()
	return err == nil && ed25519Verifier.VerifyWithOptions(raw, data, signature, ed25519Options), err
}

// openEnvelope is equivalent to record.ConsumeTypedEnvelope, but uses verifySignature.
func openEnvelope(sealed []byte) (key crypto.PubKey, payload []byte, err error) {
	var e pb.Envelope
	if err := proto.Unmarshal(sealed, &e); err != nil {
		return nil, nil, fmt.Errorf("no envelope: %w", err)
	}
	if key, err = crypto.PublicKeyFromProto(e.PublicKey); err != nil {
		return nil, nil, fmt.Errorf("key of the envelope: %w", err)
	}
	signed := make([]byte, 0, len(sealed))
	for _, field := range [][]byte{[]byte(envelopeDomain), e.PayloadType, e.Payload} {
		signed = append(binary.AppendUvarint(signed, uint64(len(field))), field...)
	}
	valid, err := verifySignature(key, signed, e.Signature)
	if err != nil {
		return nil, nil, err
	}
	if !valid {
		return nil, nil, record.ErrInvalidSignature
	}
	return key, e.Payload, nil
}

// payloadMatches reports whether payload is the sha2-256 multihash of preimage. It also accepts a deprecated form that
// still occurs in live chains. In that form, the multihash contains the preimage itself instead of the preimage's
// digest.
func payloadMatches(payload, preimage []byte) bool {
	if want := sha256Multihash(preimage); len(payload) == len(want) {
		return bytes.Equal(payload, want)
	}
	want := append([]byte{multihash.SHA2_256}, varint.ToUvarint(uint64(len(preimage)))...)
	return bytes.Equal(payload, append(want, preimage...))
}
