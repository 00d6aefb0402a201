package records_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// Metadata for two retrieval protocols.
const (
	bitswap = "\x80\x12"
	gateway = "\xa0\x12\x00"
)

func contexts(values []records.Value) []string {
	var all []string
	for _, v := range values {
		all = append(all, string(v.ContextID))
	}
	return all
}

func TestFindKeepsEveryProviderAndProtocolWhenItTruncates(t *testing.T) {
	cfg := storetest.Config(vfs.NewMem())
	cfg.Tuning.MaxFound = 6
	s := storetest.OpenWith(t, cfg)
	mh := storetest.MH(1)
	large := storetest.NewChain("large", "large")
	storetest.Write(t, s, large.Next("gateway", gateway), storetest.Content, mh)
	for i := range 20 {
		storetest.Write(t, s, large.Next(fmt.Sprint(i), bitswap), storetest.Content, mh)
	}
	storetest.Write(t, s, large.Next("3", bitswap), storetest.Metadata) // makes "3" the newest record
	storetest.Write(t, s, storetest.NewChain("a", "a").Next("a", bitswap), storetest.Content, mh)
	storetest.Write(t, s, storetest.NewChain("b", "b").Next("b", bitswap), storetest.Content, mh)

	want := []string{"gateway", "3", "18", "19", "a", "b"}
	got, err := records.On(s.State).Find(mh)
	if err != nil || !slices.Equal(contexts(got), want) {
		t.Errorf("Find returned %q, %v; want %q", contexts(got), err, want)
	}
	batch, err := records.On(s.State).FindBatch([]multihash.Multihash{storetest.MH(2), mh})
	storetest.Must(t, err)
	if !slices.Equal(contexts(batch[1]), want) {
		t.Errorf("FindBatch returned %q, want %q", contexts(batch[1]), want)
	}
}
