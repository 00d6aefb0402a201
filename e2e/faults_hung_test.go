package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// assignWithin is the time within which a new publisher must be assigned, even if other indexers are unresponsive.
const assignWithin = 5 * time.Second

// TestHungNodeNeverResponds makes an indexer unresponsive, by suspending it or by replacing it with a listener that accepts
// connections but never responds. New publishers must be assigned to other indexers within seconds. The indexer's own publishers
// must stay assigned during the grace period, and then move to other indexers, which fetch the entire chains from the publishers.
// After the indexer returns, each publisher must end up with one owner.
func TestHungNodeNeverResponds(t *testing.T) {
	// This test does not run in parallel with other tests, because it checks a time limit. Only its subtests run concurrently.
	for _, tc := range []struct {
		name string
		hang func(ix *harness.Indexer) (comeBack func())
	}{
		{"stopped", func(ix *harness.Indexer) func() {
			ix.Hang()
			return func() { ix.Signal(syscall.SIGCONT) }
		}},
		{"a listener in its place", func(ix *harness.Indexer) func() {
			ix.Kill()
			silent := listenSilently(ix.T, ix.Find, ix.Ingest, ix.Admin)
			return func() { silent.close(); ix.Restart() }
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			const grace = 3 * time.Second
			dir := harness.WorkDir(t)
			p := harness.StartPool(t, dir, 3, "--grace", grace.String(), "--journal", filepath.Join(dir, "journal"))
			b := harness.NewLedger(t, "on a node that hangs: "+tc.name)
			for range 3 {
				b.Publish(20)
			}
			b.Announce(p.Announce)
			hung := p.Owner(t, b.ID)
			harness.UntilDone(t, hung.Ingest, b.Chain)

			comeBack := tc.hang(hung)
			since := time.Now()
			b.Publish(20)
			b.Announce(p.Announce)
			fresh := newcomers(t, p, "right away "+tc.name, 2, hung)
			harness.Eventually(t, "the node is down to the assigner", func() error {
				return stateIs(p, hung, assigner.StateDown, assigner.StateLost)
			})
			fresh = append(fresh, newcomers(t, p, "once it is down "+tc.name, 3, hung)...)
			harness.Eventually(t, "its publisher has another owner", func() error {
				owners, err := harness.OwnersOf(p.Others(hung), b.ID)
				if err == nil && len(owners) != 1 {
					err = fmt.Errorf("%d owners", len(owners))
				}
				return err
			})
			if after := time.Since(since); after < grace {
				t.Errorf("its publisher was given away after %v, want not within %v", after, grace)
			}
			b.Publish(20)
			b.Announce(p.Announce)
			harness.UntilIndexed(t, ownerAmong(t, p, p.Others(hung), b.ID).Ingest, b.Head)
			b.Want.MustFind(t, ownerAmong(t, p, p.Others(hung), b.ID).Find, "at the new owner, from the publisher")

			comeBack()
			p.Owner(t, b.ID)
			b.Publish(20)
			b.Withdraw(1)
			b.Announce(p.Announce)
			harness.UntilIndexed(t, p.Owner(t, b.ID).Ingest, b.Head)
			harness.Eventually(t, "everything is found", func() error { return b.Want.Check(p.Frontend) })
			if owners, err := harness.OwnersOf(p.Indexers, b.ID); err != nil || len(owners) != 1 {
				t.Errorf("%d owners in the end, %v", len(owners), err)
			}
			p.MustEnd(t, fresh...)
		})
	}
}

// TestHungNodeLosesNewlyAssignedPublisher announces a publisher right after the least loaded indexer hangs, before the assigner can have
// noticed. Once the assigner's request to the hung indexer times out, another indexer must get the publisher. After the hung indexer
// resumes, only one owner may remain.
func TestHungNodeLosesNewlyAssignedPublisher(t *testing.T) {
	// This test is not parallel, because it checks a time limit.
	dir := harness.WorkDir(t)
	p := harness.StartPool(t, dir, 2, "--journal", filepath.Join(dir, "journal"))
	busy := harness.NewLedger(t, "on the node that goes on")
	busy.Publish(100)
	busy.Announce(p.Announce)
	goesOn := p.Owner(t, busy.ID)
	harness.UntilDone(t, goesOn.Ingest, busy.Chain)
	hung := p.Others(goesOn)[0]
	hung.Signal(syscall.SIGSTOP)
	b := harness.NewLedger(t, "new, and nobody knows yet")
	b.Publish(20)
	began := time.Now()
	b.Announce(p.Announce)
	ownerAmong(t, p, []*harness.Indexer{goesOn}, b.ID)
	took := time.Since(began)
	t.Logf("a publisher given to a node that had just hung was at another after %v", took.Round(time.Millisecond))
	if took > 2*assignWithin {
		t.Errorf("that took %v, want %v at most", took, 2*assignWithin)
	}
	hung.Signal(syscall.SIGCONT)
	b.Publish(20)
	b.Announce(p.Announce)
	harness.Eventually(t, "everything is found", func() error { return b.Want.Check(p.Frontend) })
	// Both indexers may own the publisher for a short time.
	harness.Eventually(t, "one of them owns it and has its newest ad", func() error {
		owners, err := harness.OwnersOf(p.Indexers, b.ID)
		if err != nil || len(owners) != 1 {
			return fmt.Errorf("%d owners, %w", len(owners), err)
		}
		s, err := harness.GetAdStatus(owners[0].Ingest, b.Head)
		if err == nil && !s.Indexed {
			err = fmt.Errorf("status %+v", s)
		}
		return err
	})
	p.MustEnd(t, busy)
}

// newcomers announces n new publishers. It checks that each is assigned within assignWithin to an indexer other than the one passed as the
// last argument.
func newcomers(t *testing.T, p *harness.Pool, name string, n int, but *harness.Indexer) (ledgers []*harness.Ledger) {
	t.Helper()
	for i := range n {
		b := harness.NewLedger(t, fmt.Sprintf("new, %s, %d", name, i))
		b.Publish(20)
		began := time.Now()
		b.Announce(p.Announce)
		ix := ownerAmong(t, p, p.Others(but), b.ID)
		if took := time.Since(began); took > assignWithin {
			t.Errorf("%s was assigned after %v, want within %v", name, took, assignWithin)
		}
		harness.UntilDone(t, ix.Ingest, b.Chain)
		ledgers = append(ledgers, b)
	}
	return ledgers
}

func ownerAmong(t *testing.T, p *harness.Pool, some []*harness.Indexer, publisher peer.ID) *harness.Indexer {
	t.Helper()
	return (&harness.Pool{Indexers: some}).Owner(t, publisher)
}

// stateIs returns nil if the assigner reports the indexer in one of the given states.
func stateIs(p *harness.Pool, ix *harness.Indexer, states ...assigner.State) error {
	a, err := harness.Get(p.Announce+assigner.PoolPath, "")
	if err != nil {
		return err
	}
	var page assigner.PoolPage
	if err := json.Unmarshal(a.Body, &page); err != nil {
		return err
	}
	for _, m := range page.Members {
		if m.Admin == ix.Admin {
			if !slices.Contains(states, m.State) {
				return fmt.Errorf("%s is %s: %s", ix.Name, m.State, m.Error)
			}
			return nil
		}
	}
	return fmt.Errorf("%s is not in the pool", ix.Name)
}

// silentListeners accept connections and never respond.
type silentListeners struct {
	lns   []net.Listener
	mu    sync.Mutex
	conns []net.Conn
	wg    sync.WaitGroup
}

func listenSilently(t testing.TB, urls ...string) *silentListeners {
	t.Helper()
	s := new(silentListeners)
	t.Cleanup(s.close)
	for _, u := range urls {
		ln, err := net.Listen("tcp", harness.HostPort(u))
		if err != nil {
			t.Fatal(err)
		}
		s.lns = append(s.lns, ln)
		s.wg.Go(func() {
			for {
				conn, err := ln.Accept()
				if err != nil {
					return
				}
				s.mu.Lock()
				s.conns = append(s.conns, conn)
				s.mu.Unlock()
			}
		})
	}
	return s
}

// close closes the listeners and their connections. It is idempotent.
func (s *silentListeners) close() {
	for _, ln := range s.lns {
		_ = ln.Close()
	}
	s.wg.Wait()
	for _, conn := range s.conns {
		_ = conn.Close()
	}
}

// TestRestartedAssignerKnowsOfANodeThatIsDown restarts the assigner while an indexer is unreachable. The assigner must learn about that
// indexer from the pool map, a list of all indexers and their publishers that is stored on every indexer. The assigner must not reassign
// the unreachable indexer's publisher, even when that publisher announces. It must still assign new publishers within seconds.
func TestRestartedAssignerKnowsOfANodeThatIsDown(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	p := harness.StartPool(t, dir, 3, "--journal", filepath.Join(dir, "journal"))
	b := harness.NewLedger(t, "on a node that is down")
	b.Publish(20)
	b.Publish(20)
	b.Announce(p.Announce)
	down := p.Owner(t, b.ID)
	harness.UntilDone(t, down.Ingest, b.Chain)
	for _, ix := range p.Others(down) {
		harness.Eventually(t, "the pool map is left", func() error { return mapNames(ix, down, b.ID) })
	}
	p.Assigner.Kill()
	down.Kill()
	harness.Client.CloseIdleConnections()
	p.RestartAssigner(t)
	b.Publish(20)
	b.Announce(p.Announce)
	fresh := newcomers(t, p, "after the restart", 3, down)
	harness.Eventually(t, "the node is down to the assigner", func() error { return stateIs(p, down, assigner.StateDown) })
	fresh = append(fresh, newcomers(t, p, "later", 2, down)...)
	if owners, err := harness.OwnersOf(p.Others(down), b.ID); err != nil || len(owners) != 0 {
		t.Errorf("the publisher of the node that is down was given to %d others, %v", len(owners), err)
	}
	down.Restart()
	harness.UntilIndexed(t, down.Ingest, b.Head)
	p.MustEnd(t, append(fresh, b)...)
}

// mapNames returns nil if the pool map stored on ix says that the given publisher is assigned to the indexer in the first argument.
func mapNames(ix *harness.Indexer, of *harness.Indexer, publisher peer.ID) error {
	m, err := ix.API().PoolMap(ix.T.Context())
	if err != nil {
		return err
	}
	for _, member := range m.Members {
		if member.ID.String() == of.ID && slices.ContainsFunc(member.Publishers, func(p admin.MappedPublisher) bool { return p.Publisher == publisher }) {
			return nil
		}
	}
	return fmt.Errorf("the map of %s does not name it", ix.Name)
}
