package assigner

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/health"
)

// members returns the members and publisher counts that GET /signpost/v1/pool reports.
func (a *Assigner) members(now time.Time) (ms []Member, publishers, unplaced int) {
	p := a.monitor.Summary(now, false)
	return p.Members, p.Publishers, p.Unplaced
}

func (a *Assigner) explain(id peer.ID) Explanation { return a.controller.Explain(id) }

// says returns the message of the pool's health check with the given code, or "" if the check passes.
func (a *Assigner) says(code health.Code, now time.Time) string {
	for _, c := range a.controller.Checks() {
		if c.Code == code {
			return c.Look(now)
		}
	}
	return "no such check"
}
