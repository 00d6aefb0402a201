// Package adstatus tells publishers whether their advertisements are indexed: IPNI's API
// below /sync/status. Curio asks it at the base URL of finds, so frontends, indexers and
// the assigner all serve it.
//
// [NewHandler] serves a [Source]: an indexer's own store, or a [Pool], which unites the
// answers of all indexers.
package adstatus

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// State is the state of an advertisement, in the words of the reference.
type State string

// The states of the reference that an indexer of ours can be in.
const (
	Unknown State = "unknown" // no record of it
	Pending State = "pending" // seen in a chain, and not done
	Indexed State = "indexed" // done, with or without its entries; see Ad.Frozen
	Skipped State = "skipped" // refused, and not tried again
)

// Ad is the answer about one advertisement.
type Ad struct {
	Ad string // its CID; in a batch a text that is none, as it was sent
	// Indexed: it is done, and lookups find its content unless a newer removal ended that.
	Indexed     bool
	State       State     `json:",omitempty"`
	IndexedTime time.Time `json:",omitzero"`
	// Skipped: no indexer of the pool has it or will try it again.
	Skipped     bool      `json:",omitempty"`
	SkippedTime time.Time `json:",omitzero"`
	SkipReason  string    `json:",omitempty"`
	// Frozen: it came while the indexer was frozen, which left its entries out.
	Frozen bool
	Error  string `json:",omitempty"` // in a batch: why Ad is no advertisement

	// What follows is ours.

	Verdict string `json:",omitempty"`
	// Reason says why it was rejected, or what stands in the way while it is pending.
	Reason   string    `json:",omitempty"`
	Time     time.Time `json:",omitzero"` // of the verdict, or since when it is pending
	Attempts uint32    `json:",omitempty"`
	Since    time.Time `json:",omitzero"` // of the first failed attempt
	NextTry  time.Time `json:",omitzero"`
	// Stages are the times of each step since the indexer started.
	Stages *Stages `json:",omitempty"`
	// Complete: an indexer is done with it and with all advertisements before it.
	Complete bool `json:",omitempty"`
	// Imported is true if storetheindex processed it and its index was imported. The time and the
	// outcome are not known.
	Imported bool `json:",omitempty"`
	// Recent is set by an indexer of a replicated pool that has just processed the advertisement. Frontends and
	// assigners use it to decide when the pool reports the advertisement as indexed, and omit it from their answers.
	Recent *Recent `json:",omitempty"`
	// Replicating is true if the advertisement is Pending only because too few replicas have it yet.
	Replicating bool `json:",omitempty"`
}

// Recent describes an advertisement that an indexer processed less than a minute ago.
type Recent struct {
	Indexer    peer.ID
	Replicas   int     // that the pool keeps
	AgeSeconds float64 // since the indexer processed it
}

// Stages are the times of an announced advertisement's steps.
type Stages struct {
	Announced time.Time `json:",omitzero"`
	Scanned   time.Time `json:",omitzero"`
	Fetched   time.Time `json:",omitzero"`
	Indexed   time.Time `json:",omitzero"` // its verdict was given
}

// Source knows the states of advertisements. It is safe for concurrent use.
type Source interface {
	// Ads returns the state of each advertisement, in their order. With a
	// *find.PartialError an indexer that may know more did not answer.
	Ads(ctx context.Context, ads []cid.Cid) ([]Ad, error)
	// Publisher returns how the syncs of a publisher went, as JSON; nil: there was none.
	Publisher(ctx context.Context, id peer.ID) (json.RawMessage, error)
}

// maxCIDText is far above the text of any advertisement's CID.
const maxCIDText = 256

// ErrNoAd is the error for a CID that no advertisement has.
var ErrNoAd = errors.New("this is the CID of content, not of an advertisement: look it up at /cid/")

var errBadCID = errors.New("cannot decode advertisement cid")

// ParseAd reads the CID of an advertisement, which is dag-json or dag-cbor.
func ParseAd(text string) (cid.Cid, error) {
	if len(text) > maxCIDText {
		return cid.Undef, errBadCID
	}
	c, err := cid.Decode(text)
	if err != nil {
		return cid.Undef, errBadCID
	}
	if c.Type() != cid.DagJSON && c.Type() != cid.DagCBOR {
		return cid.Undef, ErrNoAd
	}
	return c, nil
}

// merge makes one answer of those that several indexers gave about an advertisement. The answer is
// Skipped only if all indexers have answered, because a publisher does not ask again after that.
func merge(ad cid.Cid, answers []Ad, all bool) Ad {
	best := Ad{Ad: ad.String(), State: Unknown}
	complete := false
	for _, a := range answers {
		complete = complete || a.Complete
		if better(a, best) {
			best = a
		}
	}
	best.Complete = complete
	if all || best.Indexed || best.State == Pending {
		return best
	}
	return Ad{Ad: ad.String(), State: Unknown, Reason: "an indexer that may know more did not answer"}
}

func better(a, b Ad) bool {
	if x, y := rank(a), rank(b); x != y {
		return x > y
	}
	// The first indexer to have it counts, and of others the newest word.
	if a.Indexed {
		return !a.IndexedTime.IsZero() && (b.IndexedTime.IsZero() || a.IndexedTime.Before(b.IndexedTime))
	}
	return a.Time.After(b.Time)
}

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
	return 3 // pending, or resyncing at the reference
}
