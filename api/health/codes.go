package health

import (
	"slices"
	"strings"

	"github.com/signpost-index/signpost/internal/base/advice"
)

// Severity is the urgency of a condition.
type Severity string

const (
	// Info needs no action, but explains what an operator sees.
	Info Severity = "info"
	// Warning needs attention within a day. Nothing is lost yet.
	Warning Severity = "warning"
	// Critical needs attention immediately.
	Critical Severity = "critical"
)

// rank orders severities from 1 (Info) to 3 (Critical). It returns 0 for any other value.
func (s Severity) rank() int {
	return 1 + slices.Index([]Severity{Info, Warning, Critical}, s)
}

// Code identifies a condition. Codes may be added or retired, but their meaning never changes.
type Code string

// The conditions of an indexer.
const (
	DiskFilling           Code = "disk-filling"
	Frozen                Code = "frozen"
	DiskUnmeasured        Code = "disk-unmeasured"
	NoSpace               Code = "no-space"
	StoreFailed           Code = "store-failed"
	StoreDamaged          Code = "store-damaged"
	StoreUnreadable       Code = "store-unreadable"
	StoreRestored         Code = "store-restored"
	StoreSlow             Code = "store-slow"
	PublisherGap          Code = "publisher-gap"
	PublisherLagging      Code = "publisher-lagging"
	PublishersUnreachable Code = "publishers-unreachable"
	PublisherUnfetched    Code = "publisher-unfetched"
	MirrorFailing         Code = "mirror-failing"
)

// The conditions that several kinds of daemon report.
const (
	GossipAlone      Code = "gossip-alone"
	AnnouncesDropped Code = "announces-dropped"
	DenylistStale    Code = "denylist-stale"
	DenylistShrunk   Code = "denylist-shrunk"
	FollowFailing    Code = "follow-failing"
	FollowBehind     Code = "follow-behind"
	FollowIncomplete Code = "follow-incomplete"
	FallbackFailing  Code = "fallback-failing"
	ComponentFailed  Code = "component-failed"

	CertificateExpiring Code = "certificate-expiring"
	CertificateInvalid  Code = "certificate-invalid"
)

// The conditions of a frontend.
const (
	LookupsFailing Code = "lookups-failing"
	Overloaded     Code = "overloaded"
	BackendFailing Code = "backend-failing"
	BackendDown    Code = "backend-down"
	NoQuorum       Code = "no-quorum"
	FilterWrong    Code = "filter-wrong"
	FilterFailed   Code = "filter-failed"
	FilterBehind   Code = "filter-behind"
	AssignerSilent Code = "assigner-silent"
	ClockSkew      Code = "clock-skew"
)

// The conditions of an assigner.
const (
	PoolNodeSilent  Code = "pool-node-silent"
	AssignerDown    Code = "assigner-down"
	FrontendDown    Code = "frontend-down"
	PoolFileStale   Code = "pool-file-stale"
	AssignerNoRoom  Code = "assigner-no-room"
	UnderReplicated Code = "under-replicated"
	ReplicaBehind   Code = "replica-behind"
	ZoneAtRisk      Code = "zone-at-risk"
	PolicyDiffers   Code = "policy-differs"
	JournalFailed   Code = "journal-failed"
	DrainStuck      Code = "drain-stuck"
	StandingBy      Code = "standing-by"

	PoolMapFailed       Code = "pool-map-failed"
	AssignersBothActive Code = "assigners-both-active"
)

// Definition describes a code.
//
// This is an implementation detail of Signpost.
type Definition struct {
	Code     Code
	Severity Severity
	Roles    string // the daemons that report it
	Meaning  string // one line, without a full stop
	Remedy   string // one line, without a full stop
}

// seeHealth ends a remedy whose command depends on the deployment.
var seeHealth = "; for the exact command, run " + advice.Health.With().String()

// advice returns the general remedy, whose only possible command is that of seeHealth.
func (d Definition) advice() advice.Text {
	if !strings.HasSuffix(d.Remedy, seeHealth) {
		return advice.Plain(d.Remedy)
	}
	_, commands := advice.Health.With().Unpack()
	return commands.In(d.Remedy)
}

// definitions lists all codes in display order. The remedies are also those of the alert rules, so they must hold however the daemon was
// started. A daemon that knows better passes its own to NewOn.
var definitions = []Definition{
	{DiskFilling, Warning, "indexer", "the indexer is close to freezing: less than a day, or less than 10 % of its disk, is left",
		"free disk space, raise the limit, or add an indexer" + seeHealth},
	{Frozen, Warning, "indexer", "the indexer is frozen and ingests no new content",
		"add an indexer, or make room and unfreeze this one" + seeHealth},
	{DiskUnmeasured, Warning, "indexer", "disk usage cannot be measured, or the frozen state cannot be saved",
		"check the file system of the directory that the detail names"},
	{NoSpace, Critical, "indexer", "free disk space is below --disk-reserve, so ingestion has stopped",
		"free space on the store's file system, or restart the indexer with a smaller --disk-reserve; ingestion then resumes"},
	{StoreFailed, Critical, "indexer", "a write failed; lookups continue, but nothing is stored",
		"check the disk; the indexer retries automatically, with a backoff of 1 to 30 seconds"},
	{StoreDamaged, Critical, "indexer", "index entries may be missing, so lookups that find nothing fail",
		"do what the condition's detail says, or replace the failing disk and re-index the store" + seeHealth},
	{StoreUnreadable, Critical, "indexer", "reads of the store fail for a reason other than damage",
		"fix the cause in the detail, such as file permissions or the limit on open files; nothing is lost"},
	{StoreRestored, Warning, "indexer", "the indexer is catching up after a restore, so lookups that find nothing return 503",
		"wait; if a publisher that the detail names is permanently gone, mark the store as complete" + seeHealth},
	{StoreSlow, Warning, "indexer", "commits take more than 5 seconds to reach the disk",
		"find out what else is using the disk, or move the store to a faster one"},
	{PublisherGap, Warning, "indexer", "a publisher's chain has a gap: an advertisement cannot be fetched",
		"ask the publisher to serve the advertisement, or skip it" + seeHealth},
	{PublisherLagging, Warning, "indexer", "a publisher's advertisements have been pending for half an hour",
		"check the response of the publisher's server in the publisher's status" + seeHealth},
	{PublishersUnreachable, Warning, "indexer", "more than half of the recently contacted publishers are unreachable",
		"check the indexer's network and DNS first"},
	{PublisherUnfetched, Info, "indexer, assigner", "some publishers have never been fetched; they are retried for a limited time",
		"fix the cause in the detail, and ask the publisher to announce again"},
	{MirrorFailing, Warning, "indexer", "a mirror could not be written or read in the last ten minutes",
		"check the location of the mirror that the detail names"},
	{GossipAlone, Info, "indexer, assigner", "no gossip peer is connected, so announces arrive by HTTP only",
		"add a peer with --gossip-peer, or disable gossip with --listen-p2p none"},
	{AnnouncesDropped, Warning, "indexer, assigner", "announces were dropped or refused in the last ten minutes",
		"check for slow, frozen or unresponsive indexers, or many publishers that were never fetched; also check this daemon's disk"},
	{FallbackFailing, Warning, "indexer, frontend", "the fallback index fails or is slow, so lookups without a local result get 503",
		"check that index, the URL in --fallback and the limit in --fallback-rate"},
	{DenylistStale, Warning, "indexer, frontend", "the denylist file cannot be loaded, so the previous list is still in effect",
		"correct the line that the log names"},
	{DenylistShrunk, Warning, "indexer, frontend",
		"the denylist file has lost most of its entries, so the previous list is still in effect",
		"restore the file, or confirm the shorter list by adding the line that the condition's detail shows"},
	{CertificateExpiring, Warning, "indexer, assigner, frontend",
		"a TLS certificate expires within two weeks",
		"renew the file that the detail names; the daemon reloads it automatically"},
	{CertificateInvalid, Critical, "indexer, assigner, frontend",
		"a TLS certificate has expired or is not valid yet, so new connections fail",
		"renew the file that the detail names; the daemon reloads it automatically"},
	{FollowFailing, Warning, "indexer, assigner", "an index given in --follow is down, empty or invalid, or lacks an ID in --follow-only",
		"check --follow, --follow-only and the network; indexed content is kept, and the daemon retries automatically"},
	{FollowBehind, Warning, "indexer, assigner",
		"this pool or indexer is more than ten minutes behind an index given in --follow, or cannot reach any of that index's publishers",
		"check for frozen or overloaded indexers, and check the network"},
	{FollowIncomplete, Warning, "indexer, assigner",
		"an index given in --follow has providers whose advertisements the default policy rejects, so their content is not found",
		"allow the signer and the publisher for the provider in the detail, or block that provider"},
	{ComponentFailed, Warning, "indexer, assigner", "a machine's assigner cannot run, or runs without gossip or its intents file",
		"fix the cause in the detail, such as a full disk or a busy port; the machine retries automatically"},
	{LookupsFailing, Critical, "frontend", "clients get errors or partial results for at least 1 % of their lookups",
		"restart or reconnect the indexers that the detail names"},
	{Overloaded, Warning, "frontend", "lookups arrive faster than the pool can answer them, so they wait or get 503",
		"give the machines more CPUs, or add machines and raise --replication with them; --client-rate limits single clients"},
	{BackendFailing, Warning, "frontend", "lookups at an indexer are slow or fail",
		"check the indexer's load and disk, and the network between it and the frontend"},
	{BackendDown, Warning, "frontend", "an indexer is not responding, so lookups may be incomplete",
		"restart the indexer; if it is permanently gone, remove it from the pool"},
	{NoQuorum, Critical, "frontend", "at least half of the indexers are not responding, so lookups may be incomplete",
		"check the network between the frontend and the indexers, then the indexers"},
	{FilterWrong, Critical, "frontend",
		"the frontend's filter of an indexer's multihashes was incomplete, so lookups may have wrongly returned \"not found\"",
		"report the bug with the frontend's log; the frontend reloads the filter automatically"},
	{FilterFailed, Warning, "frontend", "the filter of an indexer's multihashes cannot be loaded, so every lookup queries that indexer",
		"see the condition's detail; the usual causes are a wrong --index-secret or --tls-ca, " +
			"or too little --filter-memory without --filter-dir"},
	{FilterBehind, Info, "frontend", "some indexers are queried in every lookup, because the frontend's filters for them are " +
		"not up to date",
		"start indexers that are down and wait for their filters to load; storetheindex and --no-filter indexers are always queried"},
	{AssignerSilent, Warning, "frontend", "an assigner is not responding, so the frontend uses the other one or the last known member list",
		"check that assigner, and that this machine can reach the address in the detail"},
	{ClockSkew, Warning, "frontend", "the clocks of this machine and the assigner differ by more than 30 seconds",
		"synchronize both clocks with NTP"},
	{PoolNodeSilent, Warning, "assigner", "the assigner cannot use some indexers",
		"do what the condition's detail says for each indexer, or restart it; if it is permanently gone, remove it" + seeHealth},
	{AssignerDown, Warning, "assigner", "the pool's other assigner is down, so there is no standby",
		"restart the other assigner, or check its network; if this assigner fails too, announces and repairs stop"},
	{FrontendDown, Warning, "assigner", "a frontend has stopped reporting, so it is dead, hung or cut off from this assigner",
		"restart the frontend, or check its network; the warning ends when that frontend or a new one reports, or after an hour"},
	{PoolFileStale, Warning, "assigner, frontend", "the pool file has an error, so the previous member list is still in effect",
		"correct the line that the detail names; the file is reloaded automatically"},
	{AssignerNoRoom, Critical, "assigner", "no indexer can ingest the new content of some publishers",
		"add an indexer, or unpin publishers that are pinned to an unavailable one" + seeHealth},
	{UnderReplicated, Warning, "assigner", "some publishers have fewer replicas than configured",
		"restart, unfreeze or add indexers; the assigner then restores the replicas automatically"},
	{ReplicaBehind, Warning, "assigner", "some replicas have not applied a publisher's newest changes, and are not catching up",
		"check that the indexer reaches the other indexers, and check its disk; until it catches up, it may return removed content"},
	{ZoneAtRisk, Warning, "assigner", "the pool would not survive the loss of one zone",
		"give every indexer a --zone, keep room in at least two zones, and leave rebalancing on"},
	{PolicyDiffers, Warning, "assigner", "the members of the pool have different policies, denylists, quotas or mirrors",
		"repeat the rules of single indexers for the whole pool, and give all members the same denylist, quotas and --mirror"},
	{JournalFailed, Critical, "assigner", "the announce journal cannot be written",
		"check the disk of the file that the detail names"},
	{DrainStuck, Warning, "assigner", "a drain cannot finish, or has made no progress for a minute",
		"fix the cause in the detail, or cancel the drain" + seeHealth},
	{PoolMapFailed, Warning, "assigner", "the assigner cannot save its publisher assignments (pool map) or the operators' requests " +
		"(intents) on some indexers",
		"check the disk and the log of the indexers that the detail names"},
	{AssignersBothActive, Warning, "assigner", "two assigners are active at the same time",
		"restore the connection from the standby to the primary"},
	{StandingBy, Info, "assigner", "this assigner is on standby for another one",
		"no action is needed while the other assigner responds"},
}

// Definitions returns all codes.
//
// This is an implementation detail of Signpost.
func Definitions() []Definition { return slices.Clone(definitions) }

// Of returns the definition of a code.
//
// This is an implementation detail of Signpost.
func Of(code Code) (Definition, bool) {
	n := slices.IndexFunc(definitions, func(d Definition) bool { return d.Code == code })
	if n < 0 {
		return Definition{}, false
	}
	return definitions[n], true
}
