package sim

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/signpost-index/signpost/e2e/internal/simnet"
)

// zone returns the machine's zone, or "" if the pool has none. The machines of each kind are assigned round-robin to the zones z1, z2
// and so on.
func (m *machine) zone() string {
	if m.w.shape.zones == 0 {
		return ""
	}
	if m.chosenZone != "" {
		return m.chosenZone
	}
	n, _ := strconv.Atoi(m.name[1:]) // cannot fail, because world.machine has validated the name
	return fmt.Sprint("z", (n-1)%m.w.shape.zones+1)
}

// inZone returns the machines of a zone, except indexers that have left the pool.
func (w *world) inZone(zone string) []*machine {
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool {
		return m.zone() != zone || m.kind() == indexerKind && !m.member
	})
}

// onHost returns the daemons that share a host, as they do with signpost serve. The host m1 has i1, a1 and f1.
func (w *world) onHost(host string) []*machine {
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool {
		return m.name[1:] != host[1:] || m.kind() == indexerKind && !m.member
	})
}

// groupStep performs a script step on all daemons of a zone or a host. It returns false if the step is not recognized.
func (w *world) groupStep(verb string, machines []*machine, args []string) bool {
	switch verb {
	case "probe":
		w.probe(machines...)
	case "isolate":
		for _, inside := range machines {
			for _, outside := range w.machines {
				if !slices.Contains(machines, outside) {
					w.net.Cut(simnet.Link{From: inside.addr, To: outside.addr})
					w.net.Cut(simnet.Link{From: outside.addr, To: inside.addr})
				}
			}
		}
	default:
		for _, m := range machines {
			if !w.machineStep(verb, m, args) {
				return false
			}
		}
	}
	return true
}

// zonesOf returns the number of zones that have at least one of the machines.
func zonesOf(machines []*machine) int {
	zones := make(map[string]bool)
	for _, m := range machines {
		if m.zone() != "" {
			zones[m.zone()] = true
		}
	}
	return len(zones)
}

// wantedZones returns the number of zones that should have a publisher's content. The caller must hold world.mu.
func (w *world) wantedZones(p *publisher) int {
	return min(w.wantedReplicas(p), zonesOf(w.usableIndexers()))
}
