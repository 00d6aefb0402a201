package joining

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/simnet"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

func TestStartBeforeTheNetworkKeepsTheAddresses(t *testing.T) {
	run(t, func(s *site) {
		pool := s.newPool(3)
		stop(pool...)
		for _, m := range pool {
			s.SetOffline(ip(m.number), true)
		}
		start(pool...)
		s.wantPool(pool...)
		for _, m := range pool {
			s.SetOffline(ip(m.number), false)
		}
		time.Sleep(settleTime)
		s.wantPool(pool...)
	})
}

func TestMachinesFindEachOtherAtNewAddresses(t *testing.T) {
	for name, tc := range map[string]struct{ numbers, join []int }{
		"one moves":         {numbers: []int{4, 2, 3}},
		"one stays":         {numbers: []int{4, 5, 3}},
		"all move":          {numbers: []int{4, 5, 6}, join: []int{4}},
		"two swap":          {numbers: []int{2, 1}},
		"two of three swap": {numbers: []int{2, 1, 3}},
		"three rotate":      {numbers: []int{2, 3, 1}},
	} {
		for order, startAll := range map[string]func(...*machine){"together": start, "in turn": startInTurn} {
			t.Run(name+", "+order, func(t *testing.T) {
				run(t, func(s *site) {
					pool := s.newPool(len(tc.numbers))
					stop(pool...)
					for i, m := range pool {
						m.number, m.cfg.Join = tc.numbers[i], addresses(tc.join...)
					}
					startAll(pool...)
					s.wantPool(pool...)
				})
			})
		}
	}
}

func startInTurn(machines ...*machine) {
	for _, m := range machines {
		start(m)
	}
}

func TestMistypedAddressIsNotListed(t *testing.T) {
	run(t, func(s *site) {
		pool := s.newPool(3)
		for _, wrong := range []int{9, 1} { // the address of nobody, and that of another member
			stop(pool[1])
			pool[1].cfg.Advertise = ip(wrong).String()
			start(pool[1])
			s.wantPool(pool...)
		}
	})
}

func TestNewMachineConfirmsTheAddressOfTheOnlySurvivor(t *testing.T) {
	run(t, func(s *site) {
		pool := s.newPool(2)
		stop(pool...)
		pool[0].number = 4
		added := s.newMachine(5, pool[0].copyToken(), 4)
		startInTurn(pool[0], added)
		added.wantMembers(pool[0], pool[1], added)
	})
}

func TestJoinChecksBothDirectionsWithEveryRunningMember(t *testing.T) {
	run(t, func(s *site) {
		pool := s.newPool(2)
		added := s.newMachine(3, pool[0].copyToken(), 1)
		for link, want := range map[simnet.Link]string{
			{From: ip(1), To: ip(3)}: "the pool cannot reach this machine",
			{From: ip(2), To: ip(3)}: "the pool cannot reach this machine",
			{From: ip(3), To: ip(2)}: "cannot reach a running member at its address, " + addresses(2)[0],
		} {
			s.Cut(link)
			start(added)
			added.wantRefusal(want)
			s.wantPool(pool...)
			s.Mend(func(simnet.Link) bool { return true })
		}
		stop(pool[1])
		start(added)
		added.wantMembers(pool[0], pool[1], added)
	})
}

func TestJoinChecksTheAddressOfTheFirstMachine(t *testing.T) {
	run(t, func(s *site) {
		first := s.newMachine(1, "")
		first.cfg.Advertise = ip(9).String()
		start(first)
		second := s.newMachine(2, first.copyToken(), 1)
		start(second)
		second.wantRefusal("restart that member with the right address in --advertise")
		stop(first)
		first.cfg.Advertise = ip(1).String()
		start(first, second)
		s.wantPool(first, second)
	})
}

func TestFailedStartChangesNeitherAddressesNorSettings(t *testing.T) {
	run(t, func(s *site) {
		pool := s.newPool(2)
		stop(pool[1])
		moved := *pool[1]
		moved.number = 4
		for _, m := range []*machine{s.newMachine(3, pool[0].copyToken(), 1), &moved} {
			m.cfg.Settings = map[string]json.RawMessage{"replication": json.RawMessage("1")}
			m.boot()
			member, err := membership.Open(s.Context(), m.cfg)
			s.check(err)
			time.Sleep(settleTime) // its store takes a while to fail
			s.check(member.Close())
			m.host.Kill()
		}
		start(pool[1])
		s.wantPool(pool...)
		if got := pool[0].member.Directory().Settings; len(got) > 0 {
			s.Errorf("the pool has the settings %s, want none", got)
		}
	})
}
