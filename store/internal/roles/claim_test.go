package roles_test

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestRemovalsInABacklogAreNoSpans(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)...)
	chain := storetest.NewChain("pub", "prov")
	for n := range 100 {
		chain.Next(fmt.Sprint(n), "m") // not applied yet
		storetest.Write(t, s, chain.Next(fmt.Sprint(n), ""), storetest.Removal)
		if n%50 == 49 {
			storetest.Write(t, s, chain.Next(fmt.Sprint("kept ", n), "m"), storetest.Content, storetest.MH(uint64(n)))
		}
	}
	storetest.Must(t, roles.On(s).FreezeFor(storetest.Time, ""))
	role, _, err := roles.On(s).RoleState("pub")
	storetest.Must(t, err)
	if len(role.Spans) != 2 || !role.Layout.Complete {
		t.Errorf("got %d spans and the layout %+v, want the two with content, and a complete layout", len(role.Spans), role.Layout)
	}
}
