package publisher

import (
	"context"
	"errors"
	"fmt"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// A chainAd is an advertisement of the publisher's chain.
type chainAd struct {
	id cid.Cid
	*schema.Advertisement
}

// walkChain calls visit for each advertisement, newest first, until it returns false.
func (s *Server) walkChain(ctx context.Context, visit func(chainAd) bool) error {
	head, err := s.Publisher.Head(ctx)
	if err != nil { // nothing is published
		return nil
	}
	for id := head.Head; id.Defined() && ctx.Err() == nil; {
		var ad *schema.Advertisement
		block, err := s.Publisher.Block(ctx, id)
		if err == nil {
			ad, err = schema.DecodeAdvertisement(id, block)
		}
		if err != nil {
			return fmt.Errorf("advertisement %s is damaged or missing: %w", id, err)
		}
		if !visit(chainAd{id, ad}) {
			return nil
		}
		id = ad.PreviousID
	}
	return ctx.Err()
}

// adsAfter returns the advertisements that are newer than the given one, or all if the chain does not have it.
func (s *Server) adsAfter(ctx context.Context, id cid.Cid) (newer map[cid.Cid]bool, found bool, err error) {
	newer = make(map[cid.Cid]bool)
	err = s.walkChain(ctx, func(ad chainAd) bool {
		found = ad.id == id
		if !found {
			newer[ad.id] = true
		}
		return !found
	})
	return newer, found, err
}

// isAbandoned reports whether an advertisement is known not to be in the chain. Its block proves nothing, because a backup may have been
// restored over the newer files.
func (s *Server) isAbandoned(ctx context.Context, id cid.Cid) bool {
	if _, err := s.Publisher.Block(ctx, id); errors.Is(err, ipnihttp.ErrNotFound) {
		return true
	}
	_, found, err := s.adsAfter(ctx, id)
	return !found && err == nil
}

// checkChain returns an error if a new index could not read all advertisements.
func (s *Server) checkChain(ctx context.Context) error {
	err := s.walkChain(ctx, func(chainAd) bool { return true })
	if err == nil || ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("new indexes cannot read the chain: %w; restore that file in chain/ from a backup, "+
		"or put identity.key into an empty data directory and publish everything again", err)
}
