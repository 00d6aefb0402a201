package judge

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
)

func TestAtIsASliceAfterDecoding(t *testing.T) {
	const indexer = "12D3KooWF2uBBKjGJA7LqUWjAcXcnwkAjXjBQDKFTafDkfgCUJDw"
	id, err := peer.Decode(indexer)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string][]peer.ID{
		`{"State":"indexed","Whole":1}`:                         nil,
		`{"State":"silent","Whole":0,"At":["` + indexer + `"]}`: {id},
	} {
		var j Judgement
		if err := json.Unmarshal([]byte(text), &j); err != nil || !slices.Equal(j.At, want) {
			t.Errorf("%s: At = %v, %v; want %v", text, j.At, err, want)
		}
		if encoded, err := json.Marshal(j); err != nil || string(encoded) != text {
			t.Errorf("encoded as %s, %v; want %s", encoded, err, text)
		}
	}
}
