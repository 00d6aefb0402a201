package integrity

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// verifier reads every row of a snapshot and checks that related rows are consistent. Its memory use does not
// depend on the size of the store.
type verifier struct {
	s         *state.State
	r         pebble.Reader
	logs      *factlog.Checker
	onProblem func(key []byte, err error) error

	abortErr error // error from onProblem, or one that is not damage; it aborts the verification
	counted  rows.Totals
	lastPeer uint32
	// The number of generation rows and the number of forward rows. Each generation row has one forward row, so the two
	// numbers must be equal.
	generations, forwards int
}

// VerifyRows calls onProblem for every row that is malformed or inconsistent, and for every unreadable key range.
func VerifyRows(ctx context.Context, s *state.State, r pebble.Reader, onProblem func(key []byte, err error) error) error {
	v := &verifier{s: s, r: r, logs: factlog.NewChecker(s, r), onProblem: onProblem}
	t, _, err := engine.GetRow(r, []byte(rows.KeyTotals), rows.Decode[rows.Totals])
	if err == nil { // a corrupt totals row is reported later, by the scan
		v.lastPeer = t.LastPeer
	}
	for prefix := range 256 {
		if err := v.checkPrefix(ctx, byte(prefix)); err != nil {
			return err
		}
	}
	return v.checkTotals()
}

func (v *verifier) checkPrefix(ctx context.Context, prefix byte) error {
	check := v.checkerFor(prefix)
	last := []byte{prefix}
	err := engine.Scan(v.r, []byte{prefix}, rows.KeyEnd([]byte{prefix}), func(k, value []byte) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		last = append(last[:0], k...)
		err := check(k, value)
		if err == nil || v.abortErr != nil {
			return err
		}
		return v.report(k, err)
	})
	if err == nil || v.abortErr != nil || ctx.Err() != nil || database.IsEnvironmental(err) {
		return err
	}
	// An sstable is unreadable. Report it, and skip the remaining rows with this prefix.
	return v.report(last, fmt.Errorf("%w: %w", rows.ErrCorrupt, err))
}

func (v *verifier) report(key []byte, err error) error {
	if database.IsEnvironmental(err) {
		v.abortErr = err
		return err
	}
	v.abortErr = v.onProblem(bytes.Clone(key), err)
	return v.abortErr
}

func corruptf(format string, args ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), rows.ErrCorrupt)
}

// rowChecker returns a function that checks one kind of row. That function decodes the key and the value, and then runs
// the consistencyChecks, which compare the row with other rows.
func rowChecker[K, V any](
	parse func(prefix byte, k []byte) (K, error), decode func([]byte) (V, error), consistencyChecks ...func(k []byte, key K, value V) error,
) func(k, value []byte) error {
	return func(k, b []byte) error {
		key, keyErr := parse(k[0], k)
		value, err := decode(b)
		err = cmp.Or(keyErr, err)
		for i := 0; i < len(consistencyChecks) && err == nil; i++ {
			err = consistencyChecks[i](k, key, value)
		}
		return err
	}
}

// checkerFor returns the function that checks the rows of a prefix.
func (v *verifier) checkerFor(prefix byte) func(k, value []byte) error {
	if slices.Contains(factlog.Prefixes, prefix) {
		return v.logs.CheckRow
	}
	checks := map[byte]func(k, value []byte) error{
		rows.PrefixConversion: rows.CheckConversionRow,
		rows.PrefixContext:    rowChecker(rows.ParseHashKey, rows.DecodeID, v.checkContext),
		rows.PrefixRecord:     v.checkRecord,
		rows.PrefixGeneration: v.checkGeneration,
		rows.PrefixDead:       rowChecker(rows.ParseIDKey, rows.DecodeCount, v.countDead),
		rows.PrefixExtended:   v.checkExtended,
		rows.PrefixNumber:     rowChecker(rows.ParsePeerKey, rows.Decode[rows.Number], v.checkNumber),
		rows.PrefixPeer:       rowChecker(rows.ParseNumberKey, rows.DecodePeer, v.checkPeerNumber),
		rows.PrefixProgress:   rowChecker(rows.ParsePeerKey, rows.Decode[rows.Progress]),
		rows.PrefixProvider:   rowChecker(rows.ParsePeerKey, rows.Decode[rows.Provider]),
		rows.PrefixPublisher:  rowChecker(rows.ParsePeerKey, rows.Decode[rows.Publisher]),
		rows.PrefixAnnounced:  rowChecker(rows.ParsePeerKey, rows.Decode[rows.Announced]),
		rows.PrefixAssignment: rowChecker(rows.ParsePeerKey, rows.Decode[rows.Assignment]),
		rows.PrefixState:      rowChecker(rows.ParsePeerKey, rows.Decode[rows.PublisherState]),
		rows.PrefixRegistered: rowChecker(rows.ParsePeerKey, rows.Decode[rows.Registered]),
		rows.PrefixRemoved:    func(k, _ []byte) error { _, err := rows.ParseNumberKey(prefix, k); return err },
		rows.PrefixRenumbered: rowChecker(rows.ParsePeerKey, rows.Decode[rows.Number]),
	}
	if check := checks[prefix]; check != nil {
		return check
	}
	single := map[string]func(b []byte) error{
		rows.KeyFrozen: func(b []byte) error { _, err := rows.Decode[rows.Latch](b); return err },
		rows.KeyWhy:    func(b []byte) error { _, err := rows.Decode[rows.Why](b); return err },
		rows.KeyLogSeq: func(b []byte) error { _, err := rows.DecodeSeq(b); return err },
		rows.KeyNextID: func(b []byte) error { _, err := rows.DecodeSeq(b); return err },
		rows.KeyTotals: func(b []byte) error { _, err := rows.Decode[rows.Totals](b); return err },
		rows.KeyPolicy: rows.CheckPolicy,
	}
	return func(k, value []byte) error {
		if decode := single[string(k)]; decode != nil {
			return decode(value)
		}
		return corruptf("unknown row")
	}
}

// checkPeerNumber checks that a peer number has been allocated.
func (v *verifier) checkPeerNumber(_ []byte, n uint32, _ peer.ID) error {
	if n > v.lastPeer {
		return corruptf("peer number %d was never allocated", n)
	}
	return nil
}

// checkContext checks that a context row points to a record with the same provider and context ID.
func (v *verifier) checkContext(k []byte, n uint32, id uint64) error {
	rec, ok, err := records.ReadRecord(v.r, id)
	if err == nil && (!ok || rec.Provider != n || !bytes.Equal(v.s.KeySecret.RecordIDKey(n, rec.ContextID), k)) {
		err = corruptf("points to record %d, which is missing or different", id)
	}
	return err
}

// checkRecord checks a record row. The record's context row must point back to the record, the count of generations
// must be correct, and the peer numbers must be resolvable.
func (v *verifier) checkRecord(k, value []byte) error {
	id, err := rows.ParseIDKey(rows.PrefixRecord, k)
	if err != nil {
		return err
	}
	if reserved, _, err := engine.GetRow(v.r, []byte(rows.KeyNextID), rows.DecodeSeq); err != nil || id >= reserved {
		return errors.Join(err, corruptf("ID was never allocated"))
	}
	if rows.IsForward(value) {
		// The row points to another record row. The target is checked by checkGeneration.
		v.forwards++
		_, err := rows.DecodeForward(value)
		return err
	}
	rec, err := rows.DecodeRecord(id, value)
	if err != nil {
		return err
	}
	if back, _, err := engine.GetRow(v.r, v.s.KeySecret.RecordIDKey(rec.Provider, rec.ContextID), rows.DecodeID); err != nil || back != id {
		return errors.Join(err, corruptf("the record's context points to a different record, %d", back))
	}
	others := uint64(0)
	err = engine.ScanPrefix(v.r, rows.IDKey(rows.PrefixGeneration, id), func(_, _ []byte) error { others++; return nil })
	if err != nil {
		return err
	}
	if others != rec.Others || rec.Empty() || rec.Own.First > rec.Own.Last {
		return corruptf("the record is inconsistent: found %d other generations, "+
			"stored count %d, empty: %v", others, rec.Others, rec.Empty())
	}
	if rec.Own.ID != 0 {
		if err := v.checkNotRemoved(id); err != nil {
			return err
		}
	}
	v.counted.Postings += rec.Own.Postings
	if !rec.Held() {
		return nil
	}
	v.counted.Records++
	for _, n := range []uint32{rec.Provider, rec.Writer} {
		if _, err := v.s.Peers.Name(v.r, n); err != nil {
			return err
		}
	}
	return nil
}

func (v *verifier) checkGeneration(k, value []byte) error {
	recID, gen, err := rows.DecodeGenerationRow(k, value)
	if err != nil {
		return err
	}
	if gen.Last < gen.First {
		return corruptf("the generation ends at position %d, before its start", gen.Last)
	}
	v.generations++
	v.counted.Postings += gen.Postings
	if _, ok, err := records.ReadRecord(v.r, recID); err != nil || !ok {
		return errors.Join(err, corruptf("the generation belongs to record %d, which is missing", recID))
	}
	back, _, err := engine.GetRow(v.r, rows.IDKey(rows.PrefixRecord, gen.ID), rows.DecodeForward)
	if err == nil && back != recID {
		err = corruptf("the generation's ID %d points to a different record, %d", gen.ID, back)
	}
	return errors.Join(err, v.checkNotRemoved(gen.ID))
}

// checkNotRemoved checks that a generation's ID is not listed as removed.
func (v *verifier) checkNotRemoved(id uint64) error {
	dead, err := engine.Has(v.r, rows.IDKey(rows.PrefixDead, id))
	if err == nil && dead {
		err = corruptf("generation %d is removed", id)
	}
	return err
}

func (v *verifier) countDead(_ []byte, _, postings uint64) error {
	v.counted.Dead += postings
	return nil
}

func (v *verifier) checkExtended(k, value []byte) error {
	_, _, err := rows.ParseContextKey(rows.PrefixExtended, k)
	_, verr := rows.Decode[rows.Extended](value)
	return errors.Join(err, verr)
}

func (v *verifier) checkNumber(_ []byte, p peer.ID, n rows.Number) error {
	name, ok, err := engine.GetRow(v.r, rows.NumberKey(rows.PrefixPeer, uint32(n)), rows.DecodePeer)
	if err == nil && (!ok || name != p) {
		err = corruptf("number %d belongs to %q", n, string(name))
	}
	return err
}

// checkTotals checks that the stored totals match the values counted during the scan.
func (v *verifier) checkTotals() error {
	t, _, err := engine.GetRow(v.r, []byte(rows.KeyTotals), rows.Decode[rows.Totals])
	if err != nil {
		return v.report([]byte(rows.KeyTotals), err)
	}
	if v.forwards != v.generations {
		return v.report([]byte{rows.PrefixGeneration}, corruptf("the number of generations (%d) differs from the number of IDs that "+
			"point to them (%d)", v.generations, v.forwards))
	}
	t.LastPeer = 0
	if t != v.counted {
		return v.report([]byte(rows.KeyTotals), corruptf("the stored totals are %+v, but the rows add up to %+v", t, v.counted))
	}
	return nil
}
