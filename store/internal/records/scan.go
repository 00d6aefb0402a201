package records

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// recordCursor reads record rows in ascending order of ID. With many rows, this is about ten times faster than point
// reads. A long scan shares the CPUs with ingest and compactions, so that it does not delay other lookups.
type recordCursor struct {
	rows *engine.Cursor
	turn postings.Turn
	read int
	last uint64
	key  [9]byte
}

const (
	// rowsPerTurn is the number of rows that a cursor reads before it renews its permission to use a CPU
	// (postings.Turn). A scan of fewer rows never waits for that permission.
	rowsPerTurn = 1024
	// nearIDs is the largest distance between two record IDs for which stepping the iterator is faster than seeking.
	nearIDs = 3
)

func newRecordCursor(s *state.State, r engine.Reader) (*recordCursor, error) {
	cursor, err := engine.NewCursor(r, rows.PrefixRecord)
	return &recordCursor{rows: cursor, turn: s.Index.Turn(), key: [9]byte{rows.PrefixRecord}}, err
}

// row returns the row with a record ID, or nil if there is none. The result is valid until the next call.
func (c *recordCursor) row(id uint64) ([]byte, error) {
	c.read++
	if c.read%rowsPerTurn == 0 {
		c.turn.Take()
	}
	near := c.last != 0 && id-c.last <= nearIDs
	c.last = id
	binary.BigEndian.PutUint64(c.key[1:], id)
	return c.rows.Get(c.key[:], near)
}

// head returns the leading fields of a record, or the zero RecordHead if there is no such record.
func (c *recordCursor) head(id uint64) (head rows.RecordHead, err error) {
	row, err := c.row(id)
	if err == nil && row != nil {
		err = head.Decode(row)
	}
	return head, err
}

func (c *recordCursor) close() error {
	c.turn.End()
	return c.rows.Close()
}

// scan resolves postings to records, and divides the records into groups.
type scan struct {
	s        *state.State
	r        engine.Reader
	extended *engine.Cursor

	forwards []forward
	keys     []groupKey // keys of the groups, in the order in which the groups were found
	refs     map[groupKey]*[]Ref

	// contextual caches the results of providerIfContextual, keyed by the provider's number.
	contextual map[uint32]peer.ID

	rowsRead, rowsLeft int // progress of the current pass
	protocols          []byte
	lastKey            groupKey // group of the previous record; cached because the next record usually has the same group
	lastRefs           *[]Ref
	lastPeer           peer.ID // cached value of contextual[lastKey.provider]
}

// scanRecords reads the records for the given posting IDs, which must be in ascending order. Like lookup.liveRecord, it
// skips the IDs of removed postings, and records without metadata.
func scanRecords(s *state.State, r engine.Reader, ids []uint64) (*scan, error) {
	sc := &scan{s: s, r: r, refs: make(map[groupKey]*[]Ref), contextual: make(map[uint32]peer.ID)}
	var err error
	if sc.extended, err = engine.NewCursor(r, rows.PrefixExtended); err != nil {
		return nil, err
	}
	if err = sc.forEachRow(ids, sc.addPosting); err == nil && len(sc.forwards) > 0 {
		targets := make([]uint64, len(sc.forwards))
		for i, f := range sc.forwards {
			targets[i] = f.record
		}
		err = sc.forEachRow(sortedSet(targets), sc.addTarget)
	}
	return sc, errors.Join(err, sc.extended.Close())
}

// forEachRow reads the row of each ID and passes it to fn. If the row does not exist, fn receives nil.
func (sc *scan) forEachRow(ids []uint64, fn func(id uint64, row []byte) error) error {
	cursor, err := newRecordCursor(sc.s, sc.r)
	if err != nil {
		return err
	}
	for i, id := range ids {
		sc.rowsRead = i
		sc.rowsLeft = len(ids) - i
		row, err := cursor.row(id)
		if err == nil {
			err = fn(id, row)
		}
		if err != nil {
			return errors.Join(fmt.Errorf("record %d: %w", id, err), cursor.close())
		}
	}
	return cursor.close()
}

func (sc *scan) addPosting(id uint64, row []byte) error {
	if row == nil {
		return nil
	}
	if rows.IsForward(row) {
		record, err := rows.DecodeForward(row)
		sc.forwards = append(sc.forwards, forward{id, record})
		return err
	}
	var head rows.RecordHead
	if err := head.Decode(row); err != nil || !head.HasOwn {
		// Without HasOwn, the row still exists, but the postings with this ID have been removed.
		return err
	}
	return sc.add(id, &head)
}

func (sc *scan) addTarget(id uint64, row []byte) error {
	var head rows.RecordHead
	if err := head.Decode(row); err != nil { // decoding also fails if the row is missing
		return err
	}
	return sc.add(id, &head)
}

// add adds a record to its group, unless it has no metadata.
func (sc *scan) add(id uint64, head *rows.RecordHead) (err error) {
	if head.Pos == 0 {
		return nil
	}
	key := groupKey{provider: head.Provider, publisher: head.Writer, protocols: sc.lastKey.protocols}
	sc.protocols = appendProtocols(sc.protocols[:0], head.Metadata)
	if string(sc.protocols) != key.protocols {
		key.protocols = string(sc.protocols)
	}
	if key.provider != sc.lastKey.provider {
		if sc.lastPeer, err = sc.providerIfContextual(key.provider); err != nil {
			return err
		}
	}
	if sc.lastPeer != "" && len(head.ContextID) > 0 {
		if key.extended, err = sc.hashExtended(sc.lastPeer, head.ContextID); err != nil {
			return err
		}
	}
	if key != sc.lastKey {
		sc.lastKey = key
		sc.lastRefs = sc.refs[key]
		if sc.lastRefs == nil {
			sc.lastRefs = new([]Ref)
			sc.refs[key] = sc.lastRefs
			sc.keys = append(sc.keys, key)
		}
	}
	if refs := *sc.lastRefs; len(refs) == cap(refs) && len(refs) >= MaxFew {
		// Growing the slice in append's small steps would dominate the time of the scan, so extrapolate the final size
		// of the group.
		expected := int(float64(sc.rowsLeft) * float64(len(refs)) / float64(max(sc.rowsRead, len(refs))))
		*sc.lastRefs = slices.Grow(refs, expected+len(refs))
	}
	*sc.lastRefs = append(*sc.lastRefs, Ref{
		ID:       id,
		Pos:      uint64(head.Pos),
		Context:  Fingerprint(head.ContextID),
		Metadata: Fingerprint(head.Metadata),
	})
	return nil
}

// takeGroup removes a group from the scan, and returns its records sorted by newestFirst.
func (sc *scan) takeGroup(key groupKey) []Ref {
	found := sc.refs[key]
	if found == nil {
		return nil
	}
	delete(sc.refs, key)
	slices.Reverse(*found)
	sortNearlySorted(*found)
	refs := slices.Compact(*found)
	if cap(refs) > len(refs)+len(refs)/4 {
		return slices.Clone(refs)
	}
	return refs
}

// sortNearlySorted sorts refs by newestFirst. Record IDs are allocated almost in the order of the ads, so an insertion
// sort is usually several times faster than a general sort. If the insertion sort needs too many moves,
// sortNearlySorted falls back to a general sort.
func sortNearlySorted(refs []Ref) {
	movesLeft := 32 * len(refs)
	for i := 1; i < len(refs); i++ {
		ref := refs[i]
		j := i
		for ; j > 0 && newestFirst(ref, refs[j-1]) < 0; j-- {
			refs[j] = refs[j-1]
		}
		refs[j] = ref
		movesLeft -= i - j
		if movesLeft < 0 {
			slices.SortFunc(refs, newestFirst)
			return
		}
	}
}

// providerIfContextual returns the peer ID of the provider with the given number, if any of the provider's contexts has
// extended providers. Otherwise it returns "".
func (sc *scan) providerIfContextual(number uint32) (peer.ID, error) {
	id, ok := sc.contextual[number]
	if ok {
		return id, nil
	}
	id, err := sc.s.Peers.Name(sc.r, number)
	if err != nil {
		return "", err
	}
	prefix := rows.PeerKey(rows.PrefixExtended, id)
	key, err := sc.extended.KeyFrom(append(prefix, 1)) // skips the chain-level set, whose context ID has length 0
	if !bytes.HasPrefix(key, prefix) {
		id = ""
	}
	sc.contextual[number] = id
	return id, err
}

var extendedSeed = maphash.MakeSeed()

// hashExtended returns a hash of the extended providers of a context, or 0 if it has none. The hash includes only the
// protocol codes of each extended provider's metadata, and ignores the rest of that metadata.
func (sc *scan) hashExtended(provider peer.ID, contextID []byte) (uint64, error) {
	row, err := sc.extended.Get(rows.ContextKey(rows.PrefixExtended, provider, contextID), false)
	if err != nil || row == nil {
		return 0, err
	}
	w, err := rows.Decode[rows.Extended](row)
	if err != nil || !w.Held() {
		return 0, err
	}
	for i := range w.Set.Providers {
		if x := &w.Set.Providers[i]; len(x.Metadata) > 0 {
			// The leading zero keeps the result non-empty, because empty metadata means "use the record's metadata".
			x.Metadata = appendProtocols([]byte{0}, x.Metadata)
		}
	}
	return maphash.Bytes(extendedSeed, rows.Encode(&rows.Extended{Set: w.Set})) | 1, nil
}

// appendProtocols appends the codes of the protocols in md to dst.
func appendProtocols(dst, md []byte) []byte {
	for p := range metadata.Records(md) {
		dst = binary.AppendUvarint(dst, uint64(p.Code))
	}
	return dst
}
