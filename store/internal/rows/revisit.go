package rows

import (
	"fmt"

	"github.com/ipfs/go-cid"
)

// MaxRevisitAds is the maximum length of Revisit.Ads.
const MaxRevisitAds = 1024

// Revisit is a persistent request to reprocess ads of a publisher that already have an outcome. The request
// remains stored until all of its ads are applied, so it survives crashes and publisher outages. A publisher
// has at most one request; newer requests are merged into it.
type Revisit struct {
	// All requests reprocessing of the newest Depth ads, or of all ads if Depth is 0.
	All   bool
	Depth int
	// Missed means that some ads queued for All were not reprocessed, because the store did not accept content.
	// The chain walk restarts when the store accepts content again.
	Missed bool
	// Lost means that some ads queued for All were not reprocessed, because the publisher no longer serves
	// them. Once the other ads are applied, the request remains only to report this loss.
	Lost bool
	// Ads lists rejected ads that should be retried.
	Ads []cid.Cid
	// Skipped requests the ads above Floor that were skipped while the store was frozen or was only a holder of
	// the publisher. Until they are applied, the store reports Floor as the publisher's progress.
	Skipped bool
	Floor   Stand
	// Fill requests all missing ads from Top down to the start of the chain; see Backfill.
	Fill bool
	Top  AdRef
	// Copied means that the content for Fill is copied from another indexer (see FillByCopy), so the chain walk
	// skips it. If that indexer had not yet applied some removals, Follow requests them again, even though this
	// store has already applied them.
	Copied bool
	// Follow requests that the ads in (Until, Since] be applied for their removals and updates only, and only
	// to records that this store already has. It is used when the publisher was taken over at Since and another
	// indexer has the content of these ads. An undefined Until means the start of the chain. Until.Pos is 0 if
	// the position is unknown.
	Follow       bool
	Since, Until AdRef
	// Walked means that the chain walk has finished, and AddAgain has queued all requested ads.
	Walked bool
	// Number distinguishes successive requests for a publisher. The store assigns it.
	Number uint64
}

// CheckRevisit returns ErrInvalid if a request is empty or malformed, and ErrFull if it lists too many ads.
func CheckRevisit(w Revisit) error {
	if w.Depth < 0 || EmptyRevisit(w) || (w.Fill && !w.Top.Ad.Defined()) || (w.Follow && !w.Since.Ad.Defined()) {
		return fmt.Errorf("revisit of nothing: %w", ErrInvalid)
	}
	if len(w.Ads) > MaxRevisitAds {
		return fmt.Errorf("revisit of more than %d named ads: %w", MaxRevisitAds, ErrFull)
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
	c.need(CheckRevisit(*w) == nil)
}

// BearsOnMark reports whether a request may still queue ads below the progress mark. While it may, records must
// remember their removals, so that those older ads do not restore removed content.
func BearsOnMark(w Revisit) bool {
	return w.Skipped || w.Fill || w.Follow || (w.All || len(w.Ads) > 0) && !w.Walked
}

// Follows reports whether the queued ad at pos is applied for its removals and updates only. Another indexer
// has the content of such an ad, so this store does not ingest it.
func Follows(w Revisit, pos Position) bool {
	return w.Follow && !w.Fill && w.Until.Pos < pos && pos <= w.Since.Pos
}
