package plan

import (
	"fmt"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
)

func TestFullIndexerGetsOnlyOwnPublishers(t *testing.T) {
	full := Indexer{ID: "full", Reachable: true, Room: 10}
	full.OwnOnly, full.Full, full.Room = true, true, 0
	roomy := Indexer{ID: "roomy", Reachable: true, Room: 1000}
	for want, indexers := range map[string][]Indexer{
		"map[own:2 public:1]": {full, roomy},
		"map[own:1]":          {full},
	} {
		owners := make(map[string]int)
		v := View{Indexers: indexers, Replication: 2, Wanted: []peer.ID{"own", "public"}}
		v.Own = map[peer.ID]bool{"own": true}
		for _, s := range Decide(v).Steps {
			owners[string(s.Publisher)]++
		}
		if got := fmt.Sprint(owners); got != want {
			t.Errorf("with %d indexers: got the owners %s, want %s", len(indexers), got, want)
		}
	}
}
