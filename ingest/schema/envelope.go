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

// envelope is what goes into a libp2p envelope: it implements record.Record.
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

// verifyEnvelope checks that sealed is an envelope over preimage and returns
// its signer. The payload type is not compared, as the reference does not
// either; it is part of what is signed.
func verifyEnvelope(sealed, preimage []byte) (peer.ID, error) {
	key, payload, err := openEnvelope(sealed)
	if err != nil {
		return "", fmt.Errorf("%w: %v", ErrBadSignature, err)
	}
	if !payloadMatches(payload, preimage) {
		return "", fmt.Errorf("%w: it signs other values", ErrBadSignature)
	}
	signer, err := peer.IDFromPublicKey(key)
	if err != nil {
		return "", fmt.Errorf("%w: signer: %v", ErrBadSignature, err)
	}
	return signer, nil
}

// One key signs a whole chain, so the verifier keeps what it computes of a key: some KiB for each.
// With these options it accepts exactly what crypto/ed25519 accepts, as other indexers do.
var (
	ed25519Verifier = cache.NewVerifier(cache.NewLRUCache(256))
	ed25519Options  = &ed25519.Options{Verify: ed25519.VerifyOptionsStdLib}
)

// openEnvelope is record.ConsumeTypedEnvelope with a faster check of Ed25519 signatures, which are the
// largest cost of a small ad.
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
	var valid bool
	if key.Type() == crypto.Ed25519 {
		valid = ed25519Verifier.VerifyWithOptions(e.PublicKey.Data, signed, e.Signature, ed25519Options)
	} else if valid, err = key.Verify(signed, e.Signature); err != nil {
		return nil, nil, err
	}
	if !valid {
		return nil, nil, record.ErrInvalidSignature
	}
	return key, e.Payload, nil
}

// payloadMatches accepts, besides the sha2-256 multihash, the deprecated form
// in live chains: the preimage itself where the digest should be.
func payloadMatches(payload, preimage []byte) bool {
	if want := sha256Multihash(preimage); len(payload) == len(want) {
		return bytes.Equal(payload, want)
	}
	want := append([]byte{multihash.SHA2_256}, varint.ToUvarint(uint64(len(preimage)))...)
	return bytes.Equal(payload, append(want, preimage...))
}
