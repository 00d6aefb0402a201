package tracker

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker/trackertest"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// fixedPool is a Pool whose members do not change.
type fixedPool struct {
	members  []*Member
	coverage atomic.Pointer[Coverage]
}

func newFixedPool(members ...*Member) *fixedPool {
	p := &fixedPool{members: members}
	p.coverage.Store(new(Coverage))
	return p
}

func (p *fixedPool) Members() []*Member  { return p.members }
func (p *fixedPool) Coverage() *Coverage { return p.coverage.Load() }

func (p *fixedPool) SetHoldings(all []Holdings) {
	p.coverage.Store(NewReports(all).Evaluate(p.members, p.Coverage(), time.Now()))
}

func newMember(name string, t Teller) *Member {
	return &Member{Name: name, Teller: t, Liveness: new(Liveness)}
}

func TestAbsenceEndsReservesAndIsFollowedByAReturn(t *testing.T) {
	for name, absence := range map[string]func(*Holdings){
		"a restart":     func(h *Holdings) { h.process = "new" },
		"a missed poll": func(h *Holdings) { h.silent = true },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newFixedPool(newMember("a", nil), newMember("b", nil))
				poll := func(change func(*Holdings)) []Reserve {
					a, b := replica("a", time.Now(), "p:x5"), replica("b", time.Now(), "p:x5")
					a.Coverage.Rules, b.Coverage.Rules = "rules", "rules"
					if change != nil {
						change(&a)
					}
					p.SetHoldings([]Holdings{a, b})
					return p.Coverage().FindReserves(p.members, time.Now())
				}
				poll(nil)
				time.Sleep(holdings.ReportedAfter)
				if got := poll(nil); len(got) != 2 {
					t.Errorf("before the absence: got the reserves %v, want two", got)
				}
				if got := poll(absence); len(got) > 0 {
					t.Errorf("got the reserves %v, want none", got)
				}
				poll(nil)
				if a, b := p.members[0].HasReturned(), p.members[1].HasReturned(); !a || b {
					t.Errorf("HasReturned: got %v for a and %v for b, want true and false", a, b)
				}
			})
		})
	}
}

// BenchmarkCoverageRound measures the CPU of one polling round without I/O, for 100,000 publishers on 100 indexers.
func BenchmarkCoverageRound(b *testing.B) {
	const indexers, publishers = 100, 100_000
	own := make(map[string]Holdings)
	var members []*Member
	for i := range indexers {
		h := replica(fmt.Sprint("indexer-", i), time.Now().Add(time.Hour), "")
		for p := range publishers {
			if p%indexers == i || (p+1)%indexers == i {
				h.Coverage.Publishers = append(h.Coverage.Publishers, trackertest.Publisher(fmt.Sprintf("publisher-%d:x5", p)))
			}
		}
		own[h.Backend] = h
		members = append(members, newMember(h.Backend, nil))
	}
	pool := newFixedPool(members...)
	var previous map[string]Holdings
	for b.Loop() {
		previous = chooseReports(own, nil, previous, time.Now())
		pool.SetHoldings(slices.Collect(maps.Values(previous)))
		pool.Coverage().CountSpare(time.Now()) // compares the content of the backends
	}
}
