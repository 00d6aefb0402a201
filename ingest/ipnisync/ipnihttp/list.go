package ipnihttp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// Each advertisement links only to its predecessor, so walking a chain normally costs one round trip per advertisement.
// A list gives the client the CIDs of many predecessors in advance, so that it can fetch them concurrently. The list is
// only an untrusted hint: the client accepts an advertisement only if its successor or the signed head links to it.

// ListPath is the path prefix of the list endpoint. GET ListPath{publisher}?before={cid} returns the CIDs of the
// advertisements that precede the given one in the publisher's chain, newest first, one per line.
//
// This is an implementation detail of Signpost.
const ListPath = "/signpost/v1/chain/"

// MaxListed is the maximum number of advertisements in one list.
//
// This is an implementation detail of Signpost.
const MaxListed = 1000

// maxListedText is the maximum length of a CID in a list, in bytes.
const maxListedText = 128

// List returns the CIDs of up to [MaxListed] advertisements that precede the given one, newest first. The result is
// empty if the given advertisement is the first of the chain.
//
// Most publishers do not support lists. For such a publisher, the error matches [ErrNotFound] or describes the
// unexpected response.
//
// This is an implementation detail of Signpost.
func (p *Publisher) List(ctx context.Context, before cid.Cid) ([]cid.Cid, error) {
	e := p.current()
	if e.root == nil {
		return nil, fmt.Errorf("list of %s: %w", p.id, ErrNotFound)
	}
	base := e.root.JoinPath(ListPath)
	base.RawQuery = "before=" + before.String()
	a, err := e.get(ctx, base, request{resource: p.id.String(), limitBytes: MaxListBytes})
	if err != nil {
		return nil, err
	}
	list, err := DecodeList(a.body)
	if err != nil {
		return nil, fmt.Errorf("list of %s: %w", p.id, err)
	}
	return list, nil
}

// MaxListBytes is the maximum size of a list response.
//
// This is an implementation detail of Signpost.
const MaxListBytes = MaxListed * maxListedText

// DecodeList decodes the body of a response from [ListPath].
//
// This is an implementation detail of Signpost.
func DecodeList(body []byte) ([]cid.Cid, error) {
	list := make([]cid.Cid, 0, MaxListed)
	for line := range strings.Lines(string(body)) {
		c, err := userinput.CID(strings.TrimSpace(line[:min(len(line), maxListedText)]))
		if err != nil || len(list) == MaxListed {
			return nil, fmt.Errorf("line %d: %w", len(list)+1, errImplausible)
		}
		list = append(list, c)
	}
	return list, nil
}

// maxListing limits the number of lists that are built concurrently, because each reads up to MaxListed blocks.
const maxListing = 4

// serveList serves ListPath. It ignores the publisher ID in the path, because the advertisement in the query already
// determines the chain.
func (h *handler) serveList(w http.ResponseWriter, r *http.Request) {
	before, err := userinput.CID(r.URL.Query().Get("before"))
	if err != nil {
		http.Error(w, userinput.Refusal("want ?before=CID of an advertisement", err), http.StatusBadRequest)
		return
	}
	select {
	case h.listing <- struct{}{}:
		defer func() { <-h.listing }()
	case <-r.Context().Done():
		return
	}
	body, err := h.list(r.Context(), before)
	switch {
	case errors.Is(err, ErrNotFound):
		http.Error(w, "no advertisement "+before.String(), http.StatusNotFound)
		return
	case err != nil:
		http.Error(w, "cannot list the chain", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Cache-Control", blockCacheControl) // an advertisement's predecessors never change
	serve(w, r, "text/plain; charset=utf-8", body)
}

// list builds the list of advertisements that precede the given one. It stops early at a missing or undecodable block.
func (h *handler) list(ctx context.Context, before cid.Cid) ([]byte, error) {
	var out bytes.Buffer
	for n, c := 0, before; n <= MaxListed && c.Defined() && ctx.Err() == nil; n++ {
		block, err := h.src.Block(ctx, c)
		if err != nil && n == 0 {
			return nil, err
		}
		if n > 0 {
			fmt.Fprintln(&out, c)
		}
		if err != nil {
			break
		}
		ad, err := schema.DecodeAdvertisement(c, block)
		if err != nil {
			break
		}
		c = ad.PreviousID
	}
	return out.Bytes(), ctx.Err()
}
