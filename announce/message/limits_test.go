package message

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
)

// identityPeer returns a peer ID that is an identity multihash of size bytes.
func identityPeer(size int) peer.ID {
	id, _ := multihash.Encode(bytes.Repeat([]byte{'k'}, size), multihash.IDENTITY) // it never fails
	return peer.ID(id)
}

func p2pComponent(id peer.ID) []byte {
	return append(binary.AppendUvarint(multiaddr.CodeToVarint(multiaddr.P_P2P), uint64(len(id))), id...)
}

// TestHandlerRefusesOverlongIdentifiers checks that the response names the limit. Converting the longest of these identifiers would
// take many minutes.
func TestHandlerRefusesOverlongIdentifiers(t *testing.T) {
	const head = "baguqeera2ocl5mgh7zoitqrmfykahhhsgsgl7o53oluagt7ffqvaxxrazjiq"
	usual := p2pComponent(identityPeer(36))
	for name, c := range map[string]struct {
		head   string
		addr   []byte
		status int
		says   string
	}{
		"longest peer ID":  {head, p2pComponent(identityPeer(126)), http.StatusNoContent, ""},
		"one byte more":    {head, p2pComponent(identityPeer(127)), http.StatusBadRequest, "129 bytes, limit 128"},
		"huge peer ID":     {head, p2pComponent(identityPeer(700_000)), http.StatusBadRequest, "limit 128"},
		"peer ID of relay": {head, slices.Concat(p2pComponent(identityPeer(700_000)), usual), http.StatusBadRequest, "limit 128"},
		"huge address":     {head, bytes.Repeat(usual, 1000), http.StatusBadRequest, "limit 16384"},
		"huge CID":         {"z" + strings.Repeat("2", 1_000_000), usual, http.StatusBadRequest, "limit 2048"},
	} {
		body, err := json.Marshal(map[string]any{"Cid": map[string]string{"/": c.head}, "Addrs": [][]byte{c.addr}})
		if err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequest(http.MethodPut, "/announce", bytes.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		NewHandler(func(context.Context, Announce) error { return nil }).ServeHTTP(w, r)
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.says) {
			t.Errorf("%s: got %d %.200q, want %d with %q", name, w.Code, w.Body, c.status, c.says)
		}
	}
}

func TestGossipRefusesOverlongPublisher(t *testing.T) {
	for _, size := range []int{127, 1000} {
		m := Message{OrigPeer: identityPeer(size).String()}
		if _, err := m.Gossiped(identityPeer(36)); !errors.Is(err, ErrMalformed) {
			t.Errorf("publisher of %d bytes: got %v, want ErrMalformed", size, err)
		}
	}
}
