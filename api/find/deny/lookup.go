package deny

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

const (
	// tooManyResults is a pseudo backend name for PartialError.Missing. It is used when even the largest possible
	// answer is truncated, and all records in that answer are denied.
	tooManyResults = "too-many-results"
	// maxRepeats limits how often a lookup is repeated with a longer list of excluded providers. maxSeparate limits the
	// number of providers that a lookup queries individually. If either limit is exceeded, the lookup requests the
	// largest possible answer instead.
	maxRepeats  = 3
	maxSeparate = 8
)

// lookup applies a denylist to one lookup, in such a way that denied records do not count against the query's limits.
type lookup struct {
	finder *finder
	set    *set
	mh     multihash.Multihash
	yield  func(find.ProviderResult) bool

	first   *match // the match to report: the first in the order of match.sortsBefore
	yielded bool   // a result has been yielded
	stopped bool   // the consumer has stopped, or the Finder has failed
	err     error

	// These lists hold the providers whose results the denylist removed from the latest response. The first is for
	// providers that are denied entirely, and the second for providers with a denied context. Each list stops growing
	// once it exceeds selection.MaxListed.
	deniedProviders, deniedContexts []peer.ID

	// These fields prevent a repeated request from yielding the same results again. The slice holds the results that
	// the latest request yielded. They are moved to the map only if another request follows.
	recent  []find.ProviderResult
	earlier map[resultID]bool
}

type resultID struct {
	provider          peer.ID
	context, metadata string
	position          find.Position
}

func idOf(r *find.ProviderResult) resultID {
	return resultID{r.Provider.ID, string(r.ContextID), string(r.Metadata), r.Position}
}

// run performs the lookup. Denied records can use up the query's limit and crowd out allowed records. In that case, run
// repeats the request without the providers of the denied records. A provider that is denied only for some context IDs
// may have allowed records too, so run requests that provider's records separately.
func (l *lookup) run(ctx context.Context, q selection.Query) (selection.Omitted, error) {
	omitted := l.ask(ctx, q)
	if q.AllOrNothing {
		return omitted, l.err
	}
	widest := q
	widest.Limit = 0
	widest.MaxProviders = 0
	widest.Distinct = false

	var separate []peer.ID
	for repeats := 0; !l.stopped; repeats++ {
		var displacing []peer.ID
		if omitted == selection.Truncated {
			displacing = l.deniedProviders
		}
		// With Distinct, the Finder returns only the newest of a provider's records with the same metadata. If that
		// record's context ID is denied, an older record that was omitted may still be allowed.
		if omitted == selection.Truncated || omitted == selection.Unwanted && q.Distinct {
			displacing = slices.Concat(displacing, l.deniedContexts)
			separate = append(separate, l.deniedContexts...)
		}
		if len(displacing) == 0 {
			break
		}
		q.Except = slices.Concat(q.Except, displacing)
		if repeats == maxRepeats || len(separate) > maxSeparate || len(q.Except) > selection.MaxListed {
			except := slices.DeleteFunc(q.Except, func(id peer.ID) bool { return slices.Contains(separate, id) })
			widest.Except = except[:min(len(except), selection.MaxListed)]
			omitted = l.ask(ctx, widest)
			return omitted, l.err
		}
		omitted = l.ask(ctx, q)
	}
	for _, widest.Provider = range separate {
		if !l.stopped {
			omitted = max(omitted, l.ask(ctx, widest))
		}
	}
	return omitted, l.err
}

// ask sends one request to the underlying Finder and yields the allowed results.
func (l *lookup) ask(ctx context.Context, q selection.Query) selection.Omitted {
	if len(l.recent) > 0 && l.earlier == nil {
		l.earlier = make(map[resultID]bool)
	}
	for i := range l.recent {
		l.earlier[idOf(&l.recent[i])] = true
	}
	l.recent = nil
	l.deniedProviders = nil
	l.deniedContexts = nil

	unwanted := selection.Nothing
	omitted, err := l.finder.source.Select(ctx, l.mh, q, func(r find.ProviderResult) bool {
		switch {
		case !q.WantsProvider(r.Provider.ID):
			unwanted = selection.Unwanted
		case l.finder.list.deniesResult(l.set, &r, &l.first):
			l.noteRemoved(r.Provider.ID)
		case l.earlier == nil || !l.earlier[idOf(&r)]:
			if len(l.recent) < 2*selection.MaxLimit { // past this limit, accept duplicates to bound memory
				l.recent = append(l.recent, r)
			}
			l.yielded = true
			l.stopped = !l.yield(r)
		}
		return !l.stopped
	})
	denied, _ := errors.AsType[*find.DeniedError](err)
	_, partial := errors.AsType[*find.PartialError](err)
	switch {
	case err == nil:
	case partial:
		l.err = cmp.Or(l.err, err)
	// On a repeated request, an indexer may report that all the remaining results are denied. Ignore that denial,
	// because it does not apply to the key itself.
	case denied != nil && !denied.Whole() && l.first != nil:
	default:
		l.err = err
		l.stopped = true
	}
	return max(omitted, unwanted)
}

func (l *lookup) noteRemoved(id peer.ID) {
	list := &l.deniedContexts
	if l.set.matchProvider(id) != nil {
		list = &l.deniedProviders
	}
	if len(*list) <= selection.MaxListed && !slices.Contains(*list, id) {
		*list = append(*list, id)
	}
}
