package chains_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/google/go-cmp/cmp"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func announcedOf(t *testing.T, s *open.Layers) []rows.Announced {
	t.Helper()
	all, err := s.Chains.Announced()
	storetest.Must(t, err)
	return all
}

func announce(t *testing.T, s *open.Layers, a rows.Announced) engine.Seq {
	t.Helper()
	seq, err := s.Chains.SetAnnounced(a)
	storetest.Must(t, err)
	return seq
}

func TestAnnouncedHeadIsKeptUntilDropped(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	first := rows.Announced{Publisher: "a", Head: storetest.CID(1), Addrs: []string{"/ip4/1.2.3.4"}, Time: storetest.Time}
	second := rows.Announced{Publisher: "a", Head: storetest.CID(2), Addrs: nil, Time: storetest.Time.Add(time.Second)}
	other := rows.Announced{Publisher: "b", Head: storetest.CID(3), Addrs: nil, Time: storetest.Time}
	announce(t, s, first)
	announce(t, s, other)
	if diff := cmp.Diff([]rows.Announced{first, other}, announcedOf(t, s), equalCIDs); diff != "" {
		t.Error(diff)
	}
	seq := announce(t, s, second)
	s.SyncSoon()
	storetest.Must(t, s.WaitDurable(t.Context(), seq))
	s = storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	if diff := cmp.Diff([]rows.Announced{second, other}, announcedOf(t, s), equalCIDs); diff != "" {
		t.Error(diff)
	}
	// Neither call has an effect: the first names a different head, and the second an unknown publisher.
	storetest.Must(t, s.Chains.DropAnnounced("a", storetest.CID(1)), s.Chains.DropAnnounced("c", cid.Undef))
	if got := announcedOf(t, s); len(got) != 2 {
		t.Errorf("kept: %v", got)
	}
	storetest.Must(t, s.Chains.DropAnnounced("a", storetest.CID(2)), s.Chains.DropAnnounced("b", cid.Undef), storetest.Sound(s.State))
	var counted int
	storetest.Must(t, s.Read(func(tx *state.Tx) error {
		counted = tx.UnknownAnnounced()
		return nil
	}))
	if got := announcedOf(t, s); len(got) != 0 || counted != 0 {
		t.Errorf("kept: %v, counted %d", got, counted)
	}
}

var equalCIDs = cmp.Comparer(func(a, b cid.Cid) bool { return a.Equals(b) })

func TestAnnouncedHeadsAreBounded(t *testing.T) {
	slowtest.Mark(t)
	fs := vfs.NewMem()
	s := storetest.Open(t, fs)
	head := storetest.CID(1)
	for i := range chains.MaxAnnounced {
		announce(t, s, rows.Announced{Publisher: peer.ID(fmt.Sprint("publisher-", i)), Head: head})
	}
	storetest.Must(t, s.Close())
	s = storetest.Open(t, fs)
	if _, err := s.Chains.SetAnnounced(rows.Announced{Publisher: "one more", Head: head}); !errors.Is(err, rows.ErrFull) {
		t.Errorf("one more publisher: %v, want ErrFull", err)
	}
	announce(t, s, rows.Announced{Publisher: "publisher-7", Head: storetest.CID(2)})
	storetest.Must(t, s.Chains.SetPublisherAddrs("followed", []string{"/ip4/192.0.2.1/tcp/3104/http"}))
	// The limit does not apply to a publisher that the store already knows.
	announce(t, s, rows.Announced{Publisher: "followed", Head: head})
	storetest.Must(t, s.Chains.DropAnnounced("followed", cid.Undef))
	storetest.Must(t, s.Chains.DropAnnounced("publisher-8", cid.Undef))
	announce(t, s, rows.Announced{Publisher: "one more", Head: head})
	for name, a := range map[string]rows.Announced{
		"no publisher":   {Head: head},
		"no head":        {Publisher: "p"},
		"many addresses": {Publisher: "p", Head: head, Addrs: make([]string, chains.MaxAnnouncedAddrs+1)},
		"long address":   {Publisher: "p", Head: head, Addrs: []string{strings.Repeat("x", chains.MaxAnnouncedAddrBytes+1)}},
	} {
		if _, err := s.Chains.SetAnnounced(a); !errors.Is(err, rows.ErrInvalid) {
			t.Errorf("%s: %v, want ErrInvalid", name, err)
		}
	}
}

// TestAnnouncementsShareASync blocks one sync of the log, and meanwhile stores announces from many goroutines, each of which calls
// SyncSoon. A single further sync must make all of those announces durable.
func TestAnnouncementsShareASync(t *testing.T) {
	var counting atomic.Bool
	var syncs atomic.Int32
	blocked, released := make(chan struct{}), make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	s := storetest.Open(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		isSync := op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData
		if counting.Load() && isSync && strings.HasPrefix(op.Path, "data/log/") && syncs.Add(1) == 1 {
			close(blocked)
			<-released
		}
		return nil
	})))
	// Create the log segment first, because the sync that is part of its creation blocks commits.
	seq := announce(t, s, rows.Announced{Publisher: "earlier", Head: storetest.CID(1)})
	s.SyncSoon()
	storetest.Must(t, s.WaitDurable(t.Context(), seq))
	counting.Store(true)
	announce(t, s, rows.Announced{Publisher: "first", Head: storetest.CID(1)})
	s.SyncSoon()
	select {
	case <-blocked:
	case <-time.After(time.Minute):
		t.Fatal("SyncSoon did not sync the log")
	}

	const announces = 50
	var stored, durable sync.WaitGroup
	stored.Add(announces)
	for i := range announces {
		durable.Go(func() {
			seq, err := s.Chains.SetAnnounced(rows.Announced{Publisher: peer.ID(fmt.Sprint("publisher-", i)), Head: storetest.CID(1)})
			s.SyncSoon()
			stored.Done()
			if err == nil {
				err = s.WaitDurable(t.Context(), seq)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	stored.Wait()
	release()
	durable.Wait()
	if got := syncs.Load() - 1; got != 1 {
		t.Errorf("%d announces caused %d syncs of the log, want 1", announces, got)
	}
}

// TestSyncShortlySyncsTwentyTimesASecondAtMost checks the rate limit of SyncShortly. With many small publishers, syncing the disk after
// every ingest session would reduce the ingest rate by a fifth.
func TestSyncShortlySyncsTwentyTimesASecondAtMost(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	start := time.Now()
	for range 3 {
		seq, err := s.Chains.SetAnnounced(rows.Announced{Publisher: "publisher", Head: storetest.CID(1)})
		s.SyncShortly()
		storetest.Must(t, err, s.WaitDurable(t.Context(), seq))
	}
	if took := time.Since(start); took < 100*time.Millisecond {
		t.Errorf("three syncs within %v, want 50 ms between two", took)
	}
}
