package e2e

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// lastWithoutForgetting is the last release in which each indexer expires publishers on its own, and in which an abandoned branch moves
// only with the whole chain. Unlike lastWithoutRanges, it can divide a replica among machines.
const lastWithoutForgetting = "79d0f24d"

// TestUpgradeRecoversGrownPools lets an older release grow a pool through three generations of frozen machines, and leaves the pool in a
// state that the older release cannot repair. After the upgrade, the operator only adds the machines that health asks for. All
// content must then be findable and replicated, and a frozen machine must be replaceable. No lookup may get a wrong answer.
func TestUpgradeRecoversGrownPools(t *testing.T) {
	t.Parallel()
	older := os.Getenv(olderEnv)
	if older == "" || !strings.HasPrefix(os.Getenv(olderCommitEnv), lastWithoutForgetting) {
		t.Skip("it needs a particular older binary in " + olderEnv + "; run make upgrade FROM=" + lastWithoutForgetting)
	}

	// The older release cannot restore the replicas of a forked chain that fits on no single machine.
	t.Run("fork-and-lost-machine", func(t *testing.T) {
		t.Parallel()
		p := startOutgrownPool(t, older, 2)
		p.addGeneration()
		p.publishAds(2, 100)
		p.awaitFound()
		p.fork(len(p.chain.Ads) - 3)
		p.awaitFound()
		p.addGeneration()
		p.addGeneration()
		p.destroy(1)
		p.upgradeAndDrain(p.machines[1]) // it has the abandoned branch
	})

	// The owners have not read the fork point, so the older release stores the chain again, until they are frozen too.
	t.Run("fork-before-handoff", func(t *testing.T) {
		t.Parallel()
		p := startOutgrownPool(t, older, 2)
		p.addGeneration()
		p.addGeneration()
		p.fork(p.newestRemoval) // the frozen machines of that generation have later advertisements
		p.awaitFrozen(p.machines...)
		p.upgradeAndDrain(p.machines[2]) // it has a part of the abandoned branch
	})

	// The owners delete the publisher's content, the frozen machines only hide it, and all keep their ranges.
	t.Run("expired", func(t *testing.T) {
		t.Parallel()
		p := startOutgrownPool(t, older, 2,
			"--poll-interval", "2s", "--poll-retry", "1s", "--deactivate-after", "10s", "--remove-after", "15s")
		departed := harness.NewLedger(t, "departed")
		for range 3 {
			departed.Publish(100)
			departed.Announce(p.machines[0].HTTP)
			p.await("the older release finds the second publisher", func() error { return departed.Want.CheckBatches(p.machines[0].HTTP) })
			p.addGeneration()
		}
		departed.Leave()
		p.awaitLogged(p.machines[len(p.machines)-1], "unresponsive publisher removed")
		p.upgradeAndDrain(p.machines[1])

		p.await("the pool forgets the expired publisher", func() error { return p.checkForgotten(departed.ID) })
		departed.Addr = departed.Serve(ipnihttp.NewHandler(departed.Mem))
		departed.Announce(p.machines[0].HTTP)
		p.await("the content of the returned publisher is found", func() error { return departed.Want.CheckBatches(p.machines[0].HTTP) })
	})
}

// addGeneration publishes until the newest machines are frozen, and adds machines that take over from them. It also removes the oldest
// content.
func (p *outgrownPool) addGeneration() {
	p.publishAds(6, machineEntries/10)
	p.chain.WithdrawOldest()
	p.newestRemoval = len(p.chain.Ads) - 1
	p.publishUntilFrozen(p.machines[len(p.machines)-p.replicas:]...)
	successors := p.add(p.replicas)
	p.publishAds(1, 100)
	p.awaitStored(100, successors...)
	p.awaitFound()
}

// awaitFound announces the chain, and waits until the pool finds its content.
func (p *outgrownPool) awaitFound() {
	p.announce()
	p.await("the content is found", p.checkFound)
}

// newestAdOn returns the index of the newest advertisement whose content a machine stores, or -1.
func (p *outgrownPool) newestAdOn(m *smallMachine) int {
	for n, ad := range slices.Backward(p.chain.Ads) {
		if len(ad.Multihashes) > 0 && m.stores(ad) {
			return n
		}
	}
	return -1
}

// fork makes the publisher continue from its n-th advertisement. The content of the abandoned branch must stay findable, so the expected
// results keep it.
func (p *outgrownPool) fork(n int) {
	p.chain.SetHead(p.chain.Ads[n].CID)
	p.publishAds(1, 100)
	p.announce()
}

// upgradeAndDrain upgrades all machines under checked lookups, waits for all replicas, and then replaces one machine.
func (p *outgrownPool) upgradeAndDrain(drained *smallMachine) {
	load, stopLookups := p.startLookups()
	p.endPhase(load, "before the upgrade")
	p.upgradeAll()
	p.endPhase(load, "during the upgrade")
	p.followHealth()
	p.endPhase(load, "during the recovery")
	p.replace(drained)
	p.checkReplicas()
	p.endPhase(load, "during the drain")
	stopLookups()
	p.checkIngest()
	p.checkRemovals()
}

// checkRemovals removes the newest content of each machine. Every machine must apply that, including the frozen ones.
func (p *outgrownPool) checkRemovals() {
	removed := make(map[int]bool)
	for _, m := range p.machines {
		if n := p.newestAdOn(m); n >= 0 {
			removed[n] = true
		}
	}
	for n := range removed {
		p.chain.Withdraw(n)
	}
	p.awaitFound()
	for _, m := range p.machines {
		p.await(m.Name+" applies the removals", func() error {
			for n := range removed {
				if ad := p.chain.Ads[n]; m.stores(ad) {
					return fmt.Errorf("it still has %s", ad.Name)
				}
			}
			return nil
		})
	}
}

// replace adds an empty machine, and then drains and removes m.
func (p *outgrownPool) replace(m *smallMachine) {
	p.add(1)
	p.machines[0].runOK("pool", "drain", m.ID)
	p.await("the drain ends", func() error {
		if r := p.machines[0].Run(p.t, "pool", "remove", "--dry-run", m.ID); r.Code != 0 {
			return errors.New(r.Stderr)
		}
		return nil
	})
	p.machines[0].runOK("pool", "remove", m.ID)
	m.Daemon.Kill() // a removed machine exits, and may already have done so
	p.machines = slices.DeleteFunc(slices.Clone(p.machines), func(other *smallMachine) bool { return other == m })
}

func (p *outgrownPool) awaitLogged(m *smallMachine, message string) {
	p.await(m.Name+" logs "+message, func() error {
		log, err := os.ReadFile(m.Stderr)
		if err == nil && !strings.Contains(string(log), message) {
			err = errors.New("the log lacks the message")
		}
		return err
	})
}

// checkForgotten returns an error if any machine has a role for the publisher.
func (p *outgrownPool) checkForgotten(publisher peer.ID) error {
	for _, m := range p.machines {
		roles, err := m.api.Roles(p.t.Context(), "")
		if err != nil {
			return err
		}
		if slices.ContainsFunc(roles.Publishers, func(r admin.PublisherRole) bool { return r.Publisher == publisher }) {
			return fmt.Errorf("%s still has a role", m.Name)
		}
	}
	return nil
}
