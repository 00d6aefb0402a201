package backfill

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

func TestUnobtainableFileIsBoundedAndKeepsSkips(t *testing.T) {
	stops := slices.Repeat([]string{"baguqeera2ocl5mgh7zoitqrmfykahhhsgsgl7o53oluagt7ffqvaxxrazjiq"}, roleops.MaxStops)
	all := make(map[peer.ID][]unobtainableRange)
	var last peer.ID
	for n := range 100 {
		hash, err := multihash.Sum(fmt.Append(nil, n), multihash.SHA2_256, -1)
		if err != nil {
			t.Fatal(err)
		}
		last = peer.ID(hash)
		all[last] = []unobtainableRange{{Request: roleops.Fill{Publisher: last, Stops: stops}}}
	}
	all[last][0].Skipped = true
	path := filepath.Join(t.TempDir(), unobtainableFile)
	if err := saveUnobtainable(path, all); err != nil {
		t.Fatal(err)
	}

	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if info.Size() > maxUnobtainableBytes || info.Size() < maxUnobtainableBytes/2 {
		t.Errorf("got %d bytes, want nearly %d", info.Size(), maxUnobtainableBytes)
	}
	var loaded unobtainableRanges
	if err := loaded.load(path); err != nil {
		t.Fatal(err)
	}
	if got := loaded.all()[last]; len(got) != 1 || !got[0].Skipped {
		t.Errorf("got %d ranges of the publisher whose gap was skipped, want the skipped one", len(got))
	}
}
