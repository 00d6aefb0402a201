package rows

import (
	"fmt"

	"github.com/ipfs/go-cid"
)

// This file defines Revisit, the form in which Requests is stored and exported. The store converts each Revisit that it receives or
// reads, and works only with Requests internally.

// MaxRevisitAds is the maximum length of Revisit.Ads.
const MaxRevisitAds = 1024

// Revisit is a persistent request to reprocess some of a publisher's ads, although they already have an outcome. The
// request remains stored until all of its ads are applied, so it survives crashes and publisher outages. A publisher
// has at most one request; newer requests are merged into it.
type Revisit struct {
	// All is true if all ads are to be reprocessed. A nonzero Depth limits the request to that number of the newest
	// ads.
	All   bool
	Depth int
	// Missed is true if some queued ads could not be reprocessed, because the store did not accept content. It is set
	// only together with All. The ads are queued again when the store accepts content again.
	Missed bool
	// Lost is true if some queued ads could not be reprocessed, because the publisher no longer serves them. It is set
	// only together with All. Once the other ads are applied, the request remains only to report this loss.
	Lost bool
	// Ads lists rejected ads that should be retried.
	Ads []cid.Cid
	// Skipped is true if the request is for ads whose content the store skipped, during a freeze or after a handoff. Floor is the point
	// in the chain just before those ads, and advances as they are applied. Until all of them are applied, the store reports Floor as the
	// publisher's checkpoint.
	Skipped bool
	Floor   Stand
	// Fill is true if the request is for a backfill: all missing ads from the start of the chain up to the ad
	// Revisit.Top. See store.Store.Backfill.
	Fill bool
	Top  AdRef
	// Copied is true if the content for the backfill is copied from another indexer (see FillByCopy), instead of being fetched from the
	// publisher. It is set only together with Fill. If the source indexer is behind this store, the copy may restore removed records.
	// After such a copy, the store sets Follow to apply the removals again.
	Copied bool
	// Follow is true if the request is only for removals and updates, which are applied to records that this store
	// already has. It covers the ads after Until, up to and including Since. This is needed when the store takes a
	// publisher over at Since, because another indexer has the content of those ads.
	//
	// If Until.Ad is undefined, the range starts at the first ad of the chain. Until.Pos is 0 if the position is
	// unknown.
	Follow       bool
	Since, Until AdRef
	// Walked means that the chain walk has finished, and AddAgain has queued all requested ads.
	Walked bool
	// Number distinguishes successive requests for a publisher. The store assigns the number.
	Number uint64
}

// CheckRevisit returns ErrInvalid if a request is empty or malformed, and ErrFull if it lists too many ads.
func CheckRevisit(w Revisit) error {
	lacksEnd := w.Fill && !w.Top.Ad.Defined() || w.Follow && !w.Since.Ad.Defined()
	if w.Depth < 0 || lacksEnd || RequestsOf(w).IsEmpty() {
		return fmt.Errorf("empty reprocessing request: %w", ErrInvalid)
	}
	if len(w.Ads) > MaxRevisitAds {
		return fmt.Errorf("the reprocessing request lists more than %d ads: %w", MaxRevisitAds, ErrFull)
	}
	for _, ad := range w.Ads {
		if err := CheckCID("ad", ad); err != nil {
			return err
		}
	}
	return nil
}

func (w *Revisit) fields(c *codec) {
	c.flags(&w.All, &w.Skipped, &w.Fill, &w.Walked, &w.Follow)
	depth, number := uint64(w.Depth), w.Number
	// The top three bits of the number hold flags. Releases that do not know these flags treat them as part of
	// the number.
	flags := []*bool{&w.Missed, &w.Lost, &w.Copied}
	for n, is := range flags {
		if *is {
			number |= 1 << (63 - n)
		}
	}
	c.uvarint(&depth)
	c.uvarint(&number)
	for n, is := range flags {
		*is = number>>(63-n)&1 != 0
	}
	w.Depth, w.Number, w.Copied = int(depth), number<<3>>3, w.Copied && (w.Fill || w.Follow)
	c.cids(&w.Ads)
	if w.Skipped {
		w.Floor.fields(c)
	}
	if w.Fill {
		c.cid(&w.Top.Ad)
		c.pos(&w.Top.Pos)
	}
	if w.Follow {
		c.cid(&w.Since.Ad)
		c.pos(&w.Since.Pos)
		c.cid(&w.Until.Ad)
		c.pos(&w.Until.Pos)
	}
	c.require(CheckRevisit(*w) == nil)
}

// RequestsOf converts r to Requests. It ignores each field whose request is not set, such as Depth if All is false.
func RequestsOf(r Revisit) Requests {
	w := Requests{Ads: r.Ads, Number: r.Number}
	if r.Walked {
		w.Phase = Applying
	}
	if r.All {
		w.All = &AllRequest{Depth: r.Depth}
		if r.Missed {
			w.All.Shortfall = AdsMissed
		} else if r.Lost {
			w.All.Shortfall = AdsLost
		}
	}
	if r.Skipped {
		w.Skipped = &SkippedRequest{Floor: r.Floor}
	}
	if r.Fill {
		w.Fill = &FillRequest{Top: r.Top}
		if r.Copied {
			w.Fill.Source = FromIndexer
		}
	}
	if r.Follow {
		w.Follow = &FollowRequest{Since: r.Since, Until: r.Until}
	}
	return w
}

// Revisit returns the stored and exported form of w.
func (w Requests) Revisit() Revisit {
	r := Revisit{Ads: w.Ads, Walked: w.Phase == Applying, Number: w.Number}
	if w.All != nil {
		r.All, r.Depth = true, w.All.Depth
		r.Missed = w.All.Shortfall == AdsMissed
		r.Lost = w.All.Shortfall == AdsLost
	}
	if w.Skipped != nil {
		r.Skipped, r.Floor = true, w.Skipped.Floor
	}
	if w.Fill != nil {
		r.Fill, r.Top = true, w.Fill.Top
		r.Copied = w.IsCopying()
	}
	if w.Follow != nil {
		r.Follow, r.Since, r.Until = true, w.Follow.Since, w.Follow.Until
	}
	return r
}

func (*Requests) prefix() byte { return PrefixRevisit }

func (w *Requests) fields(c *codec) {
	r := w.Revisit()
	r.fields(c)
	if c.reading {
		*w = RequestsOf(r)
	}
}
