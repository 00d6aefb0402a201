package merge

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// pageRows is the number of rows that a scan reads from one snapshot.
const pageRows = 1 << 12

// scanPages calls visit for each row with a prefix, and endPage after each page. It holds no lock while endPage runs.
func (c Store) scanPages(
	ctx context.Context, prefix byte, visit func(r engine.Reader, key, value []byte) error, endPage func() error,
) error {
	for next := []byte{prefix}; next != nil; {
		if err := ctx.Err(); err != nil {
			return err
		}
		start, read := next, 0
		next = nil
		err := c.s.ReadSnapshot("compare replicas", nil, func(r engine.Reader) error {
			return engine.Scan(r, start, []byte{prefix + 1}, func(key, value []byte) error {
				read++
				if read > pageRows {
					next = bytes.Clone(key)
					return engine.ErrStop
				}
				return visit(r, key, value)
			})
		})
		if err == nil {
			err = endPage()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// scanLedger calls visit for each ledger entry, in the order of the keys. The key has no prefix, and is valid only during the call.
func (c Store) scanLedger(ctx context.Context, visit func(publisher peer.ID, key []byte, entry rows.Ledger), endPage func() error) error {
	return c.scanPages(ctx, rows.PrefixLedger, func(r engine.Reader, key, value []byte) error {
		entry, err := rows.Decode[rows.Ledger](value)
		if err != nil {
			return err
		}
		publisher, err := c.s.Peers.Name(r, entry.Publisher)
		if err == nil {
			visit(publisher, key[1:], entry)
		}
		return err
	}, endPage)
}

// scanRecords is like scanPages for the records, except those of removed providers.
func (c Store) scanRecords(ctx context.Context, visit records.Visitor, endPage func() error) error {
	for from := uint64(0); ctx.Err() == nil; {
		next, err := records.ScanPage(c.s, from, pageRows, visit)
		if err != nil {
			return err
		}
		if err := endPage(); err != nil || next == 0 {
			return err
		}
		from = next
	}
	return ctx.Err()
}

// keyPrefix returns the element of exchange.Chain.Applied for a ledger key.
func keyPrefix(key []byte) uint64 { return binary.BigEndian.Uint64(key) }

// tookEffect reports whether an ad with this outcome needs no further work: either the store has applied the ad, or the store has skipped
// it because a newer ad removes its context.
func tookEffect(v rows.Verdict) bool { return v == rows.Applied || v == rows.Superseded }

// sharingAds returns the publishers whose chains have an ad in common with another chain. The ledger and the records name only one
// publisher for such an ad, so they describe neither chain completely, and those chains cannot be merged.
func (c Store) sharingAds() (map[peer.ID]bool, error) {
	sharing := make(map[peer.ID]bool)
	return sharing, c.s.ReadSnapshot("find chains with shared ads", nil, func(r engine.Reader) error {
		return engine.ScanPrefix(r, []byte{rows.PrefixLeans}, func(key, _ []byte) error {
			one, other, err := rows.ParseLeansKey(key)
			sharing[one], sharing[other] = true, true
			return err
		})
	})
}

// tailRow is an ad beyond the store's checkpoint, or a gap. A gap is the unread ad at which an unfinished walk resumes.
type tailRow struct {
	rows.AdRef
	done, gap bool
	// endsCopy is true for a gap at the newest ad of a copied range; see state.Publisher.CopyEndsAt. It is set only in plan.layout.
	endsCopy bool
}

// scanTail calls visit for each of a publisher's ads and gaps whose position is higher than the argument mark. The order is unspecified.
func scanTail(r engine.Reader, publisher peer.ID, mark rows.Position, visit func(tailRow) error) error {
	for _, prefix := range []byte{rows.PrefixAbove, rows.PrefixPending, rows.PrefixScan} {
		start, end := rows.PeerPosKey(prefix, publisher, mark+1), rows.KeyEnd(rows.PeerKey(prefix, publisher))
		err := engine.Scan(r, start, end, func(key, value []byte) error {
			row, err := decodeTailRow(key, value)
			if err != nil {
				return err
			}
			return visit(row)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func decodeTailRow(key, value []byte) (tailRow, error) {
	if key[0] != rows.PrefixScan {
		ad, err := rows.DecodeAd(key, value)
		return tailRow{AdRef: ad.AdRef, done: key[0] == rows.PrefixAbove}, err
	}
	_, pos, err := rows.ParsePeerPosKey(rows.PrefixScan, key)
	if err != nil {
		return tailRow{}, err
	}
	scan, err := rows.Decode[rows.Scan](value)
	return tailRow{AdRef: rows.AdRef{Ad: scan.Next, Pos: pos}, gap: true}, err
}
