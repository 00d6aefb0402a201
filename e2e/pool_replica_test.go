package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
)

// untilSpare waits until a frontend can do without any one of n indexers.
func untilSpare(t testing.TB, metricsURL string, n int) {
	t.Helper()
	eventually(t, "the frontend knows the replicas", func() error {
		a, err := get(metricsURL+"/metrics", "")
		if want := fmt.Sprintf("signpost_fanout_spare_backends %d\n", n); err == nil && !strings.Contains(string(a.body), want) {
			err = fmt.Errorf("its metrics lack %q", want)
		}
		return err
	})
}

// lastAdvertisement returns the LastAdvertisement that a server reports for a provider, or cid.Undef.
func lastAdvertisement(base string, provider peer.ID) (cid.Cid, error) {
	a, err := get(base+"/providers/"+provider.String(), asJSON)
	if err != nil || a.status != http.StatusOK {
		return cid.Undef, err
	}
	var info find.ProviderInfo
	if err := json.Unmarshal(a.body, &info); err != nil {
		return cid.Undef, err
	}
	if info.Replica != nil {
		return cid.Undef, errors.New("the pool's answer has the progress of one replica")
	}
	return info.LastAdvertisement, nil
}

// TestAFailedReplicaIsInvisible kills or suspends one of two replicas during continuous ingest. Frontends with and
// without the index secret keep answering 200 and 404, and new content is still reported as indexed.
func TestAFailedReplicaIsInvisible(t *testing.T) {
	t.Parallel()
	for name, signal := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "suspended": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, frontends, known := startRestarted(t)
			keepPublishing(t, p)
			observer := spawn(t, p.dir, "observer", "frontend", "--listen", anyPort, "--assigner", p.announce, "--listen-metrics", anyPort).ready()
			untilSpare(t, observer.Metrics, 2)
			load := askContinuously(t, frontends, known, multihashes("nobody has it", 50))
			eventually(t, "two polling rounds", func() error { return load.more(1200) })
			before := load.unavailable.Load()

			failed := p.indexers[0]
			failed.signal(signal)
			if signal == syscall.SIGSTOP {
				defer failed.kill()
			}
			eventually(t, "lookups after the failure", func() error { return load.more(1000) })
			load.stop()
			t.Logf("first 5 s: %d lookups were 503", load.unavailable.Load()-before)

			load = askContinuously(t, frontends, known, multihashes("nobody has it", 50))
			b := newLedger(t, "new after the failure")
			b.publish(4)
			b.announce(p.announce)
			untilIndexed(t, observer.HTTP, b.head)
			load.stop()
			b.want.mustFind(t, observer.HTTP, "content that was published after the failure")
			eventually(t, "a warning about the failed indexer, and no critical condition", func() error {
				a, err := get(observer.Metrics+"/signpost/v1/health", asJSON)
				if body := string(a.body); err == nil && (!strings.Contains(body, "backend-down") || strings.Contains(body, "no-quorum")) {
					err = fmt.Errorf("got %s", body)
				}
				return err
			})
			if !load.good() {
				t.Errorf("after the first 5 s: %s", load)
			}
		})
	}
}

// TestTheOnlyReplicaOfAnAdvertisementIsNeverLost has one indexer of a replicated pool ingest an advertisement that the
// other can never fetch. The pool reports it only when frontends know that, so the crash of that indexer gives 503.
func TestTheOnlyReplicaOfAnAdvertisementIsNeverLost(t *testing.T) {
	t.Parallel()
	for _, report := range []string{"status", "provider"} {
		t.Run(report, func(t *testing.T) {
			t.Parallel()
			p, frontends, _ := startRestarted(t)
			b := newLedger(t, "that goes away")
			b.publish(4)
			b.announce(p.announce)
			p.twoCopies(t, []*ledger{b})
			ahead, behind := p.indexers[0], p.indexers[1]
			eventually(t, "the indexer knows the number of replicas", func() error {
				c, err := ahead.coverage()
				if err == nil && c.Replicas != 2 {
					err = fmt.Errorf("it reports %d", c.Replicas)
				}
				return err
			})
			behind.kill()
			b.publish(4)
			b.announce(p.announce)
			untilIndexed(t, ahead.Ingest, b.head)
			b.leave()
			behind.restart()

			// The crash follows the first report, whichever server gives it.
			eventually(t, "the pool reports the advertisement", func() error {
				for _, base := range append(frontends, p.announce) {
					status, _ := getAdStatus(base, b.head)
					last, err := lastAdvertisement(base, b.id)
					if err != nil {
						return err
					}
					if report == "status" && status.Indexed || report == "provider" && last == b.head {
						return nil
					}
				}
				return errors.New("not yet")
			})
			ahead.kill()
			only := b.ads[1].mhs[0]
			for _, base := range frontends {
				if err := miss(base, only, http.StatusServiceUnavailable, ahead.Find); err != nil {
					t.Errorf("content that only the crashed indexer has, at %s: %v", base, err)
				}
			}
			ahead.restart()
			for _, base := range frontends {
				b.want.mustRecover(t, base, "after the indexer has returned")
			}
		})
	}
}

// TestAReplicaReplacesAFrozenIndexer checks that answers stay complete without a frozen indexer, and that the loss of
// the second replica is a 503.
func TestAReplicaReplacesAFrozenIndexer(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	p := startPool(t, dir, 2, "--replication", "2")
	fe := spawn(t, dir, "frontend-2", "frontend", "--listen", anyPort, "--pool", p.file, "--listen-metrics", anyPort).ready()
	b := newLedger(t, "two copies")
	for range 3 {
		b.publish(20)
	}
	b.announce(p.announce)
	p.twoCopies(t, []*ledger{b})
	untilSpare(t, fe.Metrics, 2)
	commandOK(t, "freeze", "--admin", p.indexers[0].Admin)
	untilSpare(t, fe.Metrics, 1) // the other one is now the only indexer that ingests
	unknown := multihashes("nobody has a copy", 1)[0]
	p.indexers[0].kill()
	b.want.mustFind(t, fe.HTTP, "with one of two indexers")
	eventually(t, "a miss is 404", func() error { return miss(fe.HTTP, unknown, http.StatusNotFound, "") })
	p.indexers[0].restart()
	p.indexers[1].kill()
	eventually(t, "a miss is 503 without the only indexer that ingests", func() error {
		return miss(fe.HTTP, unknown, http.StatusServiceUnavailable, p.indexers[1].Find)
	})
}

// miss asks for what nobody has, and reports nil if the answer is as it should be.
func miss(base string, mh multihash.Multihash, status int, missing string) error {
	a, err := get(base+"/multihash/"+mh.B58String(), asJSON)
	if err == nil && (a.status != status || !strings.Contains(a.header.Get(find.HeaderPartial), missing) || missing == "" && a.header.Get(find.HeaderPartial) != "") {
		err = fmt.Errorf("%d, missing %q; want %d, missing %q", a.status, a.header.Get(find.HeaderPartial), status, missing)
	}
	return err
}

// TestContentOfANewMemberIsFoundWhenItIsReported gives a publisher to an indexer that has just joined. Frontends learn of
// the indexer by polling, and must have done so before the assigner reports the content as indexed.
func TestContentOfANewMemberIsFoundWhenItIsReported(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	p := startPool(t, dir, 1)
	joining := startIndexer(t, dir, "joining", "--assigned-only")
	frontend := spawn(t, dir, "follower", "frontend", "--listen", anyPort, "--assigner", p.announce).ready().HTTP
	settled(t, []string{frontend})
	commandOK(t, "freeze", "--admin", p.indexers[0].Admin)
	b := newLedger(t, "on a new member")
	b.publish(4)
	commandOK(t, append([]string{"pool", "add", "--admin", p.admin}, strings.Fields(poolLine(joining))...)...)
	b.announce(p.announce)
	untilIndexed(t, p.announce, b.head)
	b.want.mustFind(t, frontend, "directly after the report")
}
