package monitor

import (
	"net/http"
	neturl "net/url"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/features/poolpage"
)

// actionRequest returns the method and URL of an action with one query parameter, in the format of poolpage.Action.Do.
func actionRequest(method, path, key, value string) string {
	return method + " " + path + "?" + neturl.Values{key: {value}}.Encode()
}

// nodeActions returns the actions that apply to a member in its current state. Here and below, alone is true if the pool has only one
// member. The actions that need a second one are then omitted.
func nodeActions(m pool.Seen, alone bool) (as []poolpage.Action) {
	name, host := m.Name(), m.Host()
	add := func(label, method, path, ask string) {
		as = append(as, poolpage.Action{Label: label, Do: actionRequest(method, path, "indexer", name), Ask: ask})
	}
	responsive := []pool.State{pool.StateActive, pool.StateFrozen, pool.StateStandby, pool.StateDraining, pool.StateDrained}
	answers := slices.Contains(responsive, m.State)
	switch {
	case answers && !m.Facts.Frozen && alone:
		add("Freeze", http.MethodPut, control.FreezePath, "Freeze "+host+"? No new content is indexed until you unfreeze it.")
	case answers && !m.Facts.Frozen:
		add("Freeze", http.MethodPut, control.FreezePath,
			"Freeze "+host+"? It stops ingesting new content, and its publishers are handed off to other indexers.")
	case answers && m.Facts.Room() != 0 && !m.Facts.Plain: // without free space, the indexer would freeze again immediately
		add("Unfreeze", http.MethodPut, control.UnfreezePath, "Unfreeze "+host+"? It resumes ingesting new content.")
	}
	switch {
	case m.State == pool.StateDraining, m.State == pool.StateDrained:
		add("Undrain", http.MethodDelete, control.DrainPath,
			"Cancel the drain of "+host+"? The indexer will accept publishers again. Publishers that have already moved do not return.")
	case answers && !alone:
		add("Drain", http.MethodPut, control.DrainPath, "Drain "+host+"? All its publishers and content move to other indexers.")
	}
	if m.LostDisk {
		return append(as, poolpage.Action{
			Label: "Give up", Do: actionRequest(http.MethodDelete, control.MembersPath, "indexer", name) + "&accept-loss=true", Apart: true,
			Ask: "Give up the content that only " + host + " had? Lookups will report it as not found.",
		})
	}
	if m.Facts == nil || m.State == pool.StateLost || m.Facts.Owned() == 0 && !alone {
		add("Remove", http.MethodDelete, control.MembersPath, "Remove "+host+" from the pool?")
		as[len(as)-1].Apart = true
	}
	return as
}

// taskActions returns the actions for an unfinished task.
func taskActions(t control.Task) (as []poolpage.Action) {
	add := func(label, do, ask string) {
		as = append(as, poolpage.Action{
			Label: label,
			Do:    actionRequest(http.MethodPut, control.TasksPath, "id", t.ID) + "&do=" + do,
			Ask:   ask,
		})
	}
	switch t.State {
	case control.TaskRunning:
		add("Pause", "pause", "Pause "+t.ID+"? The task will not move on to another indexer until you resume it.")
	case control.TaskPaused:
		add("Resume", "resume", "Resume "+t.ID+"?")
	case control.TaskFailed:
		add("Retry", "retry", "Retry the failed step of "+t.ID+"?")
	}
	add("Skip", "skip", "Skip this indexer and continue with the next one? A reason is required.")
	add("End", "end", "End "+t.ID+" before it has finished?")
	return as
}

// publisherActions returns the actions that apply to a publisher, given the current operator settings.
func publisherActions(id peer.ID, requests intents.Requests, alone bool) (as []poolpage.Action) {
	name := id.String()
	as = append(as, poolpage.Action{Label: "Set name", Do: actionRequest(http.MethodPut, control.NamePath, "publisher", name),
		Field: "name", FieldLabel: "Display name, such as the company; leave empty to remove it",
		Ask: "Set the display name of this publisher."})
	if !alone {
		as = append(as, poolpage.Action{Label: "Pin to indexers", Do: actionRequest(http.MethodPut, control.PinPath, "publisher", name),
			Field: "indexer", FieldLabel: "Peer IDs of indexers, separated by commas",
			Ask: "Pin this publisher. Only these indexers will store it."})
	}
	if len(requests.PinnedTo(id)) > 0 {
		as = append(as, poolpage.Action{Label: "Unpin", Do: actionRequest(http.MethodPut, control.PinPath, "publisher", name) + "&indexer=",
			Ask: "Unpin this publisher? It can then be assigned to any indexer."})
	}
	if !alone {
		as = append(as, poolpage.Action{
			Label: "Set replicas", Do: actionRequest(http.MethodPut, control.ReplicationPath, "publisher", name),
			Field: "copies", FieldLabel: "Number of replicas; 0 uses the pool's default",
			Ask: "How many replicas should this publisher have?",
		})
	}
	if requests.Policy.Allows(id) {
		return append(as, poolpage.Action{Label: "Deny", Do: actionRequest(http.MethodPut, control.PolicyPath, "deny", name),
			Ask: "Deny announces from this publisher? Its indexed content is kept."})
	}
	return append(as, poolpage.Action{Label: "Allow", Do: actionRequest(http.MethodPut, control.PolicyPath, "allow", name),
		Ask: "Accept announces from this publisher?"})
}

func (mon *Monitor) poolActions(noRebalance, alone bool) []poolpage.Action {
	as := []poolpage.Action{
		{Label: "Add an indexer", Do: http.MethodPost + " " + control.MembersPath,
			Field: "body", FieldLabel: "find=URL ingest=URL admin=URL",
			Ask: "Add an indexer to the pool. Enter a line in the format of the pool file."},
		{Label: "Delete surplus replicas", Do: http.MethodPut + " " + control.CleanPath,
			Ask: "Delete replicas beyond the configured number?"},
	}
	if mon.Setup.Joined() {
		as[0] = poolpage.Action{Label: "Add a machine"}
		as[0].Ask, as[0].Commands = advice.Textf("To %s", mon.AddIndexer()).Unpack()
	}
	if alone {
		return as[:1]
	}
	if noRebalance {
		return append(as, poolpage.Action{
			Label: "Enable rebalancing", Do: actionRequest(http.MethodPut, control.RebalancePath, "on", "true"),
			Ask: "Move publishers between indexers to balance load?",
		})
	}
	return append(as, poolpage.Action{Label: "Disable rebalancing", Do: actionRequest(http.MethodPut, control.RebalancePath, "on", "false"),
		Ask: "Stop moving publishers to balance load?"})
}

// Proposals converts proposals to their page representation.
func Proposals(proposals []intents.Proposal) (shown []poolpage.Proposal) {
	for _, p := range proposals {
		act := func(label, method, more, ask string) poolpage.Action {
			return poolpage.Action{Label: label, Do: actionRequest(method, control.ProposalsPath, "id", p.ID) + more, Ask: ask}
		}
		shown = append(shown, poolpage.Proposal{
			ID: p.ID, Text: p.Text, By: p.By, Reason: p.Reason, Since: p.Since, Until: p.Since.Add(control.ProposalAge),
			Actions: []poolpage.Action{
				act("Confirm", http.MethodPut, "", "Confirm this request from "+p.By+"? It takes effect immediately."),
				act("Withdraw", http.MethodDelete, "", "Withdraw this request from "+p.By+"?"),
				act("Override", http.MethodPut, "&override=true",
					"Proceed without a second operator? Use this only in an emergency. A reason is required."),
			},
		})
	}
	return shown
}

// spareOf returns the suggestion to remove an indexer, or nil if there is none.
func spareOf(a plan.Advice) *poolpage.Spare {
	if a.Indexer == "" {
		return nil
	}
	name := a.Indexer.String()
	return &poolpage.Spare{
		Node: a.Indexer, Publishers: a.Owned + a.Held, Fetched: a.Fetched, Bytes: a.Bytes, Days: int(a.FullDays),
		Actions: []poolpage.Action{
			{Label: "Drain", Do: actionRequest(http.MethodPut, control.DrainPath, "indexer", name),
				Ask: "Drain this indexer? All its publishers and content move to other indexers."},
			{Label: "Keep it", Do: actionRequest(http.MethodPut, control.AdvicePath, "indexer", name),
				Ask: "Keep this indexer? It will not be suggested for removal again."},
		},
	}
}
