// Package judge derives the status of a publisher at a standalone indexer or in a pool: whether clients find all, some or
// none of its content, and why. The package's functions are pure. Web pages, commands, alerts and followers all call
// [Publisher], so that they always agree.
package judge

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
)

// Reading is one indexer's latest report about a publisher.
type Reading struct {
	Indexer peer.ID `json:",omitempty"`
	// Silent is true if the indexer is unresponsive, so that its content cannot be found.
	Silent bool `json:",omitzero"`
	// Frozen is true if the indexer ingests no new content.
	Frozen bool `json:",omitzero"`
	// Plain is true if the indexer has no roles API, like storetheindex.
	Plain bool `json:",omitzero"`
	admin.PublisherRole
}

// ReadingOf derives a Reading from a provider record, for an indexer without the roles API.
func ReadingOf(info *find.ProviderInfo) Reading {
	r := Reading{Plain: true, Frozen: !info.FrozenAtTime.IsZero(), PublisherRole: admin.PublisherRole{
		Publisher: info.AddrInfo.ID, Role: admin.RoleOwner, Pending: info.Lag, LastError: info.LastError,
	}}
	r.Obstacles.Inactive = info.Inactive
	if info.LastAdvertisement.Defined() {
		r.Mark = info.LastAdvertisement.String()
	}
	if r.Frozen && info.FrozenAt != info.LastAdvertisement { // the indexer has skipped ads since it froze
		r.LeftOut, r.Mark = 1, ""
		if info.FrozenAt.Defined() {
			r.Mark = info.FrozenAt.String()
		}
	}
	return r
}

// State summarizes whether clients find a publisher's content.
type State string

const (
	// Indexed means that clients find the content of every advertisement that any indexer knows.
	Indexed State = "indexed"
	// Unreached is like Indexed, but the last attempt to reach the publisher failed.
	Unreached State = "unreached"
	// Stopped is like Indexed, but no indexer will ingest the next advertisement.
	Stopped State = "stopped"
	// Indexing means that an indexer is fetching the missing content.
	Indexing State = "indexing"
	// Failing means that the attempts to fetch the missing content are failing.
	Failing State = "failing"
	// Unfetched means that no indexer has ever fetched anything from the publisher.
	Unfetched State = "unfetched"
	// Waiting means that no indexer can ingest the missing content.
	Waiting State = "waiting"
	// Silent means that the missing content is on an unresponsive indexer.
	Silent State = "silent"
	// Partial means that nothing is pending, but some content was rejected or is hidden by the policy.
	Partial State = "partial"
	// Refused means that clients find nothing, because advertisements were invalid or their entries unavailable.
	Refused State = "refused"
	// Excluded means that the policy blocks the publisher, or keeps clients from finding any of its content.
	Excluded State = "excluded"
	// Unreachable means that clients find nothing because the publisher does not respond. Either its content is hidden
	// after a long outage, or it is known only from a followed index.
	Unreachable State = "unreachable"
	// NoPublisher means that a provider's record names no publisher, so there is no chain to fetch.
	NoPublisher State = "no-publisher"
	// Unknown means that the readings are insufficient to determine the state.
	Unknown State = "unknown"
)

// Found reports whether, in this state, clients find the content of every advertisement that any indexer knows of.
func (s State) Found() bool { return s == Indexed || s == Unreached || s == Stopped }

// Lagging reports whether, in this state, content is missing that the indexers are expected to serve.
func (s State) Lagging() bool {
	return !s.Found() && !slices.Contains([]State{Partial, Refused, Excluded, Unreachable, NoPublisher}, s)
}

// Values of Judgement.Finds.
const (
	All  = "all"
	Some = "some"
	None = "none"
)

// Judgement is the status of a publisher.
type Judgement struct {
	State State
	// Finds says how much of the content clients find: All, Some or None. It is empty if the indexers cannot tell.
	Finds string `json:",omitempty"`
	// Unreachable is true if the last requests for the publisher's head failed, whatever the state.
	Unreachable bool `json:",omitzero"`
	// Gap is true if the missing content includes a part of the chain whose length is unknown.
	Gap bool `json:",omitzero"`
	// Detail has complete sentences about content that was rejected, is hidden, or is in doubt.
	Detail string `json:",omitempty"`
	// Missing is the number of advertisements whose content clients do not find, or 0 if that is unknown.
	Missing int `json:",omitzero"`
	// Whole is the number of complete replicas on responsive indexers.
	Whole int
	// Cause is the last error of an indexer that is fetching from the publisher, if any.
	Cause string `json:",omitempty"`
	// At lists the indexers that are ingesting the content, cannot ingest it, or are unresponsive, depending on the state.
	At []peer.ID `json:",omitempty"`
}

// These limits apply to the input for one publisher, because counting replicas compares each segment with each report.
const (
	maxReadings    = 1024
	maxComparisons = 1 << 24
)

// Readable reports whether a list of indexer reports from another process is small enough to be passed to the function
// Publisher.
func Readable(readings []Reading) bool {
	entries := 0
	for i := range readings {
		if log := readings[i].Log; log != nil {
			entries += len(log.Segments) + len(log.Replaces)
		}
	}
	return len(readings) <= maxReadings && entries*len(readings) <= maxComparisons
}
