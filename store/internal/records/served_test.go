package records_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// onePage is a context that expires once a check has read one page of records.
type onePage struct {
	context.Context
	used bool
}

func (c *onePage) Err() error {
	if c.used {
		return context.DeadlineExceeded
	}
	c.used = true
	return nil
}

func TestCheckOfALargeProviderResumesAndStaysTrue(t *testing.T) {
	slowtest.Mark(t)
	s := storetest.Open(t, vfs.NewMem())
	own := storetest.NewChain("own", "provider")
	for n := range uint64(2500) {
		effect := storetest.Updating(storetest.Content, records.ProviderUpdate{Addrs: []string{"/a"}})
		storetest.Write(t, s, own.Next(fmt.Sprint(n), "m"), effect, storetest.MH(n))
	}
	check := func(when string, want bool, maxAttempts int) {
		t.Helper()
		for range maxAttempts {
			got, err := records.On(s).ServedOnlyBy(&onePage{Context: t.Context()}, "provider", func(p peer.ID) bool { return p == "own" })
			if errors.Is(err, context.DeadlineExceeded) {
				continue
			}
			if err != nil || got != want {
				t.Fatalf("%s: got %v and the error %v, want %v", when, got, err, want)
			}
			return
		}
		t.Fatalf("%s: got no result in %d attempts", when, maxAttempts)
	}
	check("at first", true, 3)
	check("a second time", true, 1)

	// These advertisements leave the registry alone, as a copy does.
	other := storetest.NewChain("other", "provider")
	storetest.Write(t, s, other.Next("new", "m"), storetest.Content, storetest.MH(1))
	storetest.Write(t, s, other.Next("7", "m"), storetest.Content, storetest.MH(2))
	storetest.Write(t, s, own.Next("7", "m2"), storetest.Metadata)
	check("with two records of another publisher", false, 1)
	storetest.Write(t, s, other.Next("new", ""), storetest.Removal)
	check("with its multihashes in a shared record", false, 4)
	storetest.Write(t, s, other.Next("7", ""), storetest.Removal)
	check("after their removal", true, 4)
}
