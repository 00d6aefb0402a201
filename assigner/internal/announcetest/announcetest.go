// Package announcetest makes announces for tests.
package announcetest

import (
	"encoding/binary"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
)

// Publisher returns the nth test peer ID. It has the format of an Ed25519 peer ID, but there is no private key for it.
func Publisher(n int) peer.ID {
	key := append([]byte{8, 1, 18, 32}, make([]byte, 32)...)
	binary.BigEndian.PutUint64(key[4:], uint64(n))
	return peer.ID(identity(key))
}

// Head returns a CID that embeds the given string.
func Head(word string) cid.Cid { return cid.NewCidV1(cid.DagJSON, identity([]byte(word))) }

// Word returns the string that the Head function embedded in a CID.
func Word(head cid.Cid) string {
	mh, err := multihash.Decode(head.Hash())
	if err != nil {
		panic(err)
	}
	return string(mh.Digest)
}

// Of returns an announce from the publisher, marked as received over HTTP. Its head is the CID Head(word).
func Of(publisher peer.ID, word string) message.Announce {
	addr := multiaddr.StringCast("/ip4/192.0.2.1/tcp/3104/http")
	return message.Announce{
		Head: Head(word), Direct: true,
		Publisher: peer.AddrInfo{ID: publisher, Addrs: []multiaddr.Multiaddr{addr}},
	}
}

func identity(b []byte) multihash.Multihash {
	mh, err := multihash.Encode(b, multihash.IDENTITY)
	if err != nil {
		panic(err)
	}
	return mh
}
