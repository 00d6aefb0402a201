package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// moveAll advances all checkpoints as far as possible.
func moveAll(s *Store) error { return chains.MoveMarks(context.Background(), s.state) }

// job is an ad to be written.
type job struct {
	ad  Ad
	e   Effect
	mhs uint64 // number of the first of the ad's ten test multihashes
}

func (j job) put() []multihash.Multihash {
	if j.e.Kind == EffectRemove {
		return nil
	}
	return storetest.MHs(j.mhs, 10)
}

// TestCheckpointWithManyWritersOfOnePublisher writes the ads of one chain from several goroutines in arbitrary order, with one
// writer per record at a time. The result must be the same as applying them from oldest to newest.
func TestCheckpointWithManyWritersOfOnePublisher(t *testing.T) {
	const contexts, workers, n = 12, 4, 400
	cfg := testConfig(vfs.NewMem())
	cfg.Tuning.MoveRows = 5
	s, err := Open(cfg)
	storetest.Must(t, err)
	c, oracle := storetest.NewChain("pub", "prov"), openTest(t, vfs.NewMem())
	var queues [contexts][]job
	rng := storetest.Rand(t)
	var all []AdRef
	for i := range uint64(n) {
		k := rng.IntN(contexts)
		j := job{c.Next(fmt.Sprint(k), fmt.Sprint(i)), storetest.Content, i * 10}
		if rng.IntN(6) == 0 {
			j.e = storetest.Removal
		}
		j.e.Provider = &ProviderUpdate{Addrs: []string{string(j.ad.Metadata)}}
		queues[k], all = append(queues[k], j), append(all, j.ad.AdRef)
		write(t, oracle, j.ad, j.e, j.put()...)
	}
	storetest.Must(t, s.AddPending("pub", all))
	var wg sync.WaitGroup
	ready := make(chan []job, contexts)
	for _, q := range queues {
		rng.Shuffle(len(q), func(a, b int) { q[a], q[b] = q[b], q[a] })
		ready <- q
	}
	close(ready)
	for w := range workers {
		rng := rand.New(rand.NewPCG(uint64(w), 1))
		wg.Go(func() {
			for q := range ready {
				for _, j := range q {
					if _, err := tryWrite(s, j.ad, j.e, j.put()...); err != nil {
						t.Error(err)
					}
					if rng.IntN(8) == 0 {
						if err := s.SetTrouble("pub", all[rng.IntN(n)], Trouble{Attempts: 3, Reason: "refused"}); err != nil {
							t.Error(err)
						}
					}
				}
			}
		})
	}
	wg.Wait()
	storetest.Must(t, moveAll(s), checkInvariants(s))
	if p := s.Progress("pub"); p.Mark != all[n-1] || p.AppliedCount != 0 || p.Pending != 0 {
		t.Errorf("progress: mark %d, %d above, %d pending", p.Mark.Pos, p.AppliedCount, p.Pending)
	}
	for i := range uint64(n) {
		want, got := found(t, oracle, storetest.MH(i*10)), found(t, s, storetest.MH(i*10))
		if fmt.Sprint(want) != fmt.Sprint(got) {
			t.Fatalf("multihash of ad %d: found %v, want %v", i, got, want)
		}
	}
	a, _, err := s.Provider("prov")
	b, _, err2 := oracle.Provider("prov")
	if err != nil || err2 != nil || a.LastAd != b.LastAd || !slices.Equal(a.Addrs, b.Addrs) {
		t.Errorf("provider %+v, want %+v", a, b)
	}
	counts, wantCounts := s.state.CurrentCounts(), oracle.state.CurrentCounts()
	if counts.Records != wantCounts.Records || counts.Postings != wantCounts.Postings {
		t.Errorf("counts %+v, want %+v", counts, wantCounts)
	}
	storetest.Must(t, s.Close())
}
