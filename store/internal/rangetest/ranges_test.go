package rangetest

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

var (
	first     = flag.Uint64("first", 1, "the seed of the first sequence")
	sequences = flag.Uint64("sequences", 300, "the number of sequences")
	length    = flag.Int("steps", 40, "the number of steps in a sequence")
	forks     = flag.Bool("forks", true, "let the chains fork")
	merges    = flag.Bool("merges", true, "let the members merge their replicas")
)

// sequencesPerPool is the number of sequences that share their stores, each with a publisher of its own. Opening the stores takes as long
// as a sequence, but a copy scans the rows of all publishers.
const sequencesPerPool = 10

func TestRangesMatchTheModel(t *testing.T) {
	end, chosen := *first+*sequences, steps
	if *merges {
		chosen = stepsWithMerges
	}
	for start := *first; start < end; start += sequencesPerPool {
		t.Run(fmt.Sprint("from ", start), func(t *testing.T) {
			stores := openStores(t)
			for seed := start; seed < min(start+sequencesPerPool, end); seed++ {
				t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { runSequence(t, seed, chosen, stores) })
			}
			for _, s := range stores {
				storetest.Must(t, storetest.Sound(s))
			}
		})
	}
}

// TestSequencesThatHaveFailed runs seeds that have found a fault. They lose their meaning if the steps or their weights change.
func TestSequencesThatHaveFailed(t *testing.T) {
	for _, c := range []struct {
		name  string
		steps []step
		seed  uint64
	}{
		{"skipped ads are abandoned before the checkpoint leaves them", steps, 422},
		{"an owner skips ahead to an abandoned checkpoint", steps, 1198},
		{"a new epoch repeats the removals of an older range", steps, 2242},
		{"an abandoned branch is read after its ancestors", steps, 2338},
		{"a span shares a position with a backfill", steps, 2369},
		{"the lower bound of the requested removals is abandoned", steps, 2611},
		{"a copy of an earlier epoch encloses removed content", steps, 3171},
		{"the source has never seen the branch that the target has read", steps, 4809},
		{"a span includes the slot of another", steps, 5014},
		{"skipped ads are abandoned beyond the checkpoint", stepsWithMerges, 12},
		{"a takeover precedes a loan that the checkpoint has passed", stepsWithMerges, 39},
		{"a loan reaches ads that a merge has borrowed", stepsWithMerges, 17},
		{"a loan follows skipped ads on an abandoned branch", stepsWithMerges, 50},
		{"the source of a merge lacks a copy of an abandoned branch", stepsWithMerges, 189},
		{"a merge reaches the end of an unread copy", stepsWithMerges, 280},
		{"a fork point shares its position with the end of a span", stepsWithMerges, 494},
		{"a span of an earlier epoch follows the checkpoint of a merge", stepsWithMerges, 560},
		{"a span shares a position with merged ads", stepsWithMerges, 700},
		{"a copy includes a removal that an old span is waiting for", stepsWithMerges, 813},
		{"a walk passes the ads of a merge", stepsWithMerges, 1128},
		{"a fetched span has an ad at its slot", stepsWithMerges, 1202},
		{"a handoff lends a range of an abandoned branch", stepsWithMerges, 1294},
		{"the end of a backfill is abandoned", stepsWithMerges, 1491},
		{"a span encloses an abandoned branch", stepsWithMerges, 1680},
		{"the source of a merge has read the ancestors of the floor last", stepsWithMerges, 1852},
		{"a takeover is at an ad that a merge has skipped", stepsWithMerges, 2774},
		{"a span of an earlier epoch follows the floor of a merge", stepsWithMerges, 3179},
		{"a walk of a new branch reads the end of a fill", stepsWithMerges, 5508},
		{"a merge loads content again that is older than its floor", stepsWithMerges, 7897},
		{"only ads of the new branch are still to be fetched", stepsWithMerges, 7910},
		{"a merge moves the content of a span", stepsWithMerges, 8074},
		{"a fork leaves an estimated height, and the source has taken over at the checkpoint", stepsWithMerges, 8167},
		{"a walk numbers older ads within a copy", stepsWithMerges, 8332},
		{"a store without a checkpoint merges a part of the chain", stepsWithMerges, 8500},
		{"a takeover is on a shorter branch", stepsWithMerges, 8665},
		{"a merge skips ads on both sides of a removal", stepsWithMerges, 8718},
	} {
		t.Run(c.name, func(t *testing.T) { runSequence(t, c.seed, c.steps, openStores(t)) })
	}
}

func openStores(t *testing.T) []*state.State {
	return []*state.State{openStore(t), openStore(t), openStore(t)}
}

func openStore(t *testing.T) *state.State {
	cfg := storetest.Config(vfs.NewMem())
	cfg.Secret = []byte("the secret that the members share")
	return storetest.OpenWith(t, cfg)
}

func runSequence(t *testing.T, seed uint64, steps []step, stores []*state.State) {
	q := &sequence{rand: rand.New(rand.NewPCG(seed, 1)), c: newChain(seed)}
	for i, s := range stores {
		storetest.Must(t, roles.On(s).Unfreeze())
		q.members = append(q.members, member{t: t, name: string(rune('A' + i)), s: s, c: q.c})
	}
	defer func() {
		if cause := recover(); cause != nil {
			t.Error(cause)
		}
		if t.Failed() {
			t.Logf("steps:\n%s", strings.Join(q.log, "\n"))
		}
	}()
	var weighted []step
	for _, s := range steps {
		weighted = append(weighted, slices.Repeat([]step{s}, s.weight)...)
	}
	q.open(q.members[0], member{})
	for done := 0; done < *length; {
		s, order := pick(q, weighted), q.rand.Perm(len(q.members))
		m, other := q.members[order[0]], q.members[order[1]]
		before := []*state.Publisher{m.known(), other.known()}
		text := s.run(q, m, other)
		if text == "" {
			continue
		}
		done++
		q.log = append(q.log, s.name+": "+text)
		for i, changed := range []member{m, other} {
			if changed.hasRole() && changed.known() != before[i] {
				changed.must(chains.MoveMarks(t.Context(), changed.s))
				q.log = append(q.log, changed.describe())
				changed.check()
			}
		}
	}
}

// claims returns the ads of the ranges that a member reports.
func (m member) claims() []int {
	st := m.role()
	var ads, borrowed []int
	for _, r := range st.Borrowed {
		borrowed = append(borrowed, m.c.between(r)...)
	}
	closed := st.Spans
	if st.Layout != nil {
		closed = append(closed, st.Layout.Runs...)
	}
	for _, r := range st.Ranges {
		if r.To.Defined() {
			closed = append(closed, r)
			continue
		}
		open := m.c.between(rows.Range{From: r.From, To: st.Ad})
		ads = slices.DeleteFunc(open, func(n int) bool { return slices.Contains(borrowed, n) })
	}
	for _, r := range closed {
		ads = append(ads, m.c.between(r)...)
	}
	return ads
}

// checkDirections checks that no range of the current branch ends before its start.
func (m member) checkDirections() {
	a := m.known().Assignment
	for i, r := range a.Ranges {
		from, to := m.c.numbers[r.From], m.c.numbers[r.To]
		if !a.IsRewind(i) && !m.c.isAbandoned(from) && slices.Contains(m.c.ancestors(from), to) {
			m.t.Fatalf("%s has the range %s, which ends before its start", m.name, m.c.format(r))
		}
	}
}

// check checks the first three properties of the package documentation.
func (m member) check() {
	m.checkDirections()
	for _, n := range m.claims() {
		if m.c.isLive(n) && !m.finds(n) {
			m.t.Fatalf("%s claims ad %d, but does not have its content", m.name, n)
		}
	}
	p := m.known()
	if p.Progress.Mark.Ad != m.c.cids[m.c.head()] || p.Unfinished() {
		return
	}
	current := m.c.ancestors(m.c.head())
	for _, n := range current {
		isRemoved := slices.ContainsFunc(current, func(newer int) bool { return m.c.removes(newer, n) })
		if isRemoved && m.finds(n) && !(m.c.hasCaughtUpByMerge && m.c.isReused(n)) {
			m.t.Fatalf("%s has caught up, but returns the removed content of ad %d", m.name, n)
		}
	}
}

// describe returns a member's state for the log. It shows a position as a multiple of walkStride and an offset.
func (m member) describe() string {
	p, c := m.known(), m.c
	pos := func(pos rows.Position) string {
		walks := (pos + walkStride/4) / walkStride
		return fmt.Sprintf("%d%+d", walks, int64(pos-walks*walkStride))
	}
	ad := func(ref rows.AdRef) string { return fmt.Sprintf("%d@%s", c.numbers[ref.Ad], pos(ref.Pos)) }
	text := fmt.Sprintf("\t%s role %d, mark %s, epoch %s, ranges %s",
		m.name, p.Assignment.Role, ad(p.Progress.Mark), pos(p.Progress.Epoch), c.format(p.Assignment.Ranges...))
	for _, s := range p.Assignment.Spans {
		text += fmt.Sprintf(", span %s@%s..%s", c.format(s.Range), pos(s.First), pos(s.Last))
	}
	for _, l := range p.Assignment.Loans {
		text += fmt.Sprintf(", loan %s@%s..%s", c.format(l.Range), pos(l.First), pos(l.Last))
	}
	if skipped := p.Requests.Skipped; skipped != nil {
		text += ", skipped after " + ad(rows.AdRef{Ad: skipped.Floor.Ad, Pos: skipped.Floor.Pos})
	}
	if fill := p.Requests.Fill; fill != nil {
		text += ", fills to " + ad(fill.Top)
	}
	if follow := p.Requests.Follow; follow != nil {
		text += fmt.Sprintf(", follows %s..%s", ad(follow.Until), ad(follow.Since))
	}
	return text
}
