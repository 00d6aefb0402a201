package userinput_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

func identity(size int) multihash.Multihash {
	mh, _ := multihash.Encode([]byte(strings.Repeat("\xff", size)), multihash.IDENTITY) // it never fails
	return mh
}

func errorOf[T any](_ T, err error) error { return err }

// TestOverlongIdentifiersAreNotConverted uses inputs whose conversion would take minutes.
func TestOverlongIdentifiersAreNotConverted(t *testing.T) {
	huge := strings.Repeat("2", 8<<20)
	for name, err := range map[string]error{
		"peer ID":              errorOf(userinput.PeerID("1" + huge)),
		"peer ID of 129 bytes": errorOf(userinput.PeerID(identity(127).B58String())),
		"binary peer ID":       errorOf(userinput.PeerIDFromBytes(identity(127))),
		"stored peer ID":       errorOf(userinput.StoredPeerID("1" + huge)),
		"CID":                  errorOf(userinput.CID("k" + huge)),
		"link":                 json.Unmarshal([]byte(`{"/":"\u007a`+huge+`"}`), new(userinput.Link)),
		"multihash":            errorOf(userinput.Base58Multihash(huge)),
		"binary multihash":     errorOf(userinput.MultihashFromBytes(identity(userinput.MaxMultihashBytes))),
		"multiaddr":            errorOf(userinput.Multiaddr("/p2p/1" + huge)),
		"peer ID in multiaddr": errorOf(userinput.Multiaddr("/ipfs/" + identity(127).B58String() + "/p2p-circuit")),
		"certificate hash":     errorOf(userinput.Multiaddr("/certhash/z" + huge[:1000])),
	} {
		if !errors.Is(err, userinput.ErrTooLong) || !strings.Contains(userinput.Refusal("invalid", err), ", limit ") {
			t.Errorf("%s: got %.200v, want an error that names the limit", name, err)
		}
	}
}

func TestLongestIdentifiersAreAccepted(t *testing.T) {
	id := peer.ID(identity(userinput.MaxPeerBytes - 2))
	addr, err := userinput.Multiaddr("/dns/example.com/tcp/443/https/http-path/" + strings.Repeat("a", 1000) + "/p2p/" + id.String())
	if err != nil {
		t.Fatal(err)
	}
	for name, err := range map[string]error{
		"peer ID":          errorOf(userinput.PeerID(id.String())),
		"peer ID as CID":   errorOf(userinput.PeerID(peer.ToCid(id).String())),
		"stored peer ID":   errorOf(userinput.StoredPeerID(identity(300).B58String())),
		"multihash":        errorOf(userinput.Base58Multihash(identity(userinput.MaxMultihashBytes - 3).B58String())),
		"binary multiaddr": errorOf(userinput.MultiaddrFromBytes(addr.Bytes())),
	} {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
