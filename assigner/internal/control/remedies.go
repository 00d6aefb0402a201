package control

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/advice"
)

// Remedies returns the remedies for those of the pool's health conditions that a command can end.
func (ctl *Controller) Remedies() map[health.Code]func() advice.Text {
	return map[health.Code]func() advice.Text{
		health.AssignerNoRoom: ctl.noRoomRemedy,
		health.DrainStuck:     ctl.stuckDrainRemedy,
		health.UnderReplicated: func() advice.Text {
			return advice.Textf("wait if the replicas are being restored; otherwise restart or unfreeze indexers, or %s",
				ctl.addNeededIndexers())
		},
	}
}

// AddIndexer says how to add an indexer to this pool.
func (ctl *Controller) AddIndexer() advice.Text {
	return ctl.Setup.AddIndexers(1, 0, nil, ctl.joinOptions())
}

func (ctl *Controller) joinOptions() advice.JoinOptions {
	e := advice.JoinOptions{Member: "MEMBER"}
	if u, err := url.Parse(ctl.AdvertiseURL); err == nil && u.Host != "" {
		e.Member = u.Host
	}
	e.WithToken = slices.ContainsFunc(ctl.Roster.Lines(), func(l admin.PoolLine) bool { return l.TokenFile != "" })
	for _, m := range ctl.Pool.Registry.Members(time.Now()) {
		if m.Facts != nil {
			e.QuotaBytes = max(e.QuotaBytes, m.Facts.Node.QuotaBytes)
		}
	}
	return e
}

// noRoomRemedy suggests a new indexer only for publishers that are not pinned, because it would not help the others.
func (ctl *Controller) noRoomRemedy() advice.Text {
	var remedies []advice.Text
	members := ctl.Pool.Registry.Members(time.Now())
	for _, id := range ctl.Pool.Planner.Outcome().HomelessExamples() {
		remedy := cmp.Or(ctl.unpinRemedy(id, members), ctl.addNeededIndexers())
		if !slices.Contains(remedies, remedy) {
			remedies = append(remedies, remedy)
		}
	}
	return advice.Concat("; ", remedies...)
}

// UnpinRemedies says how to unpin the publishers that have no owner because they are pinned. It is empty if there are none.
func (ctl *Controller) UnpinRemedies(members []pool.Seen) advice.Text {
	var remedies []advice.Text
	for _, id := range ctl.Pool.Planner.Outcome().HomelessExamples() {
		if remedy := ctl.unpinRemedy(id, members); !slices.Contains(remedies, remedy) {
			remedies = append(remedies, remedy)
		}
	}
	return advice.Concat("; ", remedies...)
}

// unpinRemedy says how to undo what has pinned a publisher, or returns an empty message if it is not pinned.
func (ctl *Controller) unpinRemedy(publisher peer.ID, members []pool.Seen) advice.Text {
	var steps []advice.Text
	if slices.ContainsFunc(members, func(m pool.Seen) bool { return slices.Contains(m.Preset, publisher) }) {
		steps = append(steps, advice.Plain("delete the publisher from preset= in the pool file"))
	}
	if len(ctl.Requests.Current().PinnedTo(publisher)) > 0 {
		steps = append(steps, advice.Textf("unpin the publisher with %s", advice.PoolUnpin.With(publisher)))
	}
	return advice.Concat(", and ", steps...)
}

func (ctl *Controller) stuckDrainRemedy() advice.Text {
	var waiting, unmovable []advice.Text
	members := ctl.Pool.Registry.Members(time.Now())
	fix := advice.Plain("fix the cause in the detail, or")
	if needed := ctl.Needed(members); needed != nil {
		fix = advice.Textf("%s; or", ctl.AddIndexers(needed))
	}
	for _, m := range members {
		if ctl.stuckDrain(m) == "" {
			continue
		}
		cancel := advice.Textf("cancel the drain with %s", advice.PoolUndrain.With(m.Host()))
		if content, remedy := m.UnassignedContent(); content == "" || m.Publishers() > 0 {
			waiting = append(waiting, advice.Concat(" ", fix, cancel))
		} else if len(unmovable) < maxListedIndexers {
			unmovable = append(unmovable, advice.Concat("; or ", remedy, cancel))
		}
	}
	return advice.Concat("; ", append(unmovable, advice.Merge(waiting))...)
}

// pageCaller is the parameter "by" of the pool page's requests.
const pageCaller = "the pool page"

// completeForPage completes the commands in the result of a request, which the pool page shows as it is.
func (ctl *Controller) completeForPage(r *http.Request, result any, err error) (any, error) {
	complete := ctl.Setup.ForPage(r.Header).Complete
	if done, ok := result.(Done); ok {
		done.Text, done.Note = complete(done.Commands.In(done.Text)).String(), complete(done.Commands.In(done.Note)).String()
		done.Commands = ""
		result = done
	}
	return result, advice.Reword(err, complete)
}
