package schema

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math/big"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/crypto"
	cryptopb "github.com/libp2p/go-libp2p/core/crypto/pb"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/libp2p/go-libp2p/core/record/pb"
	"google.golang.org/protobuf/proto"

	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

// opensAsInLibp2p fails the test unless openEnvelope and libp2p agree, and reports whether they accept the envelope.
func opensAsInLibp2p(t *testing.T, sealed []byte) bool {
	t.Helper()
	var want envelope
	env, wantErr := record.ConsumeTypedEnvelope(sealed, &want)
	key, payload, err := openEnvelope(sealed)
	if (err == nil) != (wantErr == nil) {
		t.Fatalf("envelope %x: %v; libp2p says %v", sealed, err, wantErr)
	}
	if err == nil && (!key.Equals(env.PublicKey) || !bytes.Equal(payload, want.payload)) {
		t.Fatalf("envelope %x: other key or payload than libp2p has", sealed)
	}
	return err == nil
}

func sealedWith(t testing.TB, keyType int) []byte {
	key, _, err := crypto.GenerateKeyPair(keyType, 2048)
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := seal(key, adPayloadType, []byte("an ad"))
	if err != nil {
		t.Fatal(err)
	}
	return sealed
}

func TestDamagedEnvelopesOpenAsInLibp2p(t *testing.T) {
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for _, keyType := range crypto.KeyTypes {
		sealed := sealedWith(t, keyType)
		if !opensAsInLibp2p(t, sealed) {
			t.Errorf("an envelope with a key of type %d is refused", keyType)
		}
		for at := range sealed {
			damaged := slices.Clone(sealed)
			damaged[at] ^= 1 << rng.IntN(8)
			opensAsInLibp2p(t, damaged)
			opensAsInLibp2p(t, sealed[:at])
		}
	}
}

// Implementations of Ed25519 differ on points of small order, and on numbers that are not reduced
// ("Taming the many EdDSAs", https://eprint.iacr.org/2020/1244). If indexers differed, one would apply an
// ad that another rejects.
func TestOddEd25519SignaturesOpenAsInLibp2p(t *testing.T) {
	little := func(n *big.Int) []byte {
		b := n.FillBytes(make([]byte, 32))
		slices.Reverse(b)
		return b
	}
	power := func(bits uint) *big.Int { return new(big.Int).Lsh(big.NewInt(1), bits) }
	prime := new(big.Int).Sub(power(255), big.NewInt(19))
	order, _ := new(big.Int).SetString("27742317777372353535851937790883648493", 10)
	order.Add(order, power(252))
	order8, _ := new(big.Int).SetString("7a03ac9277fdc74ec6cc392cfa53202a0f67100d760b3cba4fd84d3d706a17c7", 16)
	var points [][]byte
	for _, y := range []*big.Int{big.NewInt(0), big.NewInt(1), new(big.Int).Sub(prime, big.NewInt(1)), prime, new(big.Int).Add(prime, big.NewInt(1)),
		order8, new(big.Int).Sub(prime, order8)} {
		points = append(points, little(y), little(new(big.Int).Add(y, power(255))))
	}
	accepted, refused := make(map[string]bool), 0
	for _, key := range points {
		for _, r := range points {
			for n, s := range []*big.Int{new(big.Int), new(big.Int), new(big.Int), new(big.Int), order} {
				sealed, err := proto.Marshal(&pb.Envelope{
					PublicKey: &cryptopb.PublicKey{Type: cryptopb.KeyType_Ed25519.Enum(), Data: key},
					Payload:   fmt.Append(nil, n), Signature: slices.Concat(r, little(s)),
				})
				if err != nil {
					t.Fatal(err)
				}
				if opensAsInLibp2p(t, sealed) {
					accepted[hex.EncodeToString(key)] = true
				} else {
					refused++
				}
			}
		}
	}
	if len(accepted) != len(points) || refused == 0 {
		t.Errorf("%d of %d keys have a valid signature, and %d signatures are refused", len(accepted), len(points), refused)
	}
}

func FuzzEnvelope(f *testing.F) {
	f.Add(sealedWith(f, crypto.Ed25519))
	f.Fuzz(func(t *testing.T, sealed []byte) { opensAsInLibp2p(t, sealed) })
}
