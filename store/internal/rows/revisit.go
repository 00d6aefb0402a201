package rows

import (
	"fmt"

	"github.com/ipfs/go-cid"
)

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
	// Skipped is true if the request is for ads whose content the store skipped, during a freeze or after a handoff.
	// Floor is the point in the chain just before those ads, and advances as they are applied. Until all of them are, the
	// store reports Floor as the publisher's progress.
	Skipped bool
	Floor   Stand
	// Fill is true if the request is for a backfill: all missing ads from the start of the chain up to the ad
	// Revisit.Top. See store.Store.Backfill.
	Fill bool
	Top  AdRef
	// Copied is true if the content for the backfill is copied from another indexer (see FillByCopy), instead of being
	// fetched from the publisher. If that indexer is behind this one, the copy may restore removed records. Follow is
	// then set, to apply the removals again.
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
	if w.Depth < 0 || EmptyRevisit(w) || (w.Fill && !w.Top.Ad.Defined()) || (w.Follow && !w.Since.Ad.Defined()) {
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

// EmptyRevisit reports whether w requests nothing.
func EmptyRevisit(w Revisit) bool {
	return !w.All && len(w.Ads) == 0 && !w.Skipped && !w.Fill && !w.Follow
}

func (*Revisit) prefix() byte { return PrefixRevisit }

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

// BearsOnMark reports whether a reprocessing request may still queue ads below the publisher's progress mark. As long
// as this is possible, records must keep their history of removals. Otherwise those older ads would restore removed
// content.
func BearsOnMark(w Revisit) bool {
	return w.Skipped || w.Fill || w.Follow || (w.All || len(w.Ads) > 0) && !w.Walked
}

// Follows reports whether the request w asks for only the removals and updates of the queued ad at pos. The store does
// not ingest that ad's content, because another indexer has it.
func Follows(w Revisit, pos Position) bool {
	return w.Follow && !w.Fill && w.Until.Pos < pos && pos <= w.Since.Pos
}
