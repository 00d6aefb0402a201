package e2e

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
)

// The assigner's --grace is how long an unresponsive indexer keeps its publishers. With shortGrace, histories pass through
// repairs. With longGrace, lookups have to work without one.
const (
	shortGrace = 4 * time.Second
	longGrace  = 40 * time.Second
)

// A shape describes the pool with which a history starts. The first step can set it, for example
// "pool indexers=3 replicas=2 assigners=2 grace=40s".
type shape struct {
	indexers, replicas, assigners int
	grace                         time.Duration
}

var defaultShape = shape{indexers: 2, replicas: 1, assigners: 1, grace: shortGrace}

// randomShape returns the shape for a seed. Most shapes have replicas, and most have a standby.
func randomShape(seed uint64) shape {
	random := rand.New(rand.NewPCG(seed, 1))
	s := defaultShape
	s.assigners = min(2, 1+random.IntN(4))
	s.replicas = []int{1, 1, 2, 2, 2, 2, 2, 3}[random.IntN(8)]
	if s.replicas > 1 {
		s.indexers = s.replicas + min(1, random.IntN(4))
		if random.IntN(3) > 0 {
			s.grace = longGrace
		}
	}
	return s
}

func (s shape) step() step {
	return step(fmt.Sprintf("pool indexers=%d replicas=%d assigners=%d grace=%s", s.indexers, s.replicas, s.assigners, s.grace))
}

// indexerNames returns the names of the initial indexers.
func (s shape) indexerNames() (names []string) {
	for n := range s.indexers {
		names = append(names, fmt.Sprint("i", n+1))
	}
	return names
}

// shape returns the shape that the first step sets, or defaultShape.
func (h history) shape() (shape, error) {
	s := defaultShape
	if len(h) == 0 || !strings.HasPrefix(string(h[0]), "pool ") {
		return s, nil
	}
	for _, setting := range strings.Fields(string(h[0]))[1:] {
		name, value, _ := strings.Cut(setting, "=")
		var err error
		switch name {
		case "indexers":
			s.indexers, err = strconv.Atoi(value)
		case "replicas":
			s.replicas, err = strconv.Atoi(value)
		case "assigners":
			s.assigners, err = strconv.Atoi(value)
		case "grace":
			s.grace, err = time.ParseDuration(value)
		default:
			err = fmt.Errorf("unknown setting %q", name)
		}
		if err != nil {
			return s, fmt.Errorf("step %q: %w", h[0], err)
		}
	}
	return s, nil
}
