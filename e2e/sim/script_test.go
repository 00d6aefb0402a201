package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/indexer"
)

// shape describes the initial pool of a simulation.
type shape struct {
	indexers, replicas, assigners, frontends int
	// serve is the number of machines that run signpost serve. If it is not 0, there are no separate daemons.
	serve int
	// sameSettings gives all those machines the same flags, as a template would.
	sameSettings bool
	// zones is the number of zones, or 0.
	zones int
	// seed determines identities, latencies, start times and flipped bits.
	seed uint64
	// If stopped is set, the test starts the daemons itself. If unobserved is set, no clients run in the background.
	stopped, unobserved bool
	// anyPublisher sets --any-publisher. A script has it if it has the step "share".
	anyPublisher bool
	// poolFile makes the assigners read the pool's initial indexers from a file.
	poolFile bool
	// overlapping says that faults may overlap. Lookups may then fail, and the pool may need the command that its health names.
	overlapping bool
	// sizesKiB has the disk quotas that the indexers get in turn. If it is empty, content never fills a disk.
	sizesKiB []int
	// bandwidthKiB limits each connection between two indexers that have sizes, in KiB per second. 0 means no limit.
	bandwidthKiB int
	// timers says when the indexers poll, hide and remove a dead publisher. simulate replaces the zero value with the defaults.
	timers indexer.PollConfig
}

// parseShape parses words such as "indexers=3".
func parseShape(words []string) (shape, error) {
	s := shape{indexers: 3, replicas: 2, assigners: 1, frontends: 2}
	counts := map[string]*int{
		"indexers": &s.indexers, "replicas": &s.replicas, "assigners": &s.assigners, "frontends": &s.frontends, "zones": &s.zones,
		"serve": &s.serve, "bandwidth": &s.bandwidthKiB,
	}
	for _, word := range words {
		name, value, _ := strings.Cut(word, "=")
		n, err := strconv.ParseUint(value, 10, 64)
		switch {
		case word == "stopped":
			s.stopped = true
		case word == "unobserved":
			s.unobserved = true
		case word == "overlapping":
			s.overlapping = true
		case word == "same-settings":
			s.sameSettings = true
		case word == "pool-file":
			s.poolFile = true
		case name == "sizes":
			if s.sizesKiB, err = parseSizes(value); err != nil {
				return s, err
			}
		case name == "timers":
			if s.timers, err = parseTimers(value); err != nil {
				return s, err
			}
		case err == nil && name == "seed":
			s.seed = n
		case err == nil && counts[name] != nil:
			*counts[name] = int(n)
		default:
			return s, fmt.Errorf("invalid option %q of a pool", word)
		}
	}
	return s, nil
}

// script is a simulation in text form: an initial pool, and the steps to perform on it.
type script struct {
	shape shape
	steps []string
}

// splitSteps splits text at newlines and semicolons, and drops comments.
func splitSteps(text string) (steps []string) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		for step := range strings.SplitSeq(line, ";") {
			if step = strings.TrimSpace(step); step != "" {
				steps = append(steps, step)
			}
		}
	}
	return steps
}

func parseScript(text string) (script, error) {
	steps := splitSteps(text)
	if len(steps) == 0 || strings.Fields(steps[0])[0] != "pool" {
		return script{}, fmt.Errorf("a script must start with a line such as %q", "pool indexers=3 replicas=2")
	}
	s, err := parseShape(strings.Fields(steps[0])[1:])
	return script{s, steps[1:]}, err
}

func (s script) String() string {
	pool := fmt.Sprintf("pool indexers=%d replicas=%d assigners=%d frontends=%d seed=%d",
		s.shape.indexers, s.shape.replicas, s.shape.assigners, s.shape.frontends, s.shape.seed)
	if s.shape.serve > 0 {
		pool = fmt.Sprintf("pool serve=%d replicas=%d seed=%d", s.shape.serve, s.shape.replicas, s.shape.seed)
	}
	if s.shape.zones > 0 {
		pool += fmt.Sprint(" zones=", s.shape.zones)
	}
	if s.shape.hasCapacity() {
		pool += " sizes=" + formatSizes(s.shape.sizesKiB)
	}
	if s.shape.bandwidthKiB > 0 {
		pool += fmt.Sprint(" bandwidth=", s.shape.bandwidthKiB)
	}
	if s.shape.timers != (indexer.PollConfig{}) {
		pool += " timers=" + formatTimers(s.shape.timers)
	}
	if s.shape.sameSettings {
		pool += " same-settings"
	}
	if s.shape.poolFile {
		pool += " pool-file"
	}
	if s.shape.overlapping {
		pool += " overlapping"
	}
	return pool + "\n" + strings.Join(s.steps, "\n") + "\n"
}

// play runs the script until it ends or finds a new bug.
func (s script) play(t *testing.T) *world {
	s.shape.anyPublisher = slices.ContainsFunc(s.steps, func(step string) bool { return strings.HasPrefix(step, "share ") })
	return simulate(t, s.shape, func(w *world) {
		w.locked(func() { w.verdicts.enabled = true })
		w.tasks.Go(w.watchPromises)
		for _, step := range s.steps {
			w.do(step)
			if _, failed := w.newBug(); failed {
				return
			}
		}
	})
}

// newBug returns the first violation that no known limit explains.
func (w *world) newBug() (violation, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.IndexFunc(w.violations, func(v violation) bool { return v.known == "" }); i >= 0 {
		return w.violations[i], true
	}
	return violation{}, false
}

// minimize shortens the script by removing steps, as long as the result still causes the same kind of violation as want. It tries to remove
// long sequences of steps first, and stops when the time limit has passed.
func (s script) minimize(t *testing.T, want violation, limit time.Duration) script {
	deadline := time.Now().Add(limit)
	s.steps = s.steps[:want.step]
	for size := len(s.steps) / 2; size > 0; size /= 2 {
		for end := len(s.steps) - 1; end > 0 && time.Now().Before(deadline); end -= size {
			shorter := script{s.shape, slices.Concat(s.steps[:max(end-size, 0)], s.steps[end:])}
			if slices.ContainsFunc(shorter.play(t).violations, want.sameKind) {
				s = shorter
			}
		}
	}
	return s
}
