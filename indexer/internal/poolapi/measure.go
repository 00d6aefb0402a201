package poolapi

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/store"
)

// measureTime limits the scan for one request, so that the response arrives well within the timeouts of the admin API.
const measureTime = 5 * time.Second

// Measure counts the entries in parts of chains; see roleops.Measure.
func (k *Keeper) Measure(ctx context.Context, request roleops.Measure) (roleops.Measurement, error) {
	if len(request.Parts) > roleops.MaxParts {
		return roleops.Measurement{}, fmt.Errorf("%w: %d parts, want at most %d", admin.ErrBadRequest, len(request.Parts), roleops.MaxParts)
	}
	response := roleops.Measurement{Entries: make([]int64, len(request.Parts))}
	var counters []store.Counter
	for i, p := range request.Parts {
		has, err := k.selectContent(p)
		if err != nil {
			return roleops.Measurement{}, err
		}
		if has == nil {
			response.Entries[i] = roleops.Absent
			continue
		}
		counters = append(counters, store.Counter{Publisher: p.Publisher, Has: has, Entries: &response.Entries[i]})
	}
	ctx, cancel := context.WithTimeout(ctx, measureTime)
	defer cancel()
	var err error
	response.Next, err = k.cfg.Store.Bulk.CountFrom(ctx, request.Cursor, counters)
	return response, err
}

// selectContent returns the equivalent of store.ChainPart.Has for a part, or nil if the store does not have all of it.
func (k *Keeper) selectContent(p roleops.Part) (func(first, last uint64) bool, error) {
	from, fromErr := parseBound(p.From)
	to, toErr := parseBound(p.To)
	if err := errors.Join(fromErr, toErr); err != nil {
		return nil, fmt.Errorf("%w: a range of %s: %w", admin.ErrBadRequest, p.Publisher, err)
	}
	switch {
	case p.All && !to.Defined():
		return func(uint64, uint64) bool { return true }, nil
	case !to.Defined():
		return nil, fmt.Errorf("%w: a range of %s has no end", admin.ErrBadRequest, p.Publisher)
	case p.All:
		end, known, err := k.cfg.Store.AdState(to)
		if err != nil || !known {
			return nil, err
		}
		return func(first, _ uint64) bool { return first <= uint64(end.Pos) }, nil
	}
	if p.Reclaimable {
		if !k.cfg.Store.Bulk.MayReclaim(p.Publisher, store.Section{From: from, To: to}) {
			return nil, nil
		}
		if ok, err := k.lacksOnlyRemovedContent(p.Publisher); !ok {
			return nil, err
		}
	}
	var stops []cid.Cid
	if from.Defined() {
		stops = append(stops, from)
	}
	section, found, err := k.cfg.Store.Bulk.SectionTo(p.Publisher, to, to, stops)
	if !found || section.From != from {
		return nil, err
	}
	return section.Has, nil
}

// parseBound parses one end of a range, which may be empty.
func parseBound(ad string) (cid.Cid, error) {
	if ad == "" {
		return cid.Undef, nil
	}
	return adstatus.ParseAd(ad)
}
