package plan

import (
	"fmt"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
)

func TestFullIndexerGetsOnlyOwnPublishers(t *testing.T) {
	full := Indexer{ID: "full", Reachable: true, Room: 10}
	SetOwnOnly(&full, map[peer.ID]bool{"own": true})
	roomy := Indexer{ID: "roomy", Reachable: true, Room: 1000}
	for want, indexers := range map[string][]Indexer{
		"map[own:2 public:1]": {full, roomy},
		"map[own:1]":          {full},
	} {
		owners := make(map[string]int)
		for _, s := range Plan(View{Indexers: indexers, Replication: 2, Wanted: []peer.ID{"own", "public"}}) {
			owners[string(s.Publisher)]++
		}
		if got := fmt.Sprint(owners); got != want {
			t.Errorf("with %d indexers: got the owners %s, want %s", len(indexers), got, want)
		}
	}
}
