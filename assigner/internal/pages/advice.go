package pages

import (
	"github.com/signpost-index/signpost/assigner/page"
)

// This file completes the commands in the texts of the operators' page. A browser cannot do that, unlike the signpost command.

func (ps *Pages) completePool(p *page.Pool) {
	for i := range p.Problems {
		problem := &p.Problems[i]
		ps.complete(&problem.Remedy)
		for j := range problem.Places {
			ps.complete(&problem.Places[j].Text)
		}
		for j := range problem.Effects {
			ps.complete(&problem.Effects[j])
		}
	}
	for i := range p.Nodes {
		ps.complete(&p.Nodes[i].Error)
	}
	for i := range p.Tasks {
		ps.complete(&p.Tasks[i].Text)
	}
	for i := range p.Proposals {
		ps.complete(&p.Proposals[i].Text)
	}
	ps.completeEvents(p.Events)
}

func (ps *Pages) completeEvents(events []page.Event) {
	for i := range events {
		ps.complete(&events[i].Text)
		ps.complete(&events[i].Error)
	}
}

func (ps *Pages) complete(text *string) { *text = ps.Setup.ForPage().Complete(*text) }
