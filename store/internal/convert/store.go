package convert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// ErrUnscanned means that a member cannot list its items until its call of Store.Scan has finished.
var ErrUnscanned = errors.New("the store has not yet computed the digests of its old records")

// Store is one member's side of the migration of a pool. It is safe for concurrent use. A store must have only one.
type Store struct {
	s        *state.State
	logs     *factlog.Store
	scanning sync.Mutex
}

// NewStore returns the Store of some logs.
func NewStore(logs *factlog.Store) *Store { return &Store{s: logs.State(), logs: logs} }

// IsUnnamed reports whether a publisher's migrated items are waiting for their names. The store's report omits those items until then, and
// its log rejects all other changes with factlog.ErrBusy. IsUnnamed reads only memory.
func (m *Store) IsUnnamed(publisher peer.ID) bool { return m.logs.Head(publisher).IsUnnamed }

// Unnamed returns the publishers for which IsUnnamed is true.
func (m *Store) Unnamed() []peer.ID {
	return m.logs.Select(func(head *rows.LogHead) bool { return head.IsUnnamed })
}

// Summary implements Member.
func (m *Store) Summary(_ context.Context, publisher peer.ID) (summary Summary, err error) {
	err = m.logs.View("summarize the old records of", publisher, func(t *factlog.Tx) error {
		if !t.Head.IsUnnamed {
			return nil
		}
		conversion, err := readScanned(t.Rows.Batch)
		summary = Summary{
			IsUnnamed: true, Ledger: conversion.Ledger, Progress: t.Head.Reading.Progress(),
			LastWrite: segment.TimeOf(conversion.LastWrite), Clock: t.Clock(), SegmentBytes: m.logs.SegmentBytes(),
		}
		return err
	})
	if err != nil || !summary.IsUnnamed {
		return Summary{}, err
	}
	summary.Lengths = m.logs.Lengths(publisher)
	// An import counts too, because the stores that have copied from this one do not have its outcomes.
	for _, s := range slices.Concat(m.logs.Segments(publisher), m.logs.Segments(rows.Imported)) {
		summary.Outcomes += uint64(s.Length - s.Live.N)
	}
	return summary, nil
}

// readScanned returns the row of the conversion, or ErrUnscanned.
func readScanned(r engine.Reader) (rows.Conversion, error) {
	isUnscanned, err := engine.HasPrefix(r, []byte(rows.PrefixUnscanned))
	if err != nil || isUnscanned {
		return rows.Conversion{}, cmp.Or(err, ErrUnscanned)
	}
	conversion, _, err := engine.GetRow(r, []byte(rows.KeyConversion), rows.Decode[rows.Conversion])
	return conversion, err
}

// List implements Member.
func (m *Store) List(_ context.Context, publisher peer.ID, after Key) (page Page, err error) {
	err = m.logs.View("list the old records of", publisher, func(t *factlog.Tx) error {
		if !t.Head.IsUnnamed {
			return factlog.ErrNamed
		}
		number, err := t.Rows.Number(publisher)
		if err != nil {
			return err
		}
		items, next, err := readOldItems(m.s, t.Rows.Batch, append(after.rowKey(number), 0), rows.ScannedPrefix(number))
		for _, w := range items {
			page.Items = append(page.Items, itemOf(w))
		}
		page.IsLast = next == nil
		return err
	})
	return page, err
}

func (k Key) rowKey(publisher uint32) []byte {
	w := rows.OldItem{Publisher: publisher, Context: k.Content.Context, Digest: k.Content.Digest, Record: k.Record}
	return w.ScannedKey()
}

func itemOf(w rows.OldItem) Item {
	key := Key{Content: Content{Context: w.Context, Digest: w.Digest}, Record: w.Record}
	return Item{Key: key, Position: w.Position, Name: w.Name, Time: w.Time, Metadata: w.Metadata, Expected: w.Expected}
}

// Assign implements Member. It returns engine.ErrConflict if an item has another name, or if a name would leave a gap in its segment.
func (m *Store) Assign(_ context.Context, publisher peer.ID, items []Item) error {
	if len(items) > MaxPageItems {
		return fmt.Errorf("name %d old records of %s at once: %w", len(items), publisher, rows.ErrInvalid)
	}
	return m.s.ChangeNow("name the old records of "+publisher.String(), func(st *state.Tx) error {
		return m.logs.UpdateUnnamed(st, publisher, func(t *factlog.Tx) error {
			number, err := st.Number(publisher)
			if err != nil {
				return err
			}
			for _, item := range items {
				if item.IsFragment {
					err = deleteFragment(st, publisher, item.Key.rowKey(number))
				} else {
					err = assign(t, number, item)
				}
				if err != nil {
					return fmt.Errorf("record %d as item %s: %w", item.Key.Record, item.Name, err)
				}
			}
			return nil
		})
	})
}

func readOldItem(r engine.Reader, key []byte) (w rows.OldItem, found bool, err error) {
	return engine.GetRow(r, key, func(v []byte) (rows.OldItem, error) { return rows.DecodeOldItem(key, v) })
}

// deleteFragment deletes the part of a record that an unfinished copy has loaded.
func deleteFragment(t *state.Tx, publisher peer.ID, key []byte) error {
	w, found, err := readOldItem(t.Batch, key)
	switch {
	case err != nil || !found:
		return err
	case w.Digest.Count >= w.Expected:
		return fmt.Errorf("it is not from an unfinished copy: %w", rows.ErrInvalid)
	case !w.Name.IsZero():
		return fmt.Errorf("it is already item %s: %w", w.Name, engine.ErrConflict)
	}
	return errors.Join(records.DropItem(t, publisher, w.Record), t.Delete(key))
}

func assign(t *factlog.Tx, publisher uint32, item Item) error {
	key := item.Key.rowKey(publisher)
	w, found, err := readOldItem(t.Rows.Batch, key)
	if err := cmp.Or(err, item.check()); err != nil {
		return err
	}
	switch {
	case !found || item.Name.IsZero():
		return fmt.Errorf("the store has no such record, or the name is missing: %w", rows.ErrInvalid)
	case w.Name == item.Name && w.Time == item.Time && w.Position == item.Position:
		return nil
	case !w.Name.IsZero():
		return fmt.Errorf("it is already item %s: %w", w.Name, engine.ErrConflict)
	}
	e := storedEntry(item.Name.Segment.Nonce+uint64(item.Name.N), w.Context, item.Position, w.Digest.Count)
	e.Name, e.Time = item.Name, item.Time
	w.Position, w.Name, w.Time = item.Position, item.Name, item.Time
	if err := cmp.Or(t.AppendItem(e, w.Record), t.Rows.Set(key, rows.Encode(&w))); err != nil || !item.Describes {
		return err
	}
	body, err := records.BodyOfItem(t.Rows.State, t.Rows.Batch, w.Record)
	if err == nil {
		// The source is unknown, so the reader corrects the metadata once it has read an advertisement of the context.
		t.Write(facts.Entry{Op: facts.Described, Ad: e.Ad, Context: e.Context, Position: e.Position, Body: &body})
	}
	return err
}

// Finish implements Member. It returns engine.ErrConflict if an item has no name, or needs the ledger that is to be deleted.
func (m *Store) Finish(ctx context.Context, publisher peer.ID, result Result) error {
	if !m.IsUnnamed(publisher) {
		return nil
	}
	number, ledger, err := m.checkNamed(publisher, result)
	if err != nil {
		return err
	}
	return m.s.UntilFailure(ctx, "finish naming the old records of "+publisher.String(), func(ctx context.Context) error {
		for after, more := (rows.LogName{}), result.IsRedundant; more; {
			err := m.update(publisher, func(t *factlog.Tx) error {
				after, more = t.DropInherited(after)
				return ctx.Err()
			})
			if err != nil {
				return err
			}
		}
		err := m.update(publisher, func(t *factlog.Tx) error {
			t.Head.IsUnnamed = false
			if result.IsRedundant {
				t.Head.Ledgers = t.Head.Ledgers.Without(ledger)
			}
			return errors.Join(t.Head.Reading.SetProgress(result.Progress), t.Rows.DeletePrefix(rows.ScannedPrefix(number)))
		})
		if err != nil {
			return err
		}
		return m.s.Syncer.Sync()
	})
}

func (m *Store) update(publisher peer.ID, fn func(*factlog.Tx) error) error {
	_, err := m.s.Update(func(st *state.Tx) error { return m.logs.UpdateUnnamed(st, publisher, fn) })
	return err
}

// checkNamed checks that Finish may apply a result. It returns the publisher's peer number and the store's ledger.
func (m *Store) checkNamed(publisher peer.ID, result Result) (number uint32, ledger rows.LedgerID, err error) {
	err = m.s.ReadSnapshot("check the names of the old records of", publisher, func(r engine.Reader) error {
		conversion, err := readScanned(r)
		n, _, numberErr := engine.GetRow(r, rows.PeerKey(rows.PrefixNumber, publisher), rows.Decode[rows.Number])
		if err := cmp.Or(err, numberErr, new(rows.Reading).SetProgress(result.Progress)); err != nil {
			return err
		}
		number, ledger = uint32(n), conversion.Ledger
		return engine.ScanPrefix(r, rows.ScannedPrefix(number), func(k, v []byte) error {
			w, err := rows.DecodeOldItem(k, v)
			if err == nil && (w.Name.IsZero() || result.IsRedundant && ledger.Contains(w.Position)) {
				err = fmt.Errorf("record %d has no name, or needs the store's ledger: %w", w.Record, engine.ErrConflict)
			}
			return err
		})
	})
	return number, ledger, err
}
