// Package adstatus implements the IPNI API under /sync/status, which tells publishers whether their advertisements are
// indexed. Curio calls it at the base URL of the find API, so frontends, indexers and the assigner all serve it. The
// package also renders the status page for providers.
//
// [NewHandler] serves a [Source], which is either an indexer's own store or a [Pool] that merges the responses of all
// indexers.
package adstatus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// State is the state of an advertisement, as storetheindex names it.
type State string

// The subset of storetheindex's states that a Signpost indexer reports.
const (
	Unknown State = "unknown" // the indexer has no record of the advertisement
	Pending State = "pending" // found in a chain, but not processed yet
	Indexed State = "indexed" // processed, with or without its entries; see Ad.Frozen
	Skipped State = "skipped" // rejected, and will not be retried
)

// Ad is the status of one advertisement.
type Ad struct {
	Ad string // the advertisement's CID; in a batch, the requested text if it is not a valid CID
	// Indexed is true if the advertisement has been processed. Lookups then find its content, unless a newer
	// advertisement has removed that content, or the operator has deleted, blocked or denied it.
	Indexed     bool
	State       State     `json:",omitempty"`
	IndexedTime time.Time `json:",omitzero"`
	// Skipped is true if no indexer of the pool has indexed the advertisement or will retry it.
	Skipped     bool      `json:",omitempty"`
	SkippedTime time.Time `json:",omitzero"`
	SkipReason  string    `json:",omitempty"`
	// Frozen is true if the indexer was frozen when it processed the advertisement, and so omitted the entries.
	Frozen bool
	Error  string `json:",omitempty"` // in a batch: why the Ad field is not a valid advertisement CID

	// The remaining fields are Signpost extensions.

	Verdict string `json:",omitempty"`
	// Reason explains why the advertisement was rejected, why it is still pending, or why lookups may omit its
	// content although it is indexed.
	Reason   string    `json:",omitempty"`
	Time     time.Time `json:",omitzero"` // when the outcome was recorded, or when the ad became pending
	Attempts uint32    `json:",omitempty"`
	Since    time.Time `json:",omitzero"` // time of the first failed attempt
	NextTry  time.Time `json:",omitzero"`
	// Stages has the time of each processing stage. It covers only processing since the indexer started.
	Stages *Stages `json:",omitempty"`
	// Complete is true if an indexer has processed this advertisement and all older ones.
	Complete bool `json:",omitempty"`
	// Imported is true if storetheindex processed the advertisement, and the index of storetheindex was then imported.
	// The time and the outcome of the processing are not known.
	Imported bool `json:",omitempty"`
	// Recent is set by a member of a pool that has just processed the advertisement, if others may keep its publisher. Frontends and
	// assigners use the field to decide when the pool reports the advertisement as indexed, and omit the field from
	// their answers.
	Recent *Recent `json:",omitempty"`
	// Replicating is true if the advertisement is Pending, or is not Complete, only because too few replicas have confirmed it yet.
	Replicating bool `json:",omitempty"`
}

// Recent describes an advertisement that an indexer processed less than a minute ago.
type Recent struct {
	Indexer    peer.ID
	Zone       string  `json:",omitempty"` // the indexer's zone
	Replicas   int     // the pool's number of replicas, plus one if this indexer has just returned and does not count yet
	AgeSeconds float64 // time since the indexer processed the advertisement
	// Publisher identifies the log that has the advertisement.
	Publisher peer.ID `json:",omitempty"`
	// IsElsewhere is true if the indexer has the advertisement's entries in its log, but other members have its content.
	IsElsewhere bool `json:",omitzero"`
	// Change is the log entry that other members must apply, if the advertisement can affect their content.
	Change segment.Name `json:",omitzero"`
}

// Stages holds the times at which an announced advertisement reached each processing stage.
type Stages struct {
	Announced time.Time `json:",omitzero"`
	Scanned   time.Time `json:",omitzero"`
	Fetched   time.Time `json:",omitzero"`
	Indexed   time.Time `json:",omitzero"` // when the advertisement's outcome was recorded
}

// Source reports the status of advertisements and publishers. Implementations must be safe for concurrent use.
type Source interface {
	// Ads returns the status of each advertisement, in order. If some indexers did not respond, Ads returns a valid
	// result from the others together with a *find.PartialError.
	Ads(ctx context.Context, ads []cid.Cid) ([]Ad, error)
	// Publisher returns a publisher's sync status as JSON, or nil if nothing is known about the peer.
	Publisher(ctx context.Context, id peer.ID) (json.RawMessage, error)
}

// maxCIDText is far longer than the text form of any advertisement's CID.
const maxCIDText = 256

// ErrNoAd is returned for a CID whose codec shows that it cannot identify an advertisement.
var ErrNoAd = errors.New("this is the CID of content, not of an advertisement: look it up at /cid/")

var errBadCID = errors.New("cannot decode advertisement cid")

// ParseAd parses the CID of an advertisement. Its codec must be dag-json or dag-cbor.
func ParseAd(text string) (cid.Cid, error) {
	if err := userinput.CheckLength(len(text), maxCIDText, "characters"); err != nil {
		return cid.Undef, fmt.Errorf("%w: %w", errBadCID, err)
	}
	c, err := userinput.CID(text)
	if err != nil {
		return cid.Undef, errBadCID
	}
	if c.Type() != cid.DagJSON && c.Type() != cid.DagCBOR {
		return cid.Undef, ErrNoAd
	}
	return c, nil
}

// merge combines the statuses that several indexers reported for an advertisement. The result is never Skipped unless
// every indexer responded (allResponded). The reason is that publishers treat Skipped as final, and an indexer that did
// not respond may have indexed the advertisement.
func merge(ad cid.Cid, answers []Ad, allResponded bool) Ad {
	best := Ad{Ad: ad.String(), State: Unknown}
	complete := false
	for _, a := range answers {
		complete = complete || a.Complete
		if better(a, best) {
			best = a
		}
	}
	best.Complete = complete
	if allResponded || best.Indexed || best.State == Pending {
		return best
	}
	return Ad{Ad: ad.String(), State: Unknown, Reason: "an indexer that may know more did not respond"}
}

func better(a, b Ad) bool {
	x, y := rank(a), rank(b)
	if x != y {
		return x > y
	}
	if a.Indexed && a.mayBeHidden() != b.mayBeHidden() {
		return b.mayBeHidden()
	}
	// For an indexed ad, prefer the earliest report. Otherwise prefer the latest.
	if a.Indexed {
		return !a.IndexedTime.IsZero() && (b.IndexedTime.IsZero() || a.IndexedTime.Before(b.IndexedTime))
	}
	return a.Time.After(b.Time)
}

// mayBeHidden reports whether lookups may omit the content of an indexed advertisement.
func (a Ad) mayBeHidden() bool { return a.Indexed && !a.Imported && a.Reason != "" }

func rank(a Ad) int {
	switch {
	case a.Indexed:
		return 4
	case a.Frozen:
		return 2
	case a.State == Skipped:
		return 1
	case a.State == Unknown, a.State == "":
		return 0
	}
	return 3 // pending, or storetheindex's resyncing state
}
