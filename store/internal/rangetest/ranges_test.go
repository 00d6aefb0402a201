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
)

// sequencesPerPool is the number of sequences that share their stores, each with a publisher of its own. Opening the stores takes as long
// as a sequence, but a copy scans the rows of all publishers.
const sequencesPerPool = 10

func TestRangesMatchTheModel(t *testing.T) {
	end := *first + *sequences
	for start := *first; start < end; start += sequencesPerPool {
		t.Run(fmt.Sprint("from ", start), func(t *testing.T) {
			stores := []*state.State{openStore(t), openStore(t), openStore(t)}
			for seed := start; seed < min(start+sequencesPerPool, end); seed++ {
				t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { runSequence(t, seed, stores) })
			}
			for _, s := range stores {
				storetest.Must(t, storetest.Sound(s))
			}
		})
	}
}

// TestSequencesThatHaveFailed runs seeds that have found a fault. They lose their meaning if the steps or their weights change.
func TestSequencesThatHaveFailed(t *testing.T) {
	stores := []*state.State{openStore(t), openStore(t), openStore(t)}
	for _, c := range []struct {
		name string
		seed uint64
	}{
		{"an owner skips ahead to an abandoned checkpoint", 1198},
		{"a new epoch repeats the removals of an older range", 2242},
		{"an abandoned branch is read after its ancestors", 2338},
		{"a span shares a position with a backfill", 2369},
		{"the lower bound of the requested removals is abandoned", 2611},
		{"a span includes the slot of another", 5014},
	} {
		t.Run(c.name, func(t *testing.T) { runSequence(t, c.seed, stores) })
	}
}

func openStore(t *testing.T) *state.State {
	cfg := storetest.Config(vfs.NewMem())
	cfg.Secret = []byte("the secret that the members share")
	return storetest.OpenWith(t, cfg)
}

func runSequence(t *testing.T, seed uint64, stores []*state.State) {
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
		if q.c.hasForked() && slices.ContainsFunc(q.members, member.hasOutstandingAds) {
			q.c.mayLoseBranch = true
		}
		for i, changed := range []member{m, other} {
			if changed.hasRole() && changed.known() != before[i] {
				changed.must(chains.MoveMarks(t.Context(), changed.s))
				q.log = append(q.log, changed.describe())
				changed.check()
			}
		}
	}
}

// hasOutstandingAds reports whether a member's checkpoint can pass ads whose content it has yet to get from a walk or another member.
func (m member) hasOutstandingAds() bool {
	p := m.known()
	return p.Requests.Skipped != nil || p.IsBackfilling() || len(p.Assignment.Loans) > 0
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

// check checks the first two properties of the package documentation.
func (m member) check() {
	for _, n := range m.claims() {
		isExcused := m.c.mayLoseBranch && m.c.isAbandoned(n)
		if m.c.isLive(n) && !isExcused && !m.finds(n) {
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
		if isRemoved && m.finds(n) {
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
