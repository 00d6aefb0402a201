package judge

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/test"
)

func TestIndexersAreAnArrayInJSON(t *testing.T) {
	ids := []peer.ID{test.RandPeerIDFatal(t), test.RandPeerIDFatal(t)}
	sent := Judgement{State: Silent, At: IndexersOf(ids...)}
	data, err := json.Marshal(sent)
	if err != nil {
		t.Fatal(err)
	}
	var plain struct{ At []peer.ID }
	if err := json.Unmarshal(data, &plain); err != nil || !slices.Equal(plain.At, ids) {
		t.Errorf("%s decodes to %v, %v; want %v", data, plain.At, err, ids)
	}
	var received Judgement
	if err := json.Unmarshal(data, &received); err != nil || received != sent {
		t.Errorf("%s decodes to %+v, %v; want %+v", data, received, err, sent)
	}
}
