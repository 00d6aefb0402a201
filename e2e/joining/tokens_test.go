package joining

import "testing"

func TestMachineThatMissedRotationsAcceptsNewerMembers(t *testing.T) {
	run(t, func(s *site) {
		pool := s.newPool(2)
		stop(pool[1])
		for range 3 {
			pool[0].rotateToken()
		}
		added := s.newMachine(3, pool[0].copyToken(), 1)
		start(added)
		stop(pool[0])
		start(pool[1])
		pool[1].wantMembers(pool[0], pool[1], added)
		if pool[1].token() != added.token() {
			s.Error("the machine that has returned lacks the current token")
		}
	})
}

func TestReplacedMachineNeedsTheCurrentToken(t *testing.T) {
	run(t, func(s *site) {
		pool := s.newPool(2)
		first, replaced := pool[0], pool[1]
		stop(replaced)
		replacement := s.newMachine(2, first.copyToken(), 1)
		start(replacement)
		first.rotateToken()
		stop(replacement)
		replacement.number = 3
		start(replacement)

		start(replaced)
		replaced.wantRefusal("join with the current token")
		s.wantPool(first, replacement)
		if replaced.token() == first.token() {
			s.Error("the replaced machine has received the new token")
		}

		replaced.cfg.TokenFile = first.copyToken()
		start(replaced)
		s.wantPool(first, replaced, replacement)
	})
}

func TestMachineReturnsAfterAStartWithoutItsDisk(t *testing.T) {
	run(t, func(s *site) {
		pool := s.newPool(2)
		stop(pool[1])
		unmounted := s.newMachine(2, pool[0].copyToken(), 1, 2)
		start(unmounted)
		s.wantPool(pool[0], unmounted)
		stop(unmounted)
		start(pool[1])
		s.wantPool(pool...)
	})
}
