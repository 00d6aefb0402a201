package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestTwoOfEverythingHidesFailures runs a fixed history in a pool with two replicas and a standby. The operator changes the pool
// at the standby while the primary is dead, and then an indexer crashes.
func TestTwoOfEverythingHidesFailures(t *testing.T) {
	t.Parallel()
	parseHistory(`pool indexers=2 replicas=2 assigners=2 grace=40s; publish p1 30; publish p2 30; settle;
		end-assigner primary kill; add i3; copies p3 3; publish p3 30; crash i1 kill 3; settle`).mustHold(t, "")
}

var assignerEnds = []string{"stop", "kill", "hang", "lose"}

// failoverKinds returns the steps about replicas and the standby.
func failoverKinds() []kind {
	// withStandby leaves a step out of histories that have only one assigner.
	withStandby := func(args func(*sketch) string) func(*sketch) string {
		return func(s *sketch) string {
			if s.shape.assigners < 2 {
				return "-"
			}
			return args(s)
		}
	}
	return []kind{
		{"operate-at", 4, withStandby((*sketch).assigner), func(w *world, args []string) string {
			w.preferred = w.assignerNamed(args[0])
			return ""
		}},
		{"end-assigner", 4, withStandby(func(s *sketch) string {
			return s.assigner() + " " + s.oneOf(assignerEnds)
		}), func(w *world, args []string) string {
			return w.endAssigner(w.assignerNamed(args[0]), args[1])
		}},
		{"start-assigner", 2, withStandby((*sketch).assigner), func(w *world, args []string) string {
			return w.resumeAssigner(w.assignerNamed(args[0]))
		}},
		{"failover", 4, withStandby((*sketch).failover), nil},
		{"catch-up", 1, func(*sketch) string { return "" }, func(w *world, _ []string) string { return w.catchUp() }},

		{"publish-new", 2, (*sketch).newPublisher, func(w *world, args []string) string {
			p := w.publisherNamed(args[0])
			w.put(p, 30)
			w.tell(p)
			w.observe(time.Second)
			return ""
		}},
		{"crash", 5, (*sketch).crash, func(w *world, args []string) string {
			ix := w.members[args[0]]
			if ix == nil || ix.removed {
				return "-"
			}
			return w.crashReplica(ix, args[1], time.Duration(number(args))*time.Second)
		}},
		{"race", 7, func(s *sketch) string {
			publisher := s.publisher()
			if s.IntN(3) == 0 {
				publisher = s.newPublisher()
			}
			return fmt.Sprint(publisher, " ", s.oneOf(raceSetups), " ", s.oneOf(crashKinds))
		}, func(w *world, args []string) string {
			return w.race(w.publisherNamed(args[0]), args[1], args[2])
		}},
	}
}

// publisherNamed returns a publisher, and starts it first if it is new.
func (w *world) publisherNamed(name string) *worldPublisher {
	if w.publishers[name] == nil {
		w.startPublisher(name)
	}
	return w.publishers[name]
}

func (s *sketch) oneOf(choices []string) string { return choices[s.IntN(len(choices))] }
func (s *sketch) assigner() string              { return s.oneOf(historyAssigners) }

func (s *sketch) newPublisher() string {
	s.publishers++
	return fmt.Sprint("n", s.publishers)
}

// crash returns the arguments of a crash. The longer ones outlast what frontends remember of the indexer.
func (s *sketch) crash() string {
	return fmt.Sprint(s.member(), " ", s.oneOf(crashKinds), " ", []int{5, 14, 14, 25}[s.IntN(4)])
}

// failover returns a sequence of steps that independent choices would rarely produce: the primary fails, the operator changes the
// pool at the standby, something else fails, and the primary returns.
func (s *sketch) failover() string {
	steps := []string{"start-assigner standby", "end-assigner primary " + s.oneOf(assignerEnds)}
	for range 2 {
		switch s.IntN(4) {
		case 0:
			steps = append(steps, "add "+s.newMember())
		case 1:
			steps = append(steps, "drain "+s.leaves())
		case 2:
			steps = append(steps, fmt.Sprint("copies ", s.publisher(), " ", s.IntN(3)))
		case 3:
			steps = append(steps, "bind "+s.publisher()+" "+s.member())
		}
	}
	steps = append(steps, "publish-new "+s.newPublisher())
	switch s.IntN(4) {
	case 0:
		steps = append(steps, "new-frontend "+s.frontend(), "catch-up")
	case 1:
		steps = append(steps, "crash "+s.crash())
	case 2:
		steps = append(steps, "end-assigner standby "+s.oneOf(assignerEnds))
	case 3:
		steps = append(steps, "catch-up")
	}
	return strings.Join(append(steps, "start-assigner primary", "wait 2", "settle"), "; ")
}
