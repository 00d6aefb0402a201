package admin

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Followed describes an upstream index whose publishers an indexer or a pool also ingests (--follow), and how far that
// ingestion has caught up.
type Followed struct {
	URL string // without its password
	// Live is true if the index reports changes through a long poll, and false if its provider list is polled.
	Live bool `json:",omitzero"`
	// LastRead is the time of the last valid response. Error is the reason why the index cannot be used now.
	LastRead time.Time `json:",omitzero"`
	Error    string    `json:",omitempty"`
	// These fields count the publishers of the upstream index by state. Each publisher is in exactly one state.
	// Excluded counts the publishers that the local policy rejects.
	CaughtUp, Behind, Unreachable, Excluded int
	// Incomplete counts the other publishers: those that respond, but whose content is not all findable because
	// advertisements were rejected, cannot be fetched, or cannot be stored.
	Incomplete int `json:",omitzero"`
	// NoPublisher is the number of records in the provider list that name no publisher.
	NoPublisher int `json:",omitzero"`
	// UnreachableError names one unreachable publisher and its error.
	UnreachableError string `json:",omitempty"`
	// Invalid is the number of records in the provider list that could not be decoded.
	Invalid int `json:",omitzero"`
	// LagSeconds is the longest time for which ingestion of any reachable publisher has been behind the upstream index.
	LagSeconds float64
	// PendingAds is the number of known advertisements that remain to be applied. AdsPerSecond is the rate at which
	// they were applied over the last minute.
	PendingAds   int
	AdsPerSecond float64
	// Paused is true while no indexer can ingest content. AdsPerSecond is then 0.
	Paused bool `json:",omitzero"`
	// Lacking is true while content of the upstream index is known to be missing, for example during the initial sync or because of a
	// freeze. Without a fallback, a lookup that finds nothing is then inconclusive.
	Lacking bool `json:",omitzero"`
	// InitialSync is the progress of the first sync after startup. It is nil once that sync has caught up with the
	// upstream index's first provider list.
	InitialSync *InitialSync `json:",omitempty"`
	// Selection is nil without --follow-only. It concerns all upstream indexes together, and is set only for the first.
	Selection *FollowSelection `json:",omitempty"`
}

// InitialSync estimates the progress of the first sync with an upstream index.
type InitialSync struct {
	Done        float64 // fraction of the advertisements, from 0 to 1
	SecondsLeft float64 `json:",omitzero"` // 0 if there is no estimate yet
	// TotalUnknown is true until all chains have been read to their start. Done and SecondsLeft are then 0, and
	// FinishedAds is the number of advertisements that are done.
	TotalUnknown bool   `json:",omitzero"`
	FinishedAds  uint64 `json:",omitzero"`
}

// FollowSelection describes the effect of --follow-only.
type FollowSelection struct {
	// Complete is true if all upstream indexes and local indexers have been read. Otherwise the lists may be empty.
	Complete bool
	// Unmatched lists the IDs that select no publisher of any upstream index.
	Unmatched []peer.ID `json:",omitempty"`
	// Stopped is the number of stored publishers that are no longer ingested, because they are not selected.
	Stopped int `json:",omitzero"`
	// Removable lists up to 10,000 of their providers whose content has not been deleted.
	Removable []peer.ID `json:",omitempty"`
}
