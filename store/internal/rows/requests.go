package rows

import (
	"slices"

	"github.com/ipfs/go-cid"
)

// Requests is the set of a publisher's reprocessing requests, with at most one of each kind. A nil field means that there is no request
// of that kind. A transaction shares the requests with the committed state, so they must not be modified. To change a request, replace
// its pointer.
//
// One walk of the chain serves all requests, which therefore share their phase. The requests remain stored until their ads are applied,
// and so survive crashes and publisher outages:
//
//	Add ──► Walking ──► the walk has queued all ads ──► Applying ──► the queue is empty ──► deleted
//	           ▲                                           │
//	           └────────────────── Restarted ──────────────┘
//
// The type Revisit is the form in which the requests are stored and exported.
type Requests struct {
	All     *AllRequest
	Ads     []cid.Cid // rejected ads to retry
	Skipped *SkippedRequest
	Fill    *FillRequest
	Follow  *FollowRequest

	Phase RequestPhase
	// Number identifies the walk that may report its results. It increases whenever the requests need a new walk.
	Number uint64
}

// RequestPhase is the phase of a publisher's reprocessing requests.
type RequestPhase uint8

const (
	// Walking means that a walk of the chain has yet to queue some of the requested ads.
	Walking RequestPhase = iota
	// Applying means that the walk has queued all requested ads.
	Applying
)

// AllRequest asks to reprocess all ads, whatever their outcome. A nonzero Depth limits the request to that number of the newest ads.
type AllRequest struct {
	Depth     int
	Shortfall Shortfall
}

// Shortfall is the reason why some ads of an AllRequest could not be reprocessed. If both reasons apply, AdsMissed is kept.
type Shortfall uint8

const (
	// NoShortfall means that no ad has failed.
	NoShortfall Shortfall = iota
	// AdsLost means that the publisher no longer serves some ads. Once the other ads are applied, the request remains only to report
	// the loss.
	AdsLost
	// AdsMissed means that the store did not accept content. The request is repeated when the store accepts content again.
	AdsMissed
)

// SkippedRequest asks for the ads whose content the store has skipped, during a freeze or after a handoff. Floor is the ad just before
// the skipped ads, and advances as they are applied. In the meantime, the store reports Floor instead of its real checkpoint; see
// StandOf.
type SkippedRequest struct{ Floor Stand }

// FillRequest asks for the missing content up to and including the ad Top. The request reaches back to the start of the chain, unless
// Assignment.Fill limits it to one range.
type FillRequest struct {
	Top    AdRef
	Source FillSource
}

// FillSource is where the content of a FillRequest comes from.
type FillSource uint8

const (
	// FromPublisher means that the walk queues the ads, and the store fetches their entries.
	FromPublisher FillSource = iota
	// FromIndexer means that the content is copied from another indexer, so the walk ignores the request.
	FromIndexer
)

// FollowRequest asks to apply the removals and updates, but not the content, of the ads after Until, up to and including Since. The
// store's older content needs those changes in two cases: the store's checkpoint has jumped over the ads, or the store has copied content
// from an indexer that had not read the ads.
//
// If Until.Ad is undefined, the request reaches back to the start of the chain. Until.Pos is 0 if the position is unknown.
type FollowRequest struct{ Since, Until AdRef }

// RequestAll returns a request for all ads.
func RequestAll() Requests { return Requests{All: &AllRequest{}} }

// RequestSkipped returns a request for the skipped ads that follow the given point in the chain.
func RequestSkipped(floor Stand) Requests { return Requests{Skipped: &SkippedRequest{Floor: floor}} }

// RequestFill returns a request for the missing content up to and including the given ad.
func RequestFill(top AdRef, source FillSource) Requests {
	return Requests{Fill: &FillRequest{Top: top, Source: source}}
}

// RequestFollow returns a request for the removals and updates of the ads in the interval (until, since].
func RequestFollow(since, until AdRef) Requests {
	return Requests{Follow: &FollowRequest{Since: since, Until: until}}
}

// IsEmpty reports whether nothing is requested.
func (w Requests) IsEmpty() bool { return w.All == nil && len(w.Ads) == 0 && !w.ChangesRanges() }

// ChangesRanges reports whether the store's ranges still lack content or removals that a request will supply. The other kinds of
// request, All and Ads, only repeat work.
func (w Requests) ChangesRanges() bool { return w.Skipped != nil || w.Fill != nil || w.Follow != nil }

// BearsOnMark reports whether the requests may still cause ads that are older than the publisher's checkpoint to be applied. A record
// normally forgets a removal once the checkpoint has passed it. While the result is true, records must keep their removals, because such
// an older ad would otherwise restore removed content.
func (w Requests) BearsOnMark() bool { return w.ChangesRanges() || !w.IsEmpty() && w.Phase == Walking }

// HasLostAds reports whether a request for all ads is incomplete because the publisher no longer serves some ads. Such a request is
// not repeated.
func (w Requests) HasLostAds() bool { return w.All != nil && w.All.Shortfall == AdsLost }

// IsRepairing reports whether a request for all ads may still restore content.
func (w Requests) IsRepairing() bool { return w.All != nil && !w.HasLostAds() }

// IsCopying reports whether content is to be copied from another indexer.
func (w Requests) IsCopying() bool { return w.Fill != nil && w.Fill.Source == FromIndexer }

// IsCopyingTo reports whether the content up to the given ad is to be copied from another indexer.
func (w Requests) IsCopyingTo(top cid.Cid) bool { return w.IsCopying() && w.Fill.Top.Ad == top }

// IsFetching reports whether a fill is to be fetched from the publisher.
func (w Requests) IsFetching() bool { return w.Fill != nil && w.Fill.Source == FromPublisher }

// Restarted returns the requests with a new number, and in the phase Walking. The store then ignores the results of a running walk.
func (w Requests) Restarted() Requests {
	w.Phase = Walking
	w.Number++
	return w
}

// WithShortfall returns a copy of w whose AllRequest records the shortfall. It adds an AllRequest if w has none.
func (w Requests) WithShortfall(s Shortfall) Requests {
	all := AllRequest{Shortfall: s}
	if w.All != nil {
		all = AllRequest{Depth: w.All.Depth, Shortfall: max(w.All.Shortfall, s)}
	}
	w.All = &all
	return w
}

// Add returns the union of w and the newer requests. The result needs a new walk; see Restarted. A newer FillRequest replaces the older
// one.
func (w Requests) Add(newer Requests) Requests {
	if newer.All != nil {
		depth := newer.All.Depth
		if w.All != nil {
			depth = deeper(w.All.Depth, depth)
		}
		w.All = &AllRequest{Depth: depth}
	}
	w.Ads = slices.Clip(w.Ads) // append must not modify the array, which the committed state shares
	for _, ad := range newer.Ads {
		if !slices.Contains(w.Ads, ad) {
			w.Ads = append(w.Ads, ad)
		}
	}
	if newer.Skipped != nil && (w.Skipped == nil || newer.Skipped.Floor.Pos < w.Skipped.Floor.Pos) {
		w.Skipped = newer.Skipped
	}
	if newer.Fill != nil {
		w.Fill = newer.Fill
	}
	if newer.Follow != nil {
		follow := *newer.Follow
		if w.Follow != nil {
			follow.Until = w.Follow.Until
		}
		w.Follow = &follow
	}
	return w.Restarted()
}

// deeper returns the larger of two values of AllRequest.Depth, where 0 means unlimited.
func deeper(a, b int) int {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}
