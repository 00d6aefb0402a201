package control

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/advice"
)

// Remedies returns the remedies for those of the pool's health conditions that a command can end.
func (ctl *Controller) Remedies() map[health.Code]func() string {
	return map[health.Code]func() string{
		health.AssignerNoRoom: ctl.noRoomRemedy,
		health.DrainStuck:     ctl.stuckDrainRemedy,
		health.UnderReplicated: func() string {
			return "wait if the replicas are being restored; otherwise restart or unfreeze indexers, or " + ctl.addNeededIndexers()
		},
	}
}

// AddIndexer says how to add an indexer to this pool.
func (ctl *Controller) AddIndexer() string {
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
func (ctl *Controller) noRoomRemedy() string {
	var remedies []string
	members := ctl.Pool.Registry.Members(time.Now())
	for _, id := range ctl.Pool.Planner.Outcome().HomelessExamples() {
		remedy := cmp.Or(ctl.unpinRemedy(id, members), ctl.addNeededIndexers())
		if !slices.Contains(remedies, remedy) {
			remedies = append(remedies, remedy)
		}
	}
	return strings.Join(remedies, "; ")
}

// unpinRemedy says how to undo what has pinned a publisher, or returns "" if it is not pinned.
func (ctl *Controller) unpinRemedy(publisher peer.ID, members []pool.Seen) string {
	var steps []string
	if slices.ContainsFunc(members, func(m pool.Seen) bool { return slices.Contains(m.Preset, publisher) }) {
		steps = append(steps, "delete the publisher from preset= in the pool file")
	}
	if len(ctl.Requests.Current().PinnedTo(publisher)) > 0 {
		steps = append(steps, "unpin the publisher with "+advice.PoolUnpin.With(publisher))
	}
	return strings.Join(steps, ", and ")
}

func (ctl *Controller) stuckDrainRemedy() string {
	var remedies []string
	members := ctl.Pool.Registry.Members(time.Now())
	fix := "fix the cause in the detail, or"
	if needed := ctl.Needed(members); needed != nil {
		fix = ctl.AddIndexers(needed) + "; or"
	}
	for _, m := range members {
		if ctl.stuckDrain(m) != "" {
			remedies = append(remedies, fix+" cancel the drain with "+advice.PoolUndrain.With(m.Host()))
		}
	}
	if len(remedies) == 0 {
		return ""
	}
	return advice.Merge(remedies)
}

// pageCaller is the parameter "by" of the pool page's requests.
const pageCaller = "the pool page"

// completeForPage completes the commands in the result of a request, which the pool page shows as it is.
func (ctl *Controller) completeForPage(result any, err error) (any, error) {
	complete := ctl.Setup.ForPage().Complete
	if done, ok := result.(Done); ok {
		done.Text, done.Note = complete(done.Text), complete(done.Note)
		result = done
	}
	return result, advice.Reword(err, complete)
}
