package admin

import "time"

// Followed is the progress of an indexer or a pool with an index that it follows.
type Followed struct {
	URL string // without its password
	// Live is true if the index reports changes through a long poll, and false if its provider list is polled.
	Live bool `json:",omitzero"`
	// LastRead is the time of the last valid response. Error is the reason why the index cannot be used now.
	LastRead time.Time `json:",omitzero"`
	Error    string    `json:",omitempty"`
	// Each publisher of the index is counted in one of these fields. Excluded counts those that the policy rejects.
	CaughtUp, Behind, Unreachable, Excluded int
	// UnreachableError names one unreachable publisher and its error.
	UnreachableError string `json:",omitempty"`
	// Invalid is the number of records in the provider list that could not be decoded.
	Invalid int `json:",omitzero"`
	// LagSeconds is the longest time for which a reachable publisher has been behind.
	LagSeconds float64
	// PendingAds is the number of known advertisements that remain to be applied. AdsPerSecond is the rate at which they
	// were applied over the last minute.
	PendingAds   int
	AdsPerSecond float64
	// InitialSync is nil once the site has caught up with the first list that it read after starting.
	InitialSync *InitialSync `json:",omitempty"`
}

// InitialSync is an estimate of how far a follower's initial sync is. It can fall back as more of the chains is read.
type InitialSync struct {
	Done        float64 // fraction of the advertisements, from 0 to 1
	SecondsLeft float64 `json:",omitzero"` // 0 if there is no estimate yet
}
