package holdings

import (
	"cmp"
	"maps"
	"slices"

	"github.com/signpost-index/signpost/api/admin"
)

// order is what the reports of a chain show about the order of its advertisements. It maps an advertisement to some of its ancestors.
// The empty string is the start of the chain, which precedes everything.
type order map[string][]string

// orderOf combines the evidence of all replicas about the order, whether or not their content counts. It ignores replicas whose ranges
// may cross a fork, because the start of such a range need not be an ancestor of its end.
func orderOf(all []extent) order {
	all = slices.DeleteFunc(slices.Clone(all), func(e extent) bool { return e.mayHaveForked() || e.foreign })
	o, heights := make(order), make(map[string]uint64)
	for i := range all {
		e := &all[i]
		for _, r := range slices.Concat(e.pieces(), e.body.borrowed) {
			o.add(r.To, r.From)
		}
		for n := 1; n < len(e.layout.Order); n++ {
			o.add(e.layout.Order[n], e.layout.Order[n-1])
		}
		for ad := range e.layout.Heights {
			o.add(e.end.Passed, ad)
		}
		maps.Copy(heights, e.layout.Heights)
		for j := range all {
			if e.hasPassed(&all[j]) {
				o.add(e.body.checkpoint, all[j].end.Ad)
			}
		}
	}
	// Heights can be compared only on one branch, that is, among the ancestors of one advertisement.
	compared := make(map[string]bool)
	for i := range all {
		if newest := all[i].end.Passed; !compared[newest] {
			branch := o.upTo(newest)
			o.addHeights(branch, heights)
			maps.Copy(compared, branch)
		}
	}
	return o
}

func (o order) add(ad, ancestor string) {
	if ad != "" && ancestor != "" && ad != ancestor && !slices.Contains(o[ad], ancestor) {
		o[ad] = append(o[ad], ancestor)
	}
}

// addHeights orders those advertisements of a branch whose heights are known.
func (o order) addHeights(branch map[string]bool, heights map[string]uint64) {
	ads := slices.DeleteFunc(slices.Sorted(maps.Keys(branch)), func(ad string) bool { return heights[ad] == 0 })
	slices.SortStableFunc(ads, func(a, b string) int { return cmp.Compare(heights[a], heights[b]) })
	for i := 1; i < len(ads); i++ {
		if heights[ads[i]] > heights[ads[i-1]] {
			o.add(ads[i], ads[i-1])
		}
	}
}

// upTo returns an advertisement and its known ancestors.
func (o order) upTo(ad string) map[string]bool {
	found := map[string]bool{"": true, ad: true}
	for queue := []string{ad}; len(queue) > 0; queue = queue[1:] {
		for _, ancestor := range o[queue[0]] {
			if !found[ancestor] {
				found[ancestor] = true
				queue = append(queue, ancestor)
			}
		}
	}
	return found
}

// hasPassed reports whether e is an unfrozen owner whose checkpoint is known to have passed the end of the other replica's ranges. That
// requires exact heights, and e's confirmation that it is on the same branch.
func (e *extent) hasPassed(other *extent) bool {
	height := other.layout.Heights[other.end.Ad]
	if height == 0 && other.body.exact {
		height = other.body.height
	}
	isHigher := e.body.exact && height > 0 && e.body.height >= height
	return e.state == growing && isHigher && e.answers != nil && e.answers.Has(e.end, other.end)
}

// pieces returns the closed ranges whose content the indexer has.
func (e *extent) pieces() []admin.Range {
	pieces := slices.Concat(e.body.spans, e.layout.Runs)
	for _, r := range e.body.ranges {
		if r.To == "" && len(e.body.borrowed) == 0 {
			r.To = e.body.checkpoint
		}
		if r.To != "" && !e.part().IsRewind(r) && !slices.Contains(e.layout.Runs, r) {
			pieces = append(pieces, r)
		}
	}
	return pieces
}

// piecesOnChain is like pieces, but omits the abandoned ranges.
func (e *extent) piecesOnChain() []admin.Range {
	return slices.DeleteFunc(e.pieces(), e.part().IsAbandoned)
}
