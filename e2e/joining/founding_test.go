package joining

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/simnet"
)

const expectedHere = "expects a member at this address"

func TestSameSettingsCreateOnePoolThatAReinstalledMachineRejoins(t *testing.T) {
	for name, join := range map[string][]string{
		"all machines":      addresses(1, 2, 3),
		"the first machine": addresses(1),
		"one name for all":  {"pool.example:3002"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(s *site) {
				s.SetName("pool.example", ip(1), ip(2), ip(3))
				token := s.newToken()
				install := func(number int) *machine {
					m := s.newMachine(number, token)
					m.cfg.Join = join
					return m
				}
				pool := []*machine{install(1), install(2), install(3)}
				start(pool...)
				s.wantPool(pool...)
				for i := range pool {
					stop(pool[i])
					pool[i] = install(i + 1)
					start(pool[i])
					s.wantPool(pool...)
				}
			})
		})
	}
}

func TestEmptyMachinesWaitForOneThatMayHaveTheIndex(t *testing.T) {
	run(t, func(s *site) {
		original := s.newPool(1)[0]
		stop(original)
		second, third := s.newMachine(2, original.copyToken(), 1, 2, 3), s.newMachine(3, original.copyToken(), 1, 2, 3)
		start(second, third)
		time.Sleep(2 * time.Minute)
		second.wantWaiting()
		third.wantWaiting()
		start(original)
		s.wantPool(original, second, third)
	})
}

func TestMachineWithAnIndexFoundsThePool(t *testing.T) {
	run(t, func(s *site) {
		token := s.newToken()
		var pool []*machine
		for n := range 5 {
			pool = append(pool, s.newMachine(n+1, token, 1, 2, 3, 4, 5))
		}
		pool[2].addStandaloneIndex()
		start(pool...)
		s.wantPool(pool...)
	})
}

// addStandaloneIndex makes the data directory look like that of a standalone indexer.
func (m *machine) addStandaloneIndex() {
	m.hasContent = true
	m.site.check(os.MkdirAll(filepath.Join(m.cfg.Dir, "store"), 0o700))
	m.site.check(os.WriteFile(m.cfg.SecretFile, bytes.Repeat([]byte{1}, 32), 0o600))
}

func TestReinstalledMachineWithoutATokenDoesNotStart(t *testing.T) {
	run(t, func(s *site) {
		pool := s.newPool(3)
		stop(pool[0])
		s.Cut(simnet.Link{To: ip(1)}) // it is switched off for long enough to lose its role
		time.Sleep(2 * time.Minute)
		s.Mend(func(simnet.Link) bool { return true })
		reinstalled := s.newMachine(1, "")
		start(reinstalled)
		reinstalled.wantRefusal(expectedHere)

		stop(pool[1:]...)
		start(reinstalled)
		reinstalled.wantRefusal(expectedHere)

		reinstalled.cfg.Join, reinstalled.cfg.TokenFile = addresses(2), pool[1].copyToken()
		pool[0] = reinstalled
		start(pool...)
		s.wantPool(pool...)
	})
}

func TestReinstalledMachineWithAnOldTokenDoesNotStart(t *testing.T) {
	run(t, func(s *site) {
		pool := s.newPool(2)
		old := pool[0].copyToken()
		pool[0].rotateToken()
		stop(pool[0])
		listsAll, listsItself := s.newMachine(1, old, 1, 2), s.newMachine(1, old, 1)
		start(listsAll)
		listsAll.wantRefusal("newer join token")
		start(listsItself)
		listsItself.wantRefusal(expectedHere)
	})
}

func TestMachineThatBootsFirstWithoutItsDiskStopsWhenTheOthersReturn(t *testing.T) {
	run(t, func(s *site) {
		pool := s.newPool(2)
		for _, unmounted := range []*machine{s.newMachine(1, ""), s.newMachine(1, pool[0].copyToken(), 1)} {
			stop(pool...)
			unmounted.hasContent = true // as with --follow
			start(unmounted)
			start(pool[1])
			unmounted.wantExit(expectedHere)
			start(unmounted)
			unmounted.wantRefusal(expectedHere)
			start(pool[0])
			s.wantPool(pool...)
		}
	})
}

// The stranger in this test is a member of another pool, which once had a machine at the address of the index.
func TestStrangerCannotStopAnEstablishedIndex(t *testing.T) {
	for name, establish := range map[string]func(*site, *machine){
		"with content": func(_ *site, index *machine) {
			index.hasContent = true
			start(index)
			time.Sleep(10 * time.Minute)
		},
		"with a second machine": func(s *site, index *machine) {
			start(index)
			start(s.newMachine(3, index.copyToken(), 1))
		},
		"of a standalone indexer": func(_ *site, index *machine) { index.addStandaloneIndex() },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(s *site) {
				strangers := s.newPool(2)
				stop(strangers...)
				index := s.newMachine(1, "")
				establish(s, index)
				start(strangers[1])
				if index.cancel != nil {
					index.wantRunning()
				}
				stop(index)
				start(index)
				index.wantRunning()
			})
		})
	}
}

func TestJoinWithAWrongTokenDoesNotStopANewIndex(t *testing.T) {
	run(t, func(s *site) {
		index, mistaken := s.newMachine(1, ""), s.newMachine(2, s.newToken(), 1)
		start(index, mistaken)
		mistaken.wantRefusal("another pool")
		s.wantPool(index)
	})
}

func TestMemberRecoversItsDirectoryFromTheOthers(t *testing.T) {
	run(t, func(s *site) {
		pool := s.newPool(2)
		pool[0].rotateToken()
		for _, m := range pool {
			path := filepath.Join(m.cfg.Dir, "members.json")
			for _, damage := range []func() error{
				func() error { return os.Remove(path) },
				func() error { return os.Truncate(path, 20) },
			} {
				stop(m)
				s.check(damage())
				start(m)
				s.wantPool(pool...)
			}
		}
	})
}

func TestSingleMachineRecoversFromADamagedDirectoryAsAdvised(t *testing.T) {
	run(t, func(s *site) {
		m := s.newPool(1)[0]
		stop(m)
		s.check(os.Truncate(filepath.Join(m.cfg.Dir, "members.json"), 0))
		start(m)
		m.wantRefusal("or with its own")
		m.cfg.Join = addresses(1)
		start(m)
		s.wantPool(m)
	})
}
