package e2e

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const (
	// olderCommitEnv is the environment variable that holds the commit of the binary in olderEnv.
	olderCommitEnv = "SIGNPOST_OLDER_COMMIT"
	// lastWithoutRanges is the last release that hands off and copies only whole chains.
	lastWithoutRanges = "ccc7b2d7"
)

// TestUpgradeRecoversOutgrownPools lets an older release fill a pool with duplicates.
// After the upgrade, the operator only adds the machines that health asks for. All content must then be findable and replicated, and the freed
// space must be usable. Almost no duplicates may remain, unless the old stores have divided their contexts differently. No lookup may get a
// wrong answer.
func TestUpgradeRecoversOutgrownPools(t *testing.T) {
	t.Parallel()
	older := os.Getenv(olderEnv)
	if older == "" || !strings.HasPrefix(os.Getenv(olderCommitEnv), lastWithoutRanges) {
		t.Skip("it needs a particular older binary in " + olderEnv + "; run make upgrade FROM=" + lastWithoutRanges)
	}
	for _, state := range []struct {
		name     string
		replicas int
		create   func(*outgrownPool)
		// isDivided is true if the old stores divide the contexts differently. The migration then keeps and replicates all of their records.
		isDivided bool
	}{
		{"first-sync", 1, outgrowFirstSync, false},
		{"gap", 2, outgrowChainWithGap, false},
		{"lost-entries", 2, handOffLostEntries, false},
		{"lost-machine", 2, loseFrozenMachine, false},
		{"skip", 2, skipWithEqualReplicas, true},
	} {
		t.Run(state.name, func(t *testing.T) {
			t.Parallel()
			p := startOutgrownPool(t, older, state.replicas)
			state.create(p)
			load, stopLookups := p.startLookups()
			p.endPhase(load, "before the upgrade")
			oldEntries := p.storedEntries()
			p.upgradeAll()
			p.endPhase(load, "during the upgrade")
			p.followHealth()
			p.endPhase(load, "during the recovery")
			limit := int(maxStoredRatio * float64(p.neededEntries()))
			if state.isDivided {
				limit = p.replicas * oldEntries
			}
			p.awaitCleanup(limit)
			p.endPhase(load, "during the cleanup")
			p.checkReplicas()
			load.endPhase("at the end")
			stopLookups()
			p.checkIngest()
		})
	}
}

// outgrowFirstSync fills two machines with the same newest advertisements of a chain that fits on neither.
func outgrowFirstSync(p *outgrownPool) {
	const ads = 100
	p.delay.Store(int64(100 * time.Millisecond))
	p.publishAds(ads, machineEntries*5/2/ads)
	p.announce()
	p.awaitFrozen(p.machines...)
	p.awaitFrozen(p.add(1)...)
	p.delay.Store(0)
	if p.checkFound() == nil {
		p.t.Fatal("the older release finds all content, so this test proves nothing")
	}
}

// outgrowChainWithGap fills two pairs of machines with the same content, because the chain has no checkpoint.
func outgrowChainWithGap(p *outgrownPool) {
	p.publishAds(8, machineEntries/10)
	p.lose(0, p.chain.Ads[0].CID)
	p.publishUntilFrozen(p.machines...)
	p.publishUntilFrozen(p.add(2)...)
}

// publishUntilFrozen publishes a tenth of a machine's capacity every second, until the machines are frozen.
func (p *outgrownPool) publishUntilFrozen(machines ...*smallMachine) {
	p.awaitStored(machineEntries/2, machines...)
	for tick := time.Tick(time.Second); slices.ContainsFunc(machines, func(m *smallMachine) bool { return !m.isFrozen() }); <-tick {
		if len(p.chain.Ads) > 100 {
			p.t.Fatal("the machines do not freeze:", p.describe())
		}
		p.publishAds(1, machineEntries/10)
		p.announce()
	}
}

// handOffLostEntries makes three pairs of machines store what follows an advertisement whose entries are lost.
func handOffLostEntries(p *outgrownPool) {
	const entries = 100
	p.publishAds(6, entries)
	p.lose(2, p.chain.Entries(p.chain.Ads[2].Multihashes, 1000)[0])
	p.awaitStored(5*entries, p.machines...)
	for n := range 2 {
		p.freeze(p.machines[2*n:]...)
		p.publishAds(2, entries)
		p.awaitStored((5+2*n)*entries, p.add(2)...)
	}
}

// loseFrozenMachine spreads each replica over three machines, and destroys one. An owner then copies the whole chain until it freezes.
func loseFrozenMachine(p *outgrownPool) {
	const entries = machineEntries * 8 / 10
	owners := p.machines
	for range 2 {
		p.publishAds(4, entries/4)
		p.awaitStored(entries, owners...)
		p.freeze(owners...)
		owners = p.add(2)
	}
	p.publishAds(1, 100)
	p.awaitStored(100, owners...)
	harness.Eventually(p.t, "the pool is redundant", p.checkSurvival)
	p.destroy(1)
	p.awaitAnyFrozen(owners)
}

// skipWithEqualReplicas skips a gap at one replica. The other then copies the content that it already has, and freezes.
func skipWithEqualReplicas(p *outgrownPool) {
	const entries = machineEntries / 9
	p.publishAds(8, entries)
	p.lose(0, p.chain.Ads[0].CID)
	p.awaitStored(7*entries, p.machines...)
	first := p.machines[0]
	harness.Eventually(p.t, "one replica skips the gap", func() error {
		r := first.Run(p.t, "ad", "skip", "--publisher", p.chain.ID.String(), p.chain.Ads[0].CID.String(), "--admin", first.Pool)
		if r.Code != 0 {
			return fmt.Errorf("exit code %d: %s", r.Code, r.Stderr)
		}
		return nil
	})
	p.awaitAnyFrozen(p.machines)
}

// upgradeAll stops all machines, and starts them with the current binary.
func (p *outgrownPool) upgradeAll() {
	p.older = ""
	var daemons []*harness.Process
	for _, m := range p.machines {
		m.member.HTTP.CloseIdleConnections()
		m.Client = ""
		daemons = append(daemons, m.Process)
	}
	upgradeTogether(daemons...)
}

// followHealth adds the machines that health asks for, until all content is findable and replicated.
func (p *outgrownPool) followHealth() {
	// An operator does not react to a request that ends within seconds, for example while a new machine is still joining.
	const reactionTime = 15 * time.Second
	satisfied := time.Now()
	p.await("the pool recovers", func() error {
		report, err := p.health()
		needed := report.Needed.Count()
		if needed == 0 {
			satisfied = time.Now()
			return errors.Join(err, p.checkSurvival(), p.checkFound())
		}
		if time.Since(satisfied) > reactionTime && p.started+needed <= maxMachines {
			p.add(needed)
			satisfied = time.Now()
		}
		return fmt.Errorf("health asks for %d machines", needed)
	})
}

// awaitCleanup waits until the pool has dropped its surplus down to a number of entries, and has freed the space.
func (p *outgrownPool) awaitCleanup(limit int) {
	p.await("the duplicates are deleted", func() error {
		if stored, needed := p.storedEntries(), p.neededEntries(); stored < needed || stored > limit {
			return fmt.Errorf("the stores have %d entries, want %d to %d", stored, needed, limit)
		}
		return nil
	})
	for _, m := range p.machines {
		if m.isPaused { // an operator's freeze never ends automatically
			m.runOK("unfreeze")
		}
		p.await(m.Name+" frees the space", func() error {
			if live, all := m.entries(); m.isFrozen() && (live == 0 || all > 2*live) {
				return fmt.Errorf("it is still frozen, with %d entries and %d deleted ones", live, all-live)
			}
			return nil
		})
	}
}

// storedEntries returns the number of live entries in all stores.
func (p *outgrownPool) storedEntries() (entries int) {
	for _, m := range p.machines {
		live, _ := m.entries()
		entries += live
	}
	return entries
}

// neededEntries returns the number of entries in all replicas of the chain.
func (p *outgrownPool) neededEntries() (entries int) {
	for _, ad := range p.chain.Ads {
		if !ad.Gone {
			entries += len(ad.Multihashes) * p.replicas
		}
	}
	return entries
}

// checkReplicas looks up all entries in the pool, and counts the machines that have each advertisement's content.
func (p *outgrownPool) checkReplicas() {
	p.await("the pool is redundant", p.checkSurvival)
	p.await("all entries are found", func() error { return p.chain.Want.CheckBatches(p.machines[0].HTTP) })
	for _, ad := range p.chain.Ads {
		lacking := slices.DeleteFunc(slices.Clone(p.machines), func(m *smallMachine) bool { return m.stores(ad) })
		if got := len(p.machines) - len(lacking); !ad.Gone && len(ad.Multihashes) > 0 && got < p.replicas {
			p.t.Errorf("%s has %d replicas, want %d", ad.Name, got, p.replicas)
		}
	}
}

// checkIngest publishes an addition, and the removal of the oldest content.
func (p *outgrownPool) checkIngest() {
	p.publishAds(1, 100)
	p.chain.WithdrawOldest()
	p.announce()
	p.await("the pool applies new advertisements", p.checkFound)
}
