package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// A step is what an operator, a provider or a machine does, as text: "drain i2".
type step string

// history is a sequence of steps. A step that makes no sense where it stands, as when
// steps before it were left out, does nothing.
type history []step

func (h history) String() string {
	texts := make([]string, len(h))
	for n, s := range h {
		texts[n] = string(s)
	}
	return strings.Join(texts, "; ")
}

// parseHistory reads steps that are separated by semicolons.
func parseHistory(text string) (h history) {
	for s := range strings.SplitSeq(text, ";") {
		h = append(h, step(strings.TrimSpace(s)))
	}
	return h
}

// The names in a history. The first letter of a frontend's name selects its kind.
var (
	historyAssigners  = []string{"primary", "standby"}
	historyFrontends  = []string{"all", "memory", "disk"}
	historyPublishers = []string{"p1", "p2", "p3"}
)

const (
	historySeed      = "257"
	historyShort     = 10 // steps of the short form
	historySteps     = 25 // of one history of the long form
	historyShortened = 3 * time.Minute
)

// TestNothingIsLostWhateverHappens performs random steps in a pool of real processes. After each step it compares the answers of
// all frontends with a model of what was published and withdrawn. The main checks are:
//
//  1. Content that a frontend or an assigner has reported as indexed never gets a 404 at any frontend.
//  2. After one indexer of a fully replicated pool has crashed, misses are 404 again within seconds.
//  3. Both assigners end up with the members and intents that the operator asked for at either of them.
//  4. Once everything is back, frontends find exactly what was published and not withdrawn.
//
// The long form runs consecutive seeds in pools of various shapes. SIGNPOST_HISTORY_FOR sets its duration (10m),
// SIGNPOST_HISTORY_SEED the first seed, and SIGNPOST_HISTORY_WITHOUT the kinds of steps to leave out ("freeze,lose").
// SIGNPOST_HISTORY gives the steps of a single history, in the form that a failure prints. SIGNPOST_HISTORY_KEEP=1 keeps the
// logs of a failure. SIGNPOST_HISTORY_REFERENCE names a storetheindex binary, which saves building one.
func TestNothingIsLostWhateverHappens(t *testing.T) {
	if text := os.Getenv("SIGNPOST_HISTORY"); text != "" {
		parseHistory(text).mustHold(t, "")
		return
	}
	without := strings.Split(os.Getenv("SIGNPOST_HISTORY_WITHOUT"), ",")
	seed, err := strconv.ParseUint(envOr("SIGNPOST_HISTORY_SEED", historySeed), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	if !soak() {
		t.Parallel()
		without = append(without, "add-reference", "upgrade", "wait", "hang", "break-copy") // which take long
		// TestTwoOfEverythingHidesFailures is the short form of these.
		for _, k := range failoverKinds() {
			without = append(without, k.name)
		}
		newHistory(seed, defaultShape, historyShort, without).mustHold(t, fmt.Sprint("seed ", seed))
		return
	}
	during, err := time.ParseDuration(envOr("SIGNPOST_HISTORY_FOR", "10m"))
	if err != nil {
		t.Fatal(err)
	}
	steps, first := 0, seed
	for end := time.Now().Add(during); time.Now().Before(end) && !t.Failed(); seed++ {
		steps += newHistory(seed, randomShape(seed), historySteps, without).mustHold(t, fmt.Sprint("seed ", seed))
	}
	t.Logf("%d steps with the seeds %d to %d", steps, first, seed-1)
}

// mustHold runs the history. If it fails, it prints what is left of it when all steps are
// left out that do not matter.
func (h history) mustHold(t *testing.T, name string) (steps int) {
	t.Helper()
	keep := os.Getenv("SIGNPOST_HISTORY_KEEP") == "1"
	out := h.run(t, true, keep)
	if out.err == nil {
		return out.steps
	}
	h = h[:out.steps]
	t.Errorf("%s: the last of %d steps: %v\n  SIGNPOST_HISTORY='%s'\n%s", name, out.steps, out.err, h, out.dir)
	if name != "" {
		if short, err := h.shorten(t, time.Now().Add(historyShortened)); err != nil {
			t.Errorf("%s, shortened to %d steps: %v\n  SIGNPOST_HISTORY='%s'", name, len(short), err, short)
		}
	}
	return out.steps
}

// newHistory returns a history of about n steps for a pool of the given shape. It ends when the pool has settled.
func newHistory(seed uint64, pool shape, n int, without []string) (h history) {
	s := &sketch{Rand: rand.New(rand.NewPCG(seed, 0)), shape: pool, members: pool.indexerNames(), next: pool.indexers + 1}
	var choice []kind
	for _, k := range kinds {
		if !slices.Contains(without, k.name) {
			for range k.weight {
				choice = append(choice, k)
			}
		}
	}
	for _, p := range historyPublishers {
		h = append(h, step("publish "+p+" 200"))
	}
	for len(h) < n {
		k := choice[s.IntN(len(choice))]
		args := k.args(s)
		switch {
		case args == "-":
			continue
		case k.do == nil:
			h = append(h, slices.DeleteFunc(parseHistory(args), func(s step) bool {
				return slices.Contains(without, strings.Fields(string(s))[0])
			})...)
		default:
			h = append(h, step(strings.TrimSpace(k.name+" "+args)))
		}
		if len(h)%8 == 0 {
			h = append(h, "settle")
		}
	}
	// Whatever has happened before, a replicated pool has to hide one more crash.
	if pool.replicas > 1 && !slices.Contains(without, "crash") {
		h = append(h, step("crash "+s.crash()))
	}
	if h[len(h)-1] != "settle" {
		h = append(h, "settle")
	}
	return append(history{pool.step()}, h...)
}

// sketch is what the maker of a history knows of the pool that it will meet.
type sketch struct {
	*rand.Rand
	shape      shape
	publishers int // number of new publishers so far
	members    []string
	leaving    []string // members that were drained
	next       int      // number of the next indexer
}

func (s *sketch) newMember() string {
	name := fmt.Sprint("i", s.next)
	s.next++
	s.members = append(s.members, name)
	return name
}

// leaves is a member that will leave the pool.
func (s *sketch) leaves() string {
	name := s.member()
	s.leaving = append(s.leaving, name)
	return name
}

// left is a member that has nothing any more, or sometimes any other one.
func (s *sketch) left() string {
	if len(s.leaving) == 0 || s.IntN(5) == 0 {
		return s.member()
	}
	return s.leaving[s.IntN(len(s.leaving))]
}

func (s *sketch) member() string    { return s.members[s.IntN(len(s.members))] }
func (s *sketch) publisher() string { return historyPublishers[s.IntN(len(historyPublishers))] }
func (s *sketch) frontend() string  { return historyFrontends[s.IntN(len(historyFrontends))] }

// A kind is a kind of step. If do is nil, it stands for a sequence of other steps, which args returns.
type kind struct {
	name   string
	weight int                                  // how often it comes
	args   func(*sketch) string                 // of a new step; "-" for none
	do     func(w *world, args []string) string // returns what is worth printing
}

// do does a step. A step about what is not there does nothing.
func (w *world) do(s step) string {
	words := strings.Fields(string(s))
	for _, k := range kinds {
		if k.name == words[0] && k.do != nil {
			return k.do(w, words[1:])
		}
	}
	w.Fatalf("no step is called %q", s)
	return ""
}
