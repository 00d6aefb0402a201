package rows

import (
	"fmt"

	"github.com/ipfs/go-cid"
)

// MaxRevisitAds bounds the ads one revisit names.
const MaxRevisitAds = 1024

// Revisit is a stored request to apply ads of a publisher again that have a verdict. A request
// stays until all its ads are applied, so neither a crash nor an absent publisher ends it. Each
// publisher has one request at most, and newer ones are merged into it.
type Revisit struct {
	// All asks for the newest Depth ads to be applied again; 0: for all of them.
	All   bool
	Depth int
	// Missed: ads noted for All were left as they are, as the store took no content. The walk
	// begins anew once it does.
	Missed bool
	// Lost: ads of All were left as they are, as the publisher does not serve them any more.
	// Once the rest is applied, the request only tells that.
	Lost bool
	// Ads were rejected and are to be applied after all.
	Ads []cid.Cid
	// Skipped asks for the ads above Floor that were skipped while the store was frozen or
	// the publisher closed. Until they are applied the publisher stands at Floor.
	Skipped bool
	Floor   Stand
	// Fill asks for everything at or below Top that is not here, down to the
	// genesis: see Backfill.
	Fill bool
	Top  AdRef
	// Copied: what Fill asks for comes from another indexer (FillByCopy), and the walk leaves it out. If
	// that indexer did not know of some removals, Follow asks for these too, though they were applied here.
	Copied bool
	// Follow asks for the removals and updates by the ads above Until, up to and with Since,
	// of records that this store has. The publisher was taken over at Since, and another
	// indexer has the content of these ads. An undefined Until stands for the beginning of
	// the chain. The position of Until is 0 if it is not known.
	Follow       bool
	Since, Until AdRef
	// Walked says that the walk back is over: AddAgain has noted all ads that are
	// requested.
	Walked bool
	// Number tells one request of a publisher from the next; the store sets it.
	Number uint64
}

// CheckRevisit refuses a request of nothing, and one of too many ads.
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

// EmptyRevisit tells whether nothing is requested.
func EmptyRevisit(w Revisit) bool {
	return !w.All && len(w.Ads) == 0 && !w.Skipped && !w.Fill && !w.Follow
}

func (*Revisit) prefix() byte { return PrefixRevisit }

func (w *Revisit) fields(c *codec) {
	c.flags(&w.All, &w.Skipped, &w.Fill, &w.Walked, &w.Follow)
	depth, number := uint64(w.Depth), w.Number
	// The highest bits of the number are flags. Programs that do not know them take them for a part of it.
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

// BearsOnMark tells whether removals have to be remembered for a request, as its walk may still note ads
// below them.
func BearsOnMark(w Revisit) bool {
	return w.Skipped || w.Fill || w.Follow || (w.All || len(w.Ads) > 0) && !w.Walked
}

// Follows tells whether an ad that is noted for a request is applied only for its removals and
// updates: another indexer has the ad's content, and this store does not take it.
func Follows(w Revisit, pos Position) bool {
	return w.Follow && !w.Fill && w.Until.Pos < pos && pos <= w.Since.Pos
}
