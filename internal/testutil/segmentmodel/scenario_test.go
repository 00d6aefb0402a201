package segmentmodel

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"testing"
)

// A scenario is a scripted history. It covers a case that random histories reach too rarely for a quick test.
type scenario struct {
	*world
	err error
}

// newScenario publishes a chain. Each of its characters is an advertisement: 'a' and 'r' add and remove the first context, and 'b' adds
// to the second. Advertisements are numbered from 1.
func newScenario(chain string) *scenario {
	w := emptyWorld(rand.New(rand.NewPCG(1, 0)))
	w.replicas = 1
	s := &scenario{world: w}
	s.extend(0, chain)
	return s
}

// extend publishes advertisements after the given one.
func (s *scenario) extend(from AdID, chain string) {
	s.pub.head = from
	for _, c := range chain {
		ad := Ad{ID: AdID(len(s.pub.ads)), Previous: s.pub.head, Context: count(c == 'b')}
		if c == 'r' {
			ad.Kind = Remove
		}
		s.pub.ads, s.pub.head = append(s.pub.ads, ad), ad.ID
	}
}

// store returns an old store. Each character is the state of one advertisement: '+' is finished, '.' unfinished, 'f' frozen and
// 'x' rejected.
func (s *scenario) store(states string) OldStore {
	return s.oldStore([]AdID{AdID(len(states))}, func(id AdID) progress {
		return map[byte]progress{'+': finished, '.': unfinished, 'f': frozen, 'x': rejecting}[states[id-1]]
	})
}

// join converts old stores together, as new members.
func (s *scenario) join(stores ...OldStore) *member {
	first := len(s.members)
	for range stores {
		s.addMachine()
	}
	s.convert(stores, s.members[first:])
	s.now += 100
	return s.members[first]
}

func (s *scenario) rest() { s.err = cmp.Or(s.err, s.settle()) }

// converted returns a script that only converts stores.
func converted(chain string, states ...string) func() *scenario {
	return func() *scenario {
		s := newScenario(chain)
		var stores []OldStore
		for _, state := range states {
			stores = append(stores, s.store(state))
		}
		s.join(stores...)
		return s
	}
}

// scenarios has a script for each rule that fails without that rule.
var scenarios = map[string]func() *scenario{
	"migrated content is not stored again": converted("aa", "++"),
	"position of the record":               converted("arb", "+.+"), // the removal is hidden in a gap
	"contains only what was applied":       converted("aaa", "+f+"),
	"floor of all stores":                  converted("ar", "++", "+"), // one replica has missed the removal
	"floor below the checkpoint":           converted("aab", "+.+"),
	"floor below skipped content":          converted("ab", "f+"),
	"no floor after a requeue within it":   converted("a", "x"),
	"waived content is not stored":         converted("aa", ".x"),
	"requeue cancels a waiver":             converted("aa", ".x"),
	"reset cancels a waiver":               converted("aa", "xx"),

	"old walks are not resumed": func() *scenario {
		s := newScenario("ar")
		m := s.join(s.store(".+"))
		if broken != "" { // the ledger ends the walk from the head, and the backlog continues from its cursor
			for _, segment := range m.Log {
				if segment[0].Op == Converted {
					segment[0].Migration.Floor[2] = true
				}
			}
			m.write(Entry{Op: Read, Ad: s.pub.ads[1], Position: Position{Seen: m.Clock, Below: 1}})
		}
		return s
	},
	"contains only its span": func() *scenario {
		s := newScenario("ar")
		s.extend(1, "a") // the removal is abandoned, so a resync must restore the first addition beside the second
		s.join(s.oldStore([]AdID{2, 3}, func(AdID) progress { return finished }))
		return s
	},
	"old rejections are waivers": func() *scenario {
		s := converted("aa", ".x")()
		s.rest()
		if s.copies()[2] > 0 {
			s.err = errors.New("the rejected advertisement is stored")
		}
		return s
	},
	"placed by the furthest store": func() *scenario {
		s := newScenario("ara")
		behind, ahead := s.store("+"), s.store("+++")
		behind.Records[0].Digest = ahead.Records[0].Digest // both additions have the same multihashes
		s.join(behind, ahead)
		return s
	},
	"placed by any addition": func() *scenario {
		s := newScenario("raa")
		s.join(s.store("+++")).write(Entry{Op: Reset})
		s.extend(2, "b") // the record's newest addition is abandoned
		s.pub.lostEntries[2] = true
		return s
	},
	"placed by its newest addition": func() *scenario {
		s := newScenario("ra")
		s.join(s.store("++")).loseLog()
		s.pub.lostEntries[2] = true
		return s
	},
	"born at the last write": func() *scenario {
		s := newScenario("a")
		snapshot := s.store("+")
		m := s.join(snapshot)
		s.forgotten = m.tick()
		m.Forget(s.forgotten)
		s.now += 100
		s.join(snapshot)
		return s
	},
	"conversion travels whole": func() *scenario {
		s := newScenario("a")
		m := s.join(s.store("+"))
		s.addMachine()
		s.members[1].Owner = true
		s.members[1].Follow(m.Machine, 1)
		s.replaceDisk(m, NewDisk())
		return s
	},
	"duplicate yields to a migrated item": func() *scenario {
		s := newScenario("a")
		late := s.store("+")
		s.addMachine()
		s.rest()
		s.join(late)
		return s
	},
	"no floor while an item is missing": func() *scenario {
		s := newScenario("a")
		m := s.join(s.store("+"))
		s.addMachine()
		s.members[1].Owner = true
		s.catchUp(s.members[1])
		s.replaceDisk(m, NewDisk())
		return s
	},
	"no floor after a reset": func() *scenario {
		s := newScenario("ar")
		s.join(s.store("++"))
		s.extend(1, "b") // the removal is abandoned
		return s
	},
	"no floor with two conversions": func() *scenario {
		s := newScenario("arb")
		s.join(s.store("+"))
		s.join(s.store("+++"))
		return s
	},
	"no floor after an adoption": func() *scenario {
		s := newScenario("ar")
		m := s.join(s.store("+"))
		m.loseLog()
		s.join(s.store("++"))
		return s
	},
	"no floor after a read within it": func() *scenario {
		s := newScenario("a")
		s.addMachine()
		s.rest()
		s.extend(1, "r")
		s.join(s.store("++"))
		return s
	},
}

// loseLog makes a machine a holder, as if the owners had been other machines, and had all been lost.
func (m *member) loseLog() { m.Owner, m.Log = false, map[Segment][]Entry{} }

func play(script func() *scenario) error {
	s := script()
	return errors.Join(s.err, s.finish())
}

func TestScenarios(t *testing.T) {
	for name, script := range scenarios {
		if err := play(script); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestConversionSavesWork checks that equal replicas become one item, and that the reader reads only what lies above the floor.
func TestConversionSavesWork(t *testing.T) {
	s := converted("abrab", "+++++", "++++")()
	s.replicas = 2
	if err := s.settle(); err != nil {
		t.Fatal(err)
	}
	c := s.owner().fold()
	if _, read := c.Ads[5]; !read || len(c.Ads) != 1 {
		t.Errorf("the reader has read %v, want only advertisement 5", c.Ads)
	}
	if len(c.Items) != 3 {
		t.Errorf("got %d items, want 3: one for the first context, and two for the divided second one", len(c.Items))
	}
}
