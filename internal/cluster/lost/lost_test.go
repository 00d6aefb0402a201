package lost

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
)

func TestWireFormatMatchesOlderReleases(t *testing.T) {
	const (
		text = "12D3KooWF2uBBKjGJA7LqUWjAcXcnwkAjXjBQDKFTafDkfgCUJDw"
		url  = "http://12d3koowf2ubbkjgja7lquwjacxcnwkajxjbqdkftafdkfgcujdw.invalid."
	)
	id, err := peer.Decode(text)
	if err != nil {
		t.Fatal(err)
	}
	if got := Of(id).URL(); got != url {
		t.Errorf("got the URL %s, want %s", got, url)
	}
	if got, ok := FromURL(url+"/", id); !ok || got != text {
		t.Errorf("with its ID: got %q, %v; want %s", got, ok, text)
	}
	if got, ok := FromURL(url, ""); !ok || !got.Is(text) || got.URL() != url {
		t.Errorf("without its ID: got %q, %v; want the same indexer", got, ok)
	}
	if got, ok := FromURL("http://indexer.example.com.", id); ok {
		t.Errorf("got the lost indexer %q for the address of a server", got)
	}
}
