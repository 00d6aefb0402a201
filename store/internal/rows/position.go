package rows

import (
	"fmt"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store/internal/exchange"
)

// Position orders the advertisements of a publisher's chain within one store. Positions increase along the chain, with gaps.
type Position = exchange.Position

// MaxPosition is the highest position an ad may have.
const MaxPosition Position = 1<<63 - 1

// AdRef identifies an advertisement, its predecessor and its position. Prev is undefined for the first ad of a
// chain.
type AdRef struct {
	Ad, Prev cid.Cid
	Pos      Position
}

// CheckRef returns ErrInvalid if ref has an invalid CID or its position is out of range.
func CheckRef(ref AdRef) error {
	if err := CheckCID("ad", ref.Ad); err != nil {
		return err
	}
	if ref.Prev.Defined() {
		if err := CheckCID("previous ad", ref.Prev); err != nil {
			return err
		}
	}
	if ref.Pos == 0 || ref.Pos > MaxPosition {
		return fmt.Errorf("ad %s at position %d: %w", ref.Ad, ref.Pos, ErrInvalid)
	}
	return nil
}

// CheckRefs calls CheckRef for each element and returns the first error.
func CheckRefs(refs []AdRef) error {
	for _, ref := range refs {
		if err := CheckRef(ref); err != nil {
			return err
		}
	}
	return nil
}

// PendingAd is an ad that is waiting to be applied, with its retry state. It is the value type of the rows
// under PrefixAbove, PrefixPending and PrefixAgain. The position is stored in the key.
type PendingAd struct {
	AdRef
	Trouble Trouble
	Again   bool // the ad is queued for reprocessing; see AgainBacklog
}

func (w *PendingAd) fields(c *codec) {
	c.cid(&w.Ad)
	c.cid(&w.Prev)
	c.require(w.Ad.Defined())
	w.Trouble.fields(c)
}

// removalTag marks a row under PrefixAbove as belonging to an ad that removes a context. The tag is stored in Trouble.Reason, which these
// rows do not otherwise use, so that older releases can still decode the row.
const removalTag = "r"

// DoneRemoval returns the row to store under PrefixAbove when an ad that removes a context has been processed beyond the checkpoint.
func DoneRemoval(ad AdRef) PendingAd {
	return PendingAd{AdRef: ad, Trouble: Trouble{Reason: removalTag}}
}

// IsDoneRemoval reports whether a row under PrefixAbove has the removalTag. Merges and older releases do not write the tag, so a row
// without it may still be a removal. IsDoneRemoval is not a method, because the methods of PendingAd are part of the exported API.
func IsDoneRemoval(w PendingAd) bool { return w.Trouble.Reason == removalTag }

// DecodeAd decodes a row under PrefixAbove, PrefixPending or PrefixAgain.
func DecodeAd(k, v []byte) (w PendingAd, err error) {
	w.Again = k[0] == PrefixAgain
	if _, w.Pos, err = ParsePeerPosKey(k[0], k); err == nil {
		err = decode(&w, v)
	}
	return w, err
}
