package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/spool"
	"github.com/signpost-index/signpost/store/internal/state"
)

// ErrNotWanted means that an advertisement's multihashes are not to be stored, for example because a removal has been read since it was
// listed.
var ErrNotWanted = errors.New("the advertisement is not waiting to be stored")

// Upload stores the multihashes of one addition. Call Put any number of times, then Commit, and in any case Close. Lookups find none of
// them before Commit, unless the upload refills an item.
//
// An Upload is not safe for concurrent use, and an advertisement must have only one at a time. Apart from that, any number of them may run
// concurrently and commit in any order. After an error or a crash, start again with Begin.
type Upload struct {
	// Cursor is the argument of the last PutTo of an earlier attempt that has survived, or empty. The multihashes up to it are stored.
	Cursor string
	// Entries is the link to the multihashes.
	Entries cid.Cid

	r           *Reader
	publisher   peer.ID
	ad          facts.AdID
	incarnation uint64
	row         rows.Upload   // Multihashes counts all that have been put
	buffer      *spool.Buffer // nil if no follower is to get the hashes
	hasPut      bool
	committed   bool
}

// Begin starts or resumes the upload of an addition. It returns ErrNotWanted, or engine.ErrFrozen if the store accepts no content.
func (r *Reader) Begin(publisher peer.ID, ad cid.Cid) (*Upload, error) {
	u := &Upload{r: r, publisher: publisher, ad: r.s.KeySecret.AdID(ad)}
	err := r.update("start to store an advertisement of", publisher, func(t *tx) (err error) {
		a := t.Ad(u.ad)
		if t.QueueOf(a) != rows.Unstored {
			return ErrNotWanted
		}
		if !t.Rows.Takes(publisher) {
			return engine.ErrFrozen
		}
		u.incarnation, u.Entries = r.s.Incarnation, a.Body.Entries
		u.row, err = t.uploadFor(a)
		a.SetUpload(u.row)
		return err
	})
	if err != nil {
		return nil, err
	}
	u.Cursor = u.row.Cursor
	if u.row == (rows.Upload{Record: u.row.Record}) { // a refill is no new item, and a resumed upload does not put all multihashes
		u.buffer = r.Spool.NewBuffer(publisher)
	}
	return u, nil
}

// uploadFor returns the upload that an addition resumes, or a new one. Its row is logged before any of its postings, so that they are
// freed if the addition is never committed.
func (t *tx) uploadFor(a *factlog.Ad) (rows.Upload, error) {
	var item uint64
	if a.Refilling() {
		item = t.refilledItem(a)
	}
	switch old := a.Upload(); {
	case old.Record != 0 && (!old.IsRefill || old.Record == item):
		return old, nil
	case item != 0:
		return rows.Upload{Record: item, IsRefill: true}, nil
	}
	id, err := t.Rows.NewID()
	return rows.Upload{Record: id}, err
}

// refilledItem returns the record ID of the item to which a refill adds, or 0 if it has to store a new one.
func (t *tx) refilledItem(a *factlog.Ad) uint64 {
	if a.Replacing() {
		return 0
	}
	return cmp.Or(localItem(a), t.migratedItemOf(a))
}

// Put adds multihashes. It is idempotent, and does not retain mhs or its elements. It returns engine.ErrFrozen or engine.ErrNoSpace if
// the store accepts no content, even if mhs is empty.
func (u *Upload) Put(mhs []multihash.Multihash) error {
	s := u.r.s
	return s.Write("store multihashes of", u.publisher, func() error {
		if err := cmp.Or(u.checkNotRecovered(), records.CheckMultihashes(mhs)); err != nil {
			return err
		}
		if err := s.Admit(u.publisher, len(mhs)*len(postings.Hash{}), func() error { return nil }); err != nil || len(mhs) == 0 {
			return err
		}
		u.hasPut = true
		n, err := records.PutPostings(s, u.publisher, u.row.Record, mhs, u.buffer.Add)
		u.row.Multihashes += n
		return err
	})
}

// IsAhead reports whether AwaitFollowers would block.
func (u *Upload) IsAhead() bool { return u.buffer.IsAhead() }

// AwaitFollowers slows a backlog to the pace of the other owners; see spool.Buffer.Await. The caller should call it before it fetches the
// multihashes for each Put, and must then hold nothing that other uploads need.
func (u *Upload) AwaitFollowers(ctx context.Context) error { return u.buffer.Await(ctx) }

// checkNotRecovered returns engine.ErrFailed if the store has recovered from a failure since Begin, and so may have lost postings.
func (u *Upload) checkNotRecovered() error {
	if u.incarnation != u.r.s.Incarnation {
		return fmt.Errorf("the store has recovered since the advertisement was started: %w", engine.ErrFailed)
	}
	return nil
}

// PutTo is like Put, and also stores a cursor from which a later attempt can resume. It returns ErrNotWanted like Commit.
func (u *Upload) PutTo(mhs []multihash.Multihash, cursor []byte) error {
	if err := cmp.Or(rows.CheckSize("cursor", len(cursor), 0, rows.MaxCursorBytes), u.Put(mhs)); err != nil {
		return err
	}
	u.row.Cursor = string(cursor)
	return u.update("save the progress of an advertisement of", func(_ *tx, a *factlog.Ad) error {
		a.SetUpload(u.row)
		return nil
	})
}

func (u *Upload) update(operation string, fn func(*tx, *factlog.Ad) error) error {
	return u.r.update(operation, u.publisher, func(t *tx) error {
		if err := u.checkNotRecovered(); err != nil {
			return err
		}
		a := t.Ad(u.ad)
		if t.QueueOf(a) != rows.Unstored {
			return ErrNotWanted
		}
		if a.Upload().Record != u.row.Record {
			return engine.ErrConflict
		}
		return fn(t, a)
	})
}

// Commit makes the multihashes an item, which lookups find immediately. It returns ErrNotWanted if the addition has been removed or waived
// since Begin, engine.ErrConflict if it has to be started again, and engine.ErrFrozen like Put.
func (u *Upload) Commit() error {
	err := u.update("commit an advertisement of", func(t *tx, a *factlog.Ad) error {
		if !t.Rows.Takes(u.publisher) {
			return engine.ErrFrozen
		}
		a.SetUpload(rows.Upload{})
		a.SetRefilling(false)
		u.r.countOutcome(t, facts.Applied)
		if u.row.IsRefill {
			return t.finishRefill(a, u.row.Record)
		}
		return t.store(a, u.row, u.buffer)
	})
	u.committed = err == nil
	return err
}

func (t *tx) finishRefill(a *factlog.Ad, record uint64) error {
	if record != t.refilledItem(a) {
		return engine.ErrConflict
	}
	if len(a.Items) == 0 && a.Waiver == nil {
		t.Write(facts.Entry{Op: facts.Waived, Ad: a.ID, Outcome: facts.Applied})
	}
	return nil
}

// store writes the Stored entry of an addition, and adds its item to the record.
func (t *tx) store(a *factlog.Ad, upload rows.Upload, buffer *spool.Buffer) error {
	c := t.Context(a.Context)
	source, body := t.currentMetadata(c, a)
	e := facts.Entry{Op: facts.Stored, Ad: a.ID, Context: a.Context, Position: a.Position, Source: source, Multihashes: upload.Multihashes}
	if c.Items() > 0 {
		e.Body = body // for the members that have only the other items
	}
	name := t.WriteItem(e, upload.Record)
	if buffer != nil {
		t.Rows.After(func() { buffer.Commit(name, body) })
	}
	t.added += upload.Multihashes
	return records.AddItem(t.Rows, t.Publisher(), body, t.Clock(), upload.Record, upload.Multihashes)
}

// currentMetadata returns the metadata of the newest advertisement of an addition's context, and that advertisement. If this store does
// not have it, it returns the addition's own, and the context is corrected once the newest advertisement has been fetched again.
func (t *tx) currentMetadata(c *factlog.Context, a *factlog.Ad) (facts.AdID, *facts.Body) {
	newest, body := t.Ad(c.Newest()), metadataOf(a.Body)
	if newest.Body != nil {
		return newest.ID, metadataOf(newest.Body)
	}
	description := c.Description()
	if description == nil || description.Source != newest.ID || !c.Outdated().IsZero() {
		return a.ID, body
	}
	if description.Body != nil {
		return newest.ID, description.Body
	}
	_, rec, err := records.Record(t.Rows, body.Provider, body.ContextID)
	t.Fail(err)
	if !rec.Held() {
		return a.ID, body
	}
	body.Metadata = rec.Metadata
	return newest.ID, body
}

// Close ends the upload. The multihashes of an addition that is still wanted stay for the next attempt.
func (u *Upload) Close() {
	u.buffer.Discard()
	if u.committed || !u.hasPut {
		return
	}
	// If the addition was removed in the meantime, a reclaim pass may have missed the latest postings. An error only wastes space.
	_, _ = u.r.s.ChangeSeq("discard multihashes of", u.publisher, func(st *state.Tx) error {
		isResumable := false
		err := u.r.Logs.ViewIn(st, u.publisher, func(t *factlog.Tx) {
			isResumable = !t.Head.Purging && t.Ad(u.ad).Upload().Record == u.row.Record
		})
		if err = cmp.Or(err, u.checkNotRecovered()); err != nil || isResumable {
			return cmp.Or(err, engine.ErrStop)
		}
		return discardUnlessItem(st, u.row)
	})
}

func discardUnlessItem(t *state.Tx, upload rows.Upload) error {
	if isItem, err := records.HasItem(t.Batch, upload.Record); err != nil || isItem {
		return err
	}
	return records.DiscardPostings(t, upload.Record, upload.Multihashes)
}
