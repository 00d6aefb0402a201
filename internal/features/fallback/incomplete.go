package fallback

import (
	"context"
	"slices"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// errIncomplete replaces a miss that proves nothing.
var errIncomplete = &find.PartialError{Missing: []string{selection.Incomplete}}

// isIncomplete reports whether the local index is known to lack content, and has no other index to ask. It applies even to a query with
// LocalOnly, which may come from an index that has this one as its fallback.
func (f *Fallback) isIncomplete() bool {
	return f.cfg.Lacks != nil && !f.IsOn() && f.cfg.Lacks()
}

// selectLocal implements selection.Selector for a lookup that does not use the other index.
func (f *finder) selectLocal(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	if !f.fallback.isIncomplete() {
		return f.local.Select(ctx, mh, q, yield)
	}
	local := observe(ctx, f.local, mh, q, yield)
	if local.found || local.omitted == selection.Truncated || local.err != nil {
		return local.omitted, local.err
	}
	return local.omitted, errIncomplete
}

// markMisses reports the keys of a local batch that have no matching result as inconclusive.
func markMisses(b find.Batch, keys []multihash.Multihash, q *selection.Query) find.Batch {
	decided := make(map[string]bool, len(keys))
	for _, found := range b.Results {
		decided[string(found.Multihash)] = slices.ContainsFunc(found.ProviderResults, func(r find.ProviderResult) bool {
			return q.Wants(r.Item())
		})
	}
	for _, denied := range b.Denied {
		decided[string(denied.Multihash)] = true
	}
	for _, mh := range slices.Concat(b.Unknown, b.Truncated) {
		decided[string(mh)] = true
	}
	misses := slices.DeleteFunc(slices.Clone(keys), func(mh multihash.Multihash) bool { return decided[string(mh)] })
	if len(misses) > 0 {
		b.Unknown = slices.Concat(b.Unknown, misses)
		b.Missing = append(slices.Clip(b.Missing), selection.Incomplete)
	}
	return b
}
