package transfer

// This file has the owner's end of the stream.

import (
	"math"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/spool"
)

// Beyond returns the next update for a member with the given cursor. It has only durable state, and is empty at a holder. The update
// shares memory with the store, and must not be changed.
//
// The cursor also tells the spool what the member has received. If the member cannot get the next item of the open segment, Beyond seals
// that segment, so that the member can follow the next one while it copies the rest.
func (s *Stream) Beyond(publisher peer.ID, c Cursor) (u Update, err error) {
	p := packer{spool: s.reader.Spool, publisher: publisher, cursor: &c, update: &u, open: s.logs.OpenSegment(publisher), room: s.itemBytes}
	err = s.logs.ViewDurable(publisher, func(t *factlog.Tx) {
		if t.Head.IsHolder {
			return
		}
		u.Forgotten = t.Head.Voided()
		entries := t.EntriesBeyond(c.Applied, c.Forgotten, entriesPerUpdate)
		u.Entries = entries[:countFitting(entries)]
		p.isLast = len(entries) < entriesPerUpdate && len(u.Entries) == len(entries)
		if p.isLast && t.HasApplied(c.Applied) && u.Forgotten >= c.Forgotten {
			u.Progress = new(t.Head.Reading.Progress())
		}
		if c.WantsItems {
			p.addRuns(t)
		}
	})
	if err != nil {
		return Update{}, err
	}
	if !c.WantsItems {
		s.reader.Spool.Remove(publisher, c.Follower)
		return u, nil
	}
	s.reader.Spool.Note(publisher, c.Follower, p.position())
	if slices.Contains(p.missed, p.open) && s.maySeal(publisher) {
		_ = s.logs.Seal(publisher, p.open) // a store that cannot write starts a new segment when it has recovered
	}
	return u, nil
}

// countFitting returns how many of the entries fit in an update.
func countFitting(entries []facts.Entry) (n int) {
	for bytes := 0; n < len(entries) && bytes < entryBytesPerUpdate; n++ {
		bytes += sizeOf(&entries[n])
	}
	return n
}

// sizeOf estimates the size of an entry in an encoded update.
func sizeOf(e *facts.Entry) int {
	const fixedBytes, elementBytes = 256, 8
	sizeOfAddrs := func(addrs []string) (bytes int) {
		for _, addr := range addrs {
			bytes += elementBytes + len(addr)
		}
		return bytes
	}
	bytes := fixedBytes + len(e.Reason) + e.CID.ByteLen() + e.PreviousCID.ByteLen()
	if e.Body != nil {
		bytes += len(e.Body.Provider) + len(e.Body.ContextID) + len(e.Body.Metadata) + e.Body.Entries.ByteLen()
	}
	if e.Provider != nil {
		bytes += sizeOfAddrs(e.Provider.Addrs)
	}
	if e.Extension != nil {
		for _, p := range e.Extension.Providers {
			bytes += elementBytes + len(p.ID) + len(p.Metadata) + sizeOfAddrs(p.Addrs)
		}
	}
	return bytes
}

// rowsPerRun limits the rows that are read to find the items of one run.
const rowsPerRun = 16 * itemsPerUpdate

// packer adds the runs to an update that has its entries.
type packer struct {
	spool     *spool.Spool
	publisher peer.ID
	cursor    *Cursor
	update    *Update
	open      segment.ID
	isLast    bool // the owner has no entries beyond those of the update

	room      int // the bytes that are left for items
	items     int
	providers []peer.ID    // those whose subjects the update has
	missed    []segment.ID // the open or spooled segments whose next item the member cannot get from the spool
}

func (p *packer) addRuns(t *factlog.Tx) {
	c, spooled := p.cursor, p.spool.Segments(p.publisher)
	sent := make(segment.Lengths)
	for i := range p.update.Entries {
		name := p.update.Entries[i].Name
		sent[name.Segment] = name.N
	}
	for _, s := range t.SegmentsBeyond(c.Have) {
		run := factlog.Run{Segment: s.ID, After: c.Have[s.ID], Through: min(max(c.Applied[s.ID], sent[s.ID]), s.Length)}
		hasItems := s.Live.Last > run.After
		switch {
		case hasItems && s.ID != p.open && !slices.Contains(spooled, s.ID):
			continue // only a copy can bring them
		case s.ID.Born <= c.Forgotten || c.Declined[s.ID]:
			if hasItems {
				p.missed = append(p.missed, s.ID)
			}
			continue
		case hasItems && run.Through > run.After:
			p.addItems(t, s, &run)
		}
		if run.Through > run.After {
			p.update.Runs = append(p.update.Runs, run)
		}
	}
}

// addItems adds the live items to a run, and ends it before the first one that is not in the spool or does not fit.
func (p *packer) addItems(t *factlog.Tx, s rows.Segment, run *factlog.Run) {
	isMissing := false
	run.Through = t.EachLiveItem(s.ID, run.After, run.Through, rowsPerRun, func(n uint32) bool {
		item := p.spool.Item(p.publisher, segment.Name{Segment: s.ID, N: n})
		isMissing = item == nil
		return !isMissing && p.add(t, run, item)
	})
	if isMissing && len(run.Items) == 0 {
		p.missed = append(p.missed, s.ID)
	}
}

// add adds an item to a run if it fits, or its next piece if it would not fit in any update.
func (p *packer) add(t *factlog.Tx, run *factlog.Run, item *spool.Item) (fits bool) {
	const fixedBytes = 16
	u, body, count := p.update, &item.Body, item.Multihashes
	bytes := fixedBytes + len(body.Provider) + len(body.ContextID) + len(body.Metadata) + int(count)*hashBytes
	if p.items > 0 && bytes > p.room || p.items == itemsPerUpdate {
		return false
	}
	if int(count)*hashBytes > p.room {
		u.IsPiece = true
		if received := p.cursor.Partial[segment.Name{Segment: run.Segment, N: item.N}]; received < count {
			u.Offset = received
		}
		count = min(count-u.Offset, uint64(p.room/hashBytes))
	}
	u.Hashes = item.AppendHashes(u.Hashes, u.Offset, count)
	run.Items = append(run.Items, factlog.RunItem{
		N: item.N, Multihashes: item.Multihashes, Provider: body.Provider, ContextID: body.ContextID, Metadata: body.Metadata,
	})
	p.items++
	p.room -= bytes
	if !p.isLast && !slices.Contains(p.providers, body.Provider) {
		p.providers = append(p.providers, body.Provider)
		for _, e := range t.SubjectsOf(body.Provider) {
			u.Subjects = append(u.Subjects, e)
			p.room -= sizeOf(&e)
		}
	}
	return true
}

// position returns what the cursor tells the spool.
func (p *packer) position() spool.Position {
	c := p.cursor
	position := spool.Position{Done: make(segment.Lengths)}
	for _, id := range p.spool.Segments(p.publisher) {
		position.Done[id] = c.Have[id]
	}
	for _, id := range p.missed {
		position.Done[id] = math.MaxUint32
	}
	for _, lengths := range []segment.Lengths{c.Applied, c.Have} {
		for _, n := range lengths {
			position.Progress += uint64(n)
		}
	}
	for _, received := range c.Partial {
		position.Progress += received
	}
	return position
}

// The pause between two seals for the followers of a log doubles within these bounds. Segments are never combined, so a follower that
// cannot keep up must not cause many.
const (
	minSealPause = 10 * time.Second
	maxSealPause = 6 * time.Hour
)

// sealing is the last time that a segment of a log was sealed for a follower, and the pause until the next.
type sealing struct {
	at    time.Time
	pause time.Duration
}

// maySeal reports whether the pause of a log has ended, and if so starts the next one.
func (s *Stream) maySeal(publisher peer.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.seals[publisher]
	next := sealing{at: time.Now(), pause: min(max(2*last.pause, minSealPause), maxSealPause)}
	switch elapsed := time.Since(last.at); {
	case elapsed < last.pause:
		return false
	case elapsed > last.pause+maxSealPause:
		next.pause = minSealPause
	}
	s.seals[publisher] = next
	return true
}
