package sim

import (
	"fmt"
	"slices"

	"github.com/signpost-index/signpost/internal/cluster/lost"
)

// membershipDefects returns the ways in which the membership of a pool of signpost serve differs from that of a recovered one.
func (w *world) membershipDefects() (defects []violation) {
	w.locked(func() {
		for _, m := range w.members() {
			if text := m.membershipDefect(); text != "" {
				defects = append(defects, violation{property: recovers, machine: m, text: text})
			}
		}
	})
	page, err := w.primary().operator().Pool(w.ctx)
	if err != nil {
		return append(defects, violation{property: recovers, text: "no assigner responds: " + err.Error()})
	}
	for _, member := range page.Members {
		if member.Find == lost.Of(member.ID).URL() {
			defects = append(defects, violation{property: recovers, text: fmt.Sprint(member.ID, " is still listed as lost")})
		}
	}
	return defects
}

// membershipDefect compares the machine's directory with the model, and returns the first difference or "". The caller must hold
// world.mu.
func (m *machine) membershipDefect() string {
	if m.proc == nil || m.proc.member == nil {
		return fmt.Sprint("it is not running: ", m.exit)
	}
	d := m.proc.member.Directory()
	var got, want []string
	for _, listed := range d.Machines {
		got = append(got, listed.Address)
	}
	for _, member := range m.w.members() {
		want = append(want, member.poolAddress())
	}
	if len(got) == 1 && len(want) == 1 {
		got = want // a single machine guesses its address, and the first join corrects that
	}
	slices.Sort(got)
	slices.Sort(want)
	switch replicas := string(d.Settings["replication"]); {
	case !slices.Equal(got, want):
		return fmt.Sprintf("it lists the machines %v, want %v", got, want)
	case replicas != fmt.Sprint(m.w.shape.replicas):
		return fmt.Sprintf("its pool has --replication %q, want %d", replicas, m.w.shape.replicas)
	case len(d.AssignerMachines()) < min(len(want), 2):
		return fmt.Sprint("its only assigners are ", d.AssignerMachines())
	case !m.balanced:
		return "it fails /health"
	}
	return ""
}
