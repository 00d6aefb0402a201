package tracker

import (
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// chooseReports chooses one report for each backend. The candidates are the backend's own last report, the report that
// the assigner relayed, and the report chosen in the previous round. A backend has answered in this round if its own
// report is not older than roundStart.
func chooseReports(own map[string]Holdings, relayed []Holdings, previous map[string]Holdings, roundStart time.Time) map[string]Holdings {
	answered := func(name string) bool { return !own[name].AsOf.Before(roundStart) }
	current := make(map[string]Holdings)
	for name, h := range own {
		if !h.AsOf.IsZero() {
			current[name] = h
		}
	}
	for _, h := range relayed {
		known := current[h.Backend]
		if !answered(h.Backend) && h.AsOf.After(known.AsOf) && !(h.Rough && known.heldAt(time.Now())) {
			current[h.Backend] = h.shardRelayed(own[h.Backend], previous[h.Backend])
		}
	}
	for name, h := range previous {
		if _, asked := own[name]; !asked && h.silent && previous[h.lostName()].AsOf.IsZero() {
			name, h.Backend = h.lostName(), h.lostName()
		}
		if _, asked := own[name]; !asked || h.Coverage.ID == "" {
			continue
		}
		known, reported := current[name]
		switch {
		case h.Coverage.Replicas > 1 && h.AsOf.Sub(known.AsOf) > holdings.PollEvery:
			current[name] = h // keep the previous round's report, which is newer than any available now
		case h.Coverage.Replicas > 1 && known.Coverage.Replicas == 0 && name == h.lostName():
			current[name] = h // the assigner has restarted, and knows the lost indexer only from the pool map
		case !reported:
			// There is no report for this backend, for example because its indexer has moved and the assigner has
			// forgotten the old address. Keep the indexer's ID, so that the indexer is recognized if it responds at a
			// new address.
			current[name] = Holdings{Backend: name, AsOf: h.AsOf, Coverage: admin.Coverage{ID: h.Coverage.ID}}
		}
	}
	keepReplaced(current, previous, roundStart)
	for name, h := range current {
		h.silent, h.previous = !answered(name), nil
		h.process = own[name].process
		current[name] = h.sharded().withPrevious(previous[name])
	}
	return current
}

// shardRelayed returns the assigner's report h in sharded form, with the progress of the backend's own last report. Neither changes while
// the backend is down. The shards of the previous round are then reused, so that they are not evaluated again.
func (h Holdings) shardRelayed(direct, previous Holdings) Holdings {
	if list := h.Coverage.Publishers; len(list) > 0 {
		h.origin = relayOrigin{first: &list[0], count: len(list), direct: direct.shards}
	}
	if h.origin.first == nil || h.origin != previous.origin {
		return h.withProgressOf(direct).sharded()
	}
	h.shards, h.Coverage.Publishers = previous.shards, nil
	return h
}

// keepReplacedFor is how long assigners may need to list a replaced indexer as lost, and to report its content.
const keepReplacedFor = 30 * time.Second

// keepReplaced adds to the current reports the last ones of replicated indexers whose address another indexer has recently taken, under
// their lostName. Such a report is used only if the pool lists the indexer as lost, and until the assigner's report arrives.
func keepReplaced(current, previous map[string]Holdings, now time.Time) {
	for name, h := range previous {
		if successor := current[name].Coverage.ID; successor != "" && successor != h.Coverage.ID {
			h.Backend, h.replacedAt = h.lostName(), now
		}
		if _, reported := current[h.Backend]; !reported && h.Coverage.Replicas > 1 && now.Sub(h.replacedAt) < keepReplacedFor {
			current[h.Backend] = h
		}
	}
}
