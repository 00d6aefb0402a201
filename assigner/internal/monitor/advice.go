package monitor

import (
	"github.com/signpost-index/signpost/assigner/page"
)

// This file completes the commands in the texts of the operators' page. A browser cannot do that, unlike the signpost command.

func (mon *Monitor) completePool(p *page.Pool) {
	for i := range p.Problems {
		problem := &p.Problems[i]
		mon.complete(&problem.Remedy)
		for j := range problem.Places {
			mon.complete(&problem.Places[j].Text)
		}
		for j := range problem.Effects {
			mon.complete(&problem.Effects[j])
		}
	}
	for i := range p.Nodes {
		mon.complete(&p.Nodes[i].Error)
	}
	for i := range p.Tasks {
		mon.complete(&p.Tasks[i].Text)
	}
	for i := range p.Proposals {
		mon.complete(&p.Proposals[i].Text)
	}
	mon.completeEvents(p.Events)
}

func (mon *Monitor) completeEvents(events []page.Event) {
	for i := range events {
		mon.complete(&events[i].Text)
		mon.complete(&events[i].Error)
	}
}

func (mon *Monitor) complete(text *string) { *text = mon.Setup.ForPage().Complete(*text) }
