package replication

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store"
)

// maxScans limits the copies that a member serves concurrently. Each of them scans its index.
const maxScans = 4

// serveScan sends the postings of some items.
func (m *Member) serveScan(w http.ResponseWriter, r *http.Request) {
	var request scanRequest
	if err := newDecoder(r.Body).decode(&request); err != nil {
		api.Error(w, http.StatusBadRequest, "invalid request: "+err.Error())
		return
	}
	if m.cfg.IsIncomplete() {
		api.Error(w, http.StatusServiceUnavailable, "this indexer has lost postings, and is still restoring them")
		return
	}
	select {
	case m.scans <- struct{}{}:
		defer func() { <-m.scans }()
	default:
		api.Error(w, http.StatusServiceUnavailable, "this indexer is serving too many copies")
		return
	}
	control, encoder := http.NewResponseController(w), gob.NewEncoder(w)
	defer context.AfterFunc(r.Context(), func() { _ = control.SetWriteDeadline(time.Unix(1, 0)) })() // this interrupts a blocked write
	send := func(frame *scanFrame) error {
		_ = control.SetWriteDeadline(time.Now().Add(stallTimeout))
		if err := r.Context().Err(); err != nil { // in the opposite order, the new deadline could undo the interruption
			return err
		}
		return errors.Join(encoder.Encode(frame), control.Flush())
	}
	var frame scanFrame
	err := m.cfg.Store.Copies.Postings(r.Context(), request.Ranges, request.From, func(page []store.ItemPosting, next store.Hash) error {
		frame.Postings, frame.Next = encodePostings(frame.Postings[:0], page), next
		return send(&frame)
	})
	if err != nil {
		_ = send(&scanFrame{Error: err.Error(), IsGone: errors.Is(err, store.ErrSegmentGone)}) // the target notices an early end too
	}
}

// remoteSource implements store.CopySource for another member.
type remoteSource struct {
	m   *Member
	url string
	// arrived is called whenever bytes of postings arrive. received is called after each page of them, with their number and the hash at
	// which the scan continues. Both may be nil.
	arrived  func()
	received func(postings int, next store.Hash)
}

func (s remoteSource) Numbers(ctx context.Context, of store.CopySegment, after uint32) (page store.ItemNumbers, err error) {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	err = s.m.call(ctx, s.url+numbersPath, pageRequest{Segment: of, After: after}, &page)
	return page, err
}

func (s remoteSource) Items(ctx context.Context, of store.CopySegment, after uint32) (page facts.ItemPage, err error) {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	err = s.m.call(ctx, s.url+itemsPath, pageRequest{Segment: of, After: after}, &page)
	return page, err
}

func (s remoteSource) Postings(
	ctx context.Context, ranges []store.CopyRange, from store.Hash, fn func([]store.ItemPosting, store.Hash) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stall := time.AfterFunc(stallTimeout, cancel)
	defer stall.Stop()
	body, err := s.m.post(ctx, s.url+postingsPath, scanRequest{Ranges: ranges, From: from})
	if err != nil {
		return err
	}
	defer body.Close()
	var page []store.ItemPosting
	frames := newDecoder(watchedReader{body, func() {
		stall.Reset(stallTimeout)
		if s.arrived != nil {
			s.arrived()
		}
	}})
	for more := true; more; {
		var frame scanFrame
		stall.Reset(stallTimeout)
		err := frames.decode(&frame)
		stall.Stop()
		if err != nil {
			return err
		}
		if page, err = frame.appendPostings(page[:0]); err != nil {
			return err
		}
		if err := fn(page, frame.Next); err != nil {
			return err
		}
		if s.received != nil {
			s.received(len(page), frame.Next)
		}
		more = frame.Next != store.Hash{}
	}
	return nil
}

// appendPostings appends the postings of a frame to page, or returns the frame's error.
func (f *scanFrame) appendPostings(page []store.ItemPosting) ([]store.ItemPosting, error) {
	const maxText = 300
	switch {
	case f.IsGone:
		return nil, store.ErrSegmentGone
	case f.Error != "":
		return nil, fmt.Errorf("the source has failed: %s", api.PlainText(f.Error, maxText))
	}
	return decodePostings(page, f.Postings)
}
