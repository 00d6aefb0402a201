package store

import (
	"errors"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestFreezeSkipsOnlyAdsAfterCheckpoint writes ads concurrently with Freeze. The freeze may skip only ads that are newer than the ad
// reported as FrozenAt, because the indexer that takes over continues from that ad.
func TestFreezeSkipsOnlyAdsAfterCheckpoint(t *testing.T) {
	raceSkipped(t, func(s *Store, _ []peer.ID) error { return s.Freeze(storetest.Time) },
		func(s *Store, _ []peer.ID) error { return s.Unfreeze() })
}

// TestClosingSkipsOnlyAdsAfterCheckpoint is like TestFreezeSkipsOnlyAdsAfterCheckpoint, but uses CloseRoles instead of Freeze. CloseRoles
// stops the store from ingesting new content of the given publishers.
func TestClosingSkipsOnlyAdsAfterCheckpoint(t *testing.T) {
	raceSkipped(t, func(s *Store, ids []peer.ID) error { return s.CloseRoles(ids, storetest.Time) },
		func(s *Store, ids []peer.ID) error { return errors.Join(s.Open(ids, storetest.Time)...) })
}

func raceSkipped(t *testing.T, stop, goOn func(*Store, []peer.ID) error) {
	s := openTest(t, vfs.NewMem())
	var ids []peer.ID
	e := storetest.Content
	var chains []*storetest.Chain
	for i := range 8 {
		chains = append(chains, storetest.NewChain(publisherID(i), "prov"+publisherID(i)))
		ids = append(ids, publisherID(i))
	}
	storetest.Must(t, errors.Join(s.Open(ids, storetest.Time)...))
	rounds := 60
	switch {
	case *soak:
		rounds = 1000
	case testing.Short():
		rounds = 20
	}
	for range rounds {
		var wg sync.WaitGroup
		for _, c := range chains {
			write(t, s, c.Next("a", "m"), e, storetest.MH(1))
			wg.Go(func() {
				for {
					err := tryWrite(s, c.Next("a", "m"), e, storetest.MH(2))
					if err != nil {
						if !errors.Is(err, ErrFrozen) {
							t.Error(err)
						}
						return
					}
				}
			})
		}
		storetest.Must(t, stop(s, ids))
		wg.Wait()
		for i := range chains {
			p, _, err := s.Provider("prov" + publisherID(i))
			if err != nil || !p.FrozenAt.Defined() {
				t.Fatalf("frozen at %v, %v", p.FrozenAt, err)
			}
			if st, _, err := s.AdState(p.FrozenAt); err != nil || st.Verdict != Applied {
				t.Fatalf("the ad the chain is frozen at is %v, %v; want applied", st.Verdict, err)
			}
		}
		storetest.Must(t, goOn(s, ids))
		for _, c := range chains { // give up on the skipped ads, so that the checkpoint advances
			storetest.Must(t, s.SetMark(c.Publisher, c.Head))
		}
	}
}
