package store

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestSmallOperationsIgnoreUnrelatedContent runs the operations that requests wait for, beside one and ten times the unrelated content. It
// counts the reads of rows and of page files separately, because a scan of a page file needs only a few large reads.
func TestSmallOperationsIgnoreUnrelatedContent(t *testing.T) {
	slowtest.Mark(t)
	const unrelatedAds = 1500
	var small, large map[string]readCounts
	synctest.Test(t, func(t *testing.T) { small = countWork(t, unrelatedAds) })
	synctest.Test(t, func(t *testing.T) { large = countWork(t, 10*unrelatedAds) })
	for name := range small {
		t.Logf("%s: %+v and %+v", name, small[name], large[name])
		grows := large[name].rows > 2*small[name].rows || large[name].pages > 2*small[name].pages
		if grows != strings.HasPrefix(name, "scan") {
			t.Errorf("%s: got %+v, and %+v beside ten times the content; want only scans to double", name, small[name], large[name])
		}
	}
}

// readCounts holds the number of reads of blocks of rows, and of page files.
type readCounts struct{ rows, pages int64 }

// countWork returns the number of reads of each operation in a compacted store, including those of the background work that it starts.
func countWork(t *testing.T, unrelatedAds uint64) map[string]readCounts {
	var pageReads atomic.Int64
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.Contains(op.Path, "pages-") {
			pageReads.Add(1)
		}
		return nil
	}))
	s := openTest(t, fs)
	const entriesPerAd = 20
	content := storetest.Content.At("/a")
	fill := func(id peer.ID, ads uint64) *storetest.Chain {
		c := storetest.NewChain(id, id)
		storetest.Must(t, s.Open([]peer.ID{id}, storetest.Time)...)
		for n := range ads {
			write(t, s, c.Next(fmt.Sprint(n), "m"), content, storetest.MHs(n*entriesPerAd, entriesPerAd)...)
		}
		return c
	}
	fill("released", 5)
	fill("removed", 5)
	long := fill("long", unrelatedAds)
	storetest.Must(t, s.Compact(t.Context()), s.Close())
	s = openTest(t, fs) // otherwise the smaller store would have all of its rows in the cache of recent transactions

	reads := func() readCounts {
		synctest.Wait()
		cache := s.state.Rows.Metrics().BlockCache
		return readCounts{rows: cache.Hits + cache.Misses, pages: pageReads.Load()}
	}
	work, before := make(map[string]readCounts), reads()
	count := func(name string, errs ...error) {
		if err := errors.Join(errs...); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		after := reads()
		work[name] = readCounts{rows: after.rows - before.rows, pages: after.pages - before.pages}
		before = after
	}
	all := func(peer.ID) bool { return true }

	count("look up", errorOf(s.Find(storetest.MH(1))))
	count("add", tryWrite(s, long.Next("new", "m"), content, storetest.MH(1)))
	count("update", tryWrite(s, long.Next("1", "other"), storetest.Metadata))
	count("remove", tryWrite(s, long.Next("2", ""), storetest.Removal))
	count("list the providers", errorOf(s.Providers()), errorOf(s.ProvidersByPublisher()))
	count("report the counts", errorOf(s.Counts()))
	count("report the roles", errorOf(s.RoleStates()))
	count("report unassigned content", errorOf(s.Inventory.Unassigned(t.Context(), all)))
	count("freeze", s.Freeze(storetest.Time))
	count("hand off", s.CloseRoles([]peer.ID{"long"}, storetest.Time))
	count("release", errorOf(s.Release("released")))
	count("remove a provider", errorOf(s.RemoveProvider("removed")))

	// These prove that the test would notice a scan.
	count("scan the records", lastErrorOf(s.Metering(t.Context())))
	count("scan the postings", s.ScanKeysFrom(0, func(uint64) bool { return true }))
	return work
}

func errorOf[T any](_ T, err error) error { return err }

func lastErrorOf[T, U any](_ T, _ U, err error) error { return err }
