package transfer

import (
	"context"
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
)

// entriesPerUpdate limits the time for which one update occupies the stores at both ends.
const entriesPerUpdate = 1024

// Cursor is what a member has of a publisher's log.
type Cursor struct {
	Applied   segment.Lengths
	Forgotten segment.Time
	Progress  facts.Progress
	// Have has segment.Holding.Have of each segment. It is used only if WantsItems is true, which is for an owner that has room.
	Have       segment.Lengths
	WantsItems bool
}

// Update is the next part of what an owner has beyond a Cursor.
type Update struct {
	Forgotten segment.Time
	Entries   []facts.Entry
	// Progress is set if the recipient then has exactly the owner's entries.
	Progress *facts.Progress
}

// Advances reports whether the update has entries or items for a member with the given cursor, or voids any.
func (u *Update) Advances(c Cursor) bool { return len(u.Entries) > 0 || u.Forgotten > c.Forgotten }

// Stream is both ends of the flow of new entries from the owners of a log to the other members. It is safe for concurrent use.
type Stream struct {
	reader *reconcile.Reader
	logs   *factlog.Store
}

// NewStream returns the stream of a store.
func NewStream(reader *reconcile.Reader) *Stream { return &Stream{reader: reader, logs: reader.Logs} }

// Cursor returns the argument for an owner's Beyond.
func (s *Stream) Cursor(publisher peer.ID, wantsItems bool) Cursor {
	head := s.logs.Head(publisher)
	c := Cursor{Applied: s.logs.Lengths(publisher), Forgotten: head.Voided(), Progress: head.Reading.Progress(), WantsItems: wantsItems}
	if wantsItems {
		c.Have = make(segment.Lengths)
		for _, row := range s.logs.Segments(publisher) {
			if row.Have > 0 {
				c.Have[row.ID] = row.Have
			}
		}
	}
	return c
}

// Beyond returns the next update for a member with the given cursor. It has only durable state, and is empty at a holder.
func (s *Stream) Beyond(publisher peer.ID, c Cursor) (u Update, err error) {
	err = s.logs.ViewDurable(publisher, func(t *factlog.Tx) {
		if t.Head.IsHolder {
			return
		}
		u.Forgotten = t.Head.Voided()
		u.Entries = t.EntriesBeyond(c.Applied, c.Forgotten, entriesPerUpdate)
		if len(u.Entries) < entriesPerUpdate && t.HasApplied(c.Applied) && u.Forgotten >= c.Forgotten {
			u.Progress = new(t.Head.Reading.Progress())
		}
	})
	return u, err
}

// Apply applies an owner's update for the cursor c. It does not wait until that is durable. If it returns factlog.ErrBusy or
// engine.ErrConflict, the caller must request another update with a new cursor.
func (s *Stream) Apply(_ context.Context, publisher peer.ID, c Cursor, u *Update) error {
	if u.Forgotten > s.logs.Head(publisher).Voided() {
		_, err := s.logs.Update("forget the expired segments of", publisher, func(t *factlog.Tx) error {
			t.Forget(u.Forgotten)
			return nil
		})
		if err != nil || s.logs.Head(publisher).Purging {
			return errors.Join(err, factlog.ErrBusy)
		}
	}
	_, err := s.reader.Follow(publisher, c.Applied, u.Entries, u.Progress)
	return err
}
