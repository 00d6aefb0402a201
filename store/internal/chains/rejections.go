package chains

import (
	"context"
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// PutLedger writes a ledger entry of the publisher pub, and keeps State.Rejections current. The parameter prior must be the entry that
// the new one replaces, as returned by LedgerAt.
func PutLedger(t *state.Tx, key []byte, pub peer.ID, entry, prior rows.Ledger) error {
	if prior.Verdict == rows.Rejected {
		by, err := t.State.Peers.Name(t.Batch, prior.Publisher)
		if err != nil {
			return err
		}
		countOnCommit(t, by, key, prior.Reason, -1)
	}
	if entry.Verdict == rows.Rejected {
		countOnCommit(t, pub, key, entry.Reason, 1)
	}
	if entry.Verdict == rows.Applied && prior.Verdict != rows.Applied {
		dropBranchName(t, pub, entry.Pos)
		noteStored(t, pub, entry.Pos)
	}
	if entry.Verdict != rows.Pending && entry.Verdict != rows.SkippedFrozen && t.Publisher(pub).OnlySkipped {
		t.ChangePublisher(pub).OnlySkipped = false
	}
	return t.Set(key, rows.Encode(&entry))
}

func countOnCommit(t *state.Tx, pub peer.ID, key []byte, reason string, delta int) {
	tally, epoch := &t.State.Rejections, uint64(t.Progress(pub).Epoch)
	t.Peers = append(t.Peers, pub)
	t.After(func() {
		tally.Add(pub, epoch, reason, delta)
		tally.AddKey(pub, epoch, key[1:], reason, delta)
	})
}

// maxCountedAtLoad limits the ledger entries that are read while the store opens.
const maxCountedAtLoad = 10_000

// LoadRejections rebuilds State.Rejections from the file that SaveRejections has written, or else from the ledger if the ledger is
// small. No transaction may be running.
func LoadRejections(s *state.State) {
	if restoreRejections(s) {
		return
	}
	s.Rejections.Reset()
	_ = countRejections(context.Background(), s, s.Rows, maxCountedAtLoad) // CountRejections retries, and reports errors
}

// CountRejections is the background task that rebuilds State.Rejections if LoadRejections has not. It counts the rejected ads in a
// snapshot of the ledger. Concurrent transactions update the counts for the changes that follow the snapshot.
func CountRejections(ctx context.Context, s *state.State) error {
	if s.Rejections.Complete() {
		return nil
	}
	var snapshot *engine.Snapshot
	err := s.Transact(func() error {
		s.Rejections.Reset()
		snapshot = s.Rows.NewSnapshot()
		return nil
	})
	if err != nil {
		return err
	}
	return errors.Join(countRejections(ctx, s, snapshot, -1), snapshot.Close())
}

// countRejections adds the ledger in r to State.Rejections. It gives up after limit rows, unless limit is negative.
func countRejections(ctx context.Context, s *state.State, r engine.Reader, limit int64) error {
	err := engine.ScanPrefix(r, []byte{rows.PrefixLedger}, func(key, value []byte) error {
		if limit == 0 {
			return engine.ErrStop
		}
		limit--
		entry, err := rows.Decode[rows.Ledger](value)
		if err != nil || entry.Verdict != rows.Rejected {
			// A malformed row is skipped here, because the consistency check of the store reports it.
			return ctx.Err()
		}
		publisher, err := s.Peers.Name(r, entry.Publisher)
		if err != nil {
			return err
		}
		if epoch := s.Known(publisher).Progress.Epoch; entry.Pos > epoch {
			s.Rejections.Add(publisher, uint64(epoch), entry.Reason, 1)
			s.Rejections.AddKey(publisher, uint64(epoch), key[1:], entry.Reason, 1)
		}
		return ctx.Err()
	})
	if err == nil && limit != 0 {
		s.Rejections.SetComplete()
		s.ChangeLog.NoteAll()
	}
	return err
}
