package holdings

import "time"

// The daemons of a pool act on reports that are a few seconds old. These timers make that safe. They compare only durations
// on one machine, so clocks need not agree. Members of different releases rely on the same values, so a change to any of
// them is a change of the protocol.
const (
	// Frontends ask each indexer for its coverage report once per PollEvery, and wait up to PollWithin for the response.
	PollEvery  = 3 * time.Second
	PollWithin = 2 * time.Second
	// CoverageAge is how long an indexer caches its report.
	CoverageAge = time.Second
	// usualSync is how long a commit normally needs to become durable, and thereby to appear in a report. If a commit waits for the disk
	// for longer than SyncedWithin, the age of its advertisements is measured from the end of that wait instead of from the commit.
	usualSync    = time.Second
	SyncedWithin = 2 * time.Second
	// noticedWithin is how long frontends need to learn of a change at an indexer.
	noticedWithin = CoverageAge + PollEvery + PollWithin

	// ReliedOn is how long frontends rely on a report. They rely on the report of a frozen indexer for longer if the indexer has promised
	// to stay frozen for longer (a maintenance hold).
	ReliedOn = 10 * time.Second
	// HoldNoticeDelay is how long a restarting indexer keeps running so that frontends can learn that it is safe to stop. The delay
	// starts when the indexer has promised to ingest nothing new (a maintenance hold), or when other indexers have caught up with it.
	HoldNoticeDelay = 6 * time.Second
	// ReleaseNoticeDelay is how long an indexer reports that it will delete a replica before it does so.
	ReleaseNoticeDelay = 6 * time.Second
	// IncompleteNoticeDelay is how long an indexer that has lost content fails the lookups of that content, instead of answering "not
	// found". During that time, frontends learn from its report that it is incomplete.
	IncompleteNoticeDelay = 6 * time.Second
	// DiscoveryTime is how long the pool withholds the progress of a new member. Frontends poll the assigners every second,
	// and read their pool file every 2 seconds. The remaining time is a margin for slow responses.
	DiscoveryTime = 4 * time.Second
	// LookupTime is an upper bound on the duration of a frontend's lookup. An indexer deletes content only after others
	// have had it for this long.
	LookupTime = 6 * time.Second

	// ReportedAfter is the age at which the pool reports an advertisement as indexed although too few indexers have it.
	ReportedAfter = 15 * time.Second
	// RelayedAfter is the age at which the pool reports an advertisement as indexed although a responding indexer has not processed it.
	// By then, even the frontends that cannot reach the lagging indexer have its coverage report, because the assigner has relayed it.
	RelayedAfter = time.Minute
	// StalledAfter is how long a commit may wait for the disk before the indexer reports that it is unwritable.
	StalledAfter = 10 * time.Second
	// For ReturnedFor after an absent indexer has returned, frontends assume that any lag means that the indexer missed advertisements
	// while it was away.
	ReturnedFor = 6 * time.Second
	// StaleAfter is how long a replica may lag behind another before frontends stop using it.
	StaleAfter = 30 * time.Second
	// UnreplicatedAfter is how long content may be on only one indexer before the assigner durably records that. The assigner
	// checks this every UnreplicatedEvery.
	UnreplicatedAfter = 10 * time.Second
	UnreplicatedEvery = 2 * time.Second
	// WatchedFor is how long after an assigner's last poll an indexer keeps counting the age of its advertisements, which is compared with
	// ReportedAfter and RelayedAfter. The age then stops growing until the next poll. Otherwise, an advertisement could be reported as
	// indexed because of its age, although no assigner could record that this indexer has its only replica.
	WatchedFor = 2 * time.Second
)

// Each of these constants asserts an inequality between the timers at compile time. If the difference is negative, it cannot be converted
// to uint64, and the package does not compile.
const (
	// When an indexer fails, frontends use its coverage report of the previous polling round. That report must include each advertisement
	// that the pool has reported as indexed because of its age. A lookup therefore finds the content, or the miss is inconclusive.
	_ = uint64(ReportedAfter - (SyncedWithin + WatchedFor + noticedWithin + PollEvery + PollWithin))
	// Frontends stop using a lagging replica before the pool confirms a removal that this replica has not applied. If the pool confirms
	// the removal earlier because the indexer is down or cannot write, frontends still stop using the replica within a minute.
	_ = uint64(min(RelayedAfter, time.Minute) - (noticedWithin + StaleAfter + noticedWithin))
	// Within ReturnedFor of an indexer's return, frontends get reports that show everything that the other indexers had applied when it
	// returned.
	_ = uint64(ReturnedFor - (SyncedWithin + CoverageAge + PollEvery))
	// The assigner records that an indexer has the only replica of an advertisement before the pool reports that advertisement as
	// indexed.
	_ = uint64(ReportedAfter - (usualSync + UnreplicatedAfter + UnreplicatedEvery + WatchedFor))
	// Frontends learn of a maintenance hold before the indexer exits.
	_ = uint64(HoldNoticeDelay - noticedWithin)
	// Frontends query all replicas before an indexer deletes one.
	_ = uint64(ReleaseNoticeDelay - noticedWithin)
	// Frontends stop trusting an indexer's "not found" before that indexer starts to give this answer for content that it has lost.
	_ = uint64(IncompleteNoticeDelay - noticedWithin)
	// A report stays valid until the next one arrives, even if one poll fails.
	_ = uint64(ReliedOn - (2*PollEvery + PollWithin))
)
