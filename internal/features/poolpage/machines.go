package poolpage

import "slices"

// daemonLayout says where the page shows each assigner and frontend.
type daemonLayout struct {
	// AssignerOn and FrontendOn have the daemons that share the row of an indexer, by its name.
	AssignerOn, FrontendOn map[string]*Daemon
	// Assigners and Frontends have rows of their own.
	Assigners, Frontends []Daemon
}

func layOutDaemons(p *Pool) (l daemonLayout) {
	l.AssignerOn, l.Assigners = splitByMachine(p.Assigners, p.Nodes)
	l.FrontendOn, l.Frontends = splitByMachine(p.Frontends, p.Nodes)
	return l
}

// HasMachines reports whether any row shows more than an indexer.
func (l daemonLayout) HasMachines() bool { return len(l.AssignerOn)+len(l.FrontendOn) > 0 }

func splitByMachine(daemons []Daemon, nodes []Node) (onMachine map[string]*Daemon, separate []Daemon) {
	onMachine = make(map[string]*Daemon)
	for _, d := range daemons {
		if slices.ContainsFunc(nodes, func(n Node) bool { return n.Name == d.Name }) {
			onMachine[d.Name] = &d
		} else {
			separate = append(separate, d)
		}
	}
	return onMachine, separate
}
