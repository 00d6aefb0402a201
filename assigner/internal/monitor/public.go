package monitor

import (
	"reflect"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/features/poolpage"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// public lists the fields of the pool page that anyone may see. All other fields and types are visible only to operators.
var public = newAllowlist(map[reflect.Type]string{
	reflect.TypeFor[poolpage.Pool](): "At ID Passive Publishers Unplaced Lagging Failing Standings Unread Nodes Tasks Leaving Steps " +
		"Broken MoreSteps Vitals Worst Events Actions Names Assigners Problems",
	reflect.TypeFor[poolpage.Vitals](): "Lookups LookupSeconds SlowIndexer NoAnswer IndexSeconds LongestIndex SlowPublisher StillWaits " +
		"FirstFull FirstFullIn AllFullIn FullNow PoolFull Survives SurvivesZone Survival AtRisk UnderReplicated WaitingAnnounces Needed",
	reflect.TypeFor[health.Machines](): "Machines BytesEach Zones",
	reflect.TypeFor[poolpage.Node](): "ID Name Admin State Why Error Moves Usage FreezeAt UsageOf DiskUsage RoomBytes FreeBytes " +
		"FullIn NearFull QuotaUsage StoredBytes " +
		"QuotaBytes Owned Held Rate Lag Lookups LookupSeconds Plain Old Version Seen Actions Keep " +
		"Full ReserveBytes ReserveAt Zone",
	reflect.TypeFor[poolpage.Daemon]():    "Name Role State Self Silent",
	reflect.TypeFor[poolpage.Task]():      "ID State Done Total Node Step Actions",
	reflect.TypeFor[poolpage.Leaving]():   "Node Drained Since Owned OwnedTotal Held HeldTotal Waiting Copied",
	reflect.TypeFor[poolpage.Steps]():     "Kind Why On From Total Done Unsure",
	reflect.TypeFor[poolpage.Publisher](): "ID Node Owners Standing Lag Gaps Rate LastError IndexSeconds Multihashes",
	reflect.TypeFor[judge.Judgement]():    "State Finds Unreachable Gap Detail Missing Whole Cause At",
	reflect.TypeFor[poolpage.Event]():     "Time Kind Publisher Indexer From Text Error",
	reflect.TypeFor[poolpage.Action]():    "Label Do Ask Field FieldLabel Apart",
	reflect.TypeFor[poolpage.Detail]():    "ID Places Standing Waiting Events",
	reflect.TypeFor[poolpage.Place]():     "Node State Role Continued Since Height Lag Rate LastError",
	reflect.TypeFor[poolpage.Turn]():      "Since Until State Why",
	reflect.TypeFor[poolpage.Chart]():     "Over Values",

	// Monitor.problems writes separate texts for the public.
	reflect.TypeFor[poolpage.Problem](): "Severity Code Text Remedy Since Places More Effects",
	reflect.TypeFor[poolpage.Trouble](): "Name Text Missing Moves Actions",
})

// publicCopy returns a deep copy of value with only the public fields.
func publicCopy[T any](value T) T { return redact(redactor{allowed: public}, value) }
