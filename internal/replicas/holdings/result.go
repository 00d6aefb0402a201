package holdings

import (
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Result is the result of [Compare].
type Result struct {
	Replicas int // the number of complete replicas, up to the wanted number
	// Cause says why there are fewer replicas than wanted. It is None if there are enough.
	Cause Cause
	// Indexer is an indexer to which the cause applies. It is empty if there is none.
	Indexer peer.ID
	// Has and Of are set if Cause is Behind. Has is the number of advertisements that Indexer has applied. Of is the number that it would
	// have to apply to equal the replica that Compare was asked about.
	Has, Of uint64
}

// Enough reports whether there are as many replicas as wanted.
func (r Result) Enough() bool { return r.Cause == None }

// Cause is a reason why some indexers do not contain the replica that [Compare] was asked about. In the comments below, "it" is the
// indexer that Result.Indexer names.
type Cause int

const (
	None        Cause = iota
	Behind            // the indexer has applied fewer advertisements
	OtherBranch       // it is not known to be on the same branch of the chain
	OffChain          // it lacks content that the publisher does not serve
	Uncompared        // it has rejected advertisements that it could not fetch, which the needed replica may have
	Damaged           // its store may have lost content
	Unknown           // the reports do not show whether it has the content
	Incomplete        // it lacks older ranges of the chain
	Unavailable       // it does not respond, or cannot write
	TooFew            // too few indexers have the publisher
)

// Describe returns the cause as a clause about a publisher that the caller has named before. indexer is the name of r.Indexer.
func (r Result) Describe(indexer string) string {
	if r.Indexer == "" {
		indexer = "every other indexer"
	}
	switch r.Cause {
	case Behind:
		if r.Has >= r.Of {
			return indexer + " is behind: it has yet to apply older advertisements"
		}
		return fmt.Sprintf("%s is behind: it has %d of the %d advertisements", indexer, r.Has, r.Of)
	case OtherBranch:
		return indexer + " may be on another branch of the chain"
	case OffChain:
		return indexer + " lacks content that the publisher no longer serves"
	case Uncompared:
		return indexer + " has given up advertisements that have not been compared yet"
	case Damaged:
		return indexer + " has a damaged store"
	case Unknown:
		return "it is unknown whether " + indexer + " has all of the content"
	case Incomplete:
		return indexer + " lacks the older advertisements"
	case Unavailable:
		return indexer + " is unavailable"
	case TooFew:
		return "too few other indexers ingest it"
	}
	return "other indexers have the content"
}
