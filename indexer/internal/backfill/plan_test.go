package backfill

import "testing"

// TestTransferIsNotEndedWhileAMemberMayHaveIt examines all situations.
func TestTransferIsNotEndedWhileAMemberMayHaveIt(t *testing.T) {
	var s situation
	facts := []*bool{&s.offered, &s.memberSilent, &s.offChain, &s.oneRange, &s.fetchLoses, &s.fetchStuck, &s.walkBusy, &s.walkStuck}
	for bits := range 1 << len(facts) {
		for i, fact := range facts {
			*fact = bits>>i&1 != 0
		}
		next := s.next()
		mayBeOnMember := s.offered || s.memberSilent
		if mayBeOnMember && (next == giveUp || next == endEmpty) {
			t.Errorf("%+v: got action %d, which treats the content as missing from the pool", s, next)
		}
		if mayBeOnMember && s.fetchLoses && next == fetchFromPublisher {
			t.Errorf("%+v: got a fetch, which would omit findable content", s)
		}
		if !mayBeOnMember && s.fetchStuck && (next == keepWaiting || next == fetchFromPublisher) {
			t.Errorf("%+v: got action %d, which waits for a lost advertisement", s, next)
		}
	}
}
