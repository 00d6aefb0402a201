package fanout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/sony/gobreaker/v2"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/judge"
)

// Provider returns the merged record of a provider. It returns ErrNotFound only if the answer is complete, and a
// denial if any backend denies the provider.
func (f *Finder) Provider(ctx context.Context, id peer.ID) (*find.ProviderInfo, error) {
	type known struct {
		info   *find.ProviderInfo
		denied *find.DeniedError
	}
	found, missing := scatter(ctx, f, f.links.Load().all, f.timeout, func(ctx context.Context, l *link) (k known, err error) {
		k.info, err = l.Finder.Provider(ctx, id)
		k.denied = deniedBy(err)
		if k.denied != nil || errors.Is(err, find.ErrNotFound) {
			return known{denied: k.denied}, nil
		}
		return k, err
	})
	var records []*find.ProviderInfo
	var first denial
	for _, k := range found {
		if k.denied != nil {
			first.add(k.denied.Reason, k.denied) // the order of reasons makes the choice deterministic
		}
		if k.info != nil {
			records = append(records, k.info)
		}
	}
	if first.err != nil {
		return nil, first.err
	}
	err := f.incomplete(ctx, missing)
	if len(records) == 0 {
		return nil, cmp.Or(err, find.ErrNotFound)
	}
	return new(judge.Provider(records)), err
}

// incomplete returns the error that ends an answer without the missing backends, or nil if the others replace them.
func (f *Finder) incomplete(ctx context.Context, missing []string) error {
	if ctx.Err() == nil && f.coverage.Load().dispensable(slices.Sorted(slices.Values(missing)), time.Now()) {
		return nil
	}
	return partial(ctx, missing)
}

// Stats returns the sum of the backends' entry counts, and the maximum of their IndexSeconds. A multihash is counted
// once for each backend that has it.
func (f *Finder) Stats(ctx context.Context) (find.Stats, error) {
	all, missing := scatter(ctx, f, f.links.Load().all, f.timeout, func(ctx context.Context, l *link) (find.Stats, error) {
		return l.Finder.Stats(ctx)
	})
	var sum find.Stats
	for _, s := range all {
		sum.EntriesEstimate += s.EntriesEstimate
		sum.EntriesCount += s.EntriesCount
		sum.IndexSeconds = max(sum.IndexSeconds, s.IndexSeconds)
	}
	return sum, partial(ctx, missing)
}

// errLate is the error of a backend that did not answer in time.
var errLate = fmt.Errorf("%w: no answer in time", find.ErrUnavailable)

// scatter runs call for all links concurrently, with the timeout within. It returns the values in the order of links,
// and the names of the backends that failed or timed out. Those have the zero value, except that a value returned with
// a *find.PartialError is kept. Outcomes are not reported to the circuit breakers.
func scatter[T any](
	ctx context.Context, f *Finder, links []*link, within time.Duration, call func(context.Context, *link) (T, error),
) (values []T, missing []string) {
	if len(links) == 0 {
		return nil, []string{noBackends}
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	type answer struct {
		backend int
		value   T
		err     error
	}
	came := make(chan answer, len(links)) // buffered so that senders never block
	for i, l := range links {
		go func() {
			a, start := answer{backend: i}, time.Now()
			ctx := ctx
			if l.breaker.State() == gobreaker.StateHalfOpen && !l.heardWithin(holdingsEvery+holdingsWithin) {
				// The backend is probably still hung, so use the shorter timeout of a lookup.
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, f.wait())
				defer cancel()
			}
			a.err = l.askPlainly(func() (err error) {
				defer recovered(&err)
				a.value, err = call(ctx, l)
				return err
			})
			f.observe(l.Name, time.Since(start), a.err)
			came <- a
		}()
	}
	values = make([]T, len(links))
	errs := slices.Repeat([]error{errLate}, len(links))
	take := func(a answer) {
		errs[a.backend] = a.err
		if partial := (*find.PartialError)(nil); a.err == nil || errors.As(a.err, &partial) {
			values[a.backend] = a.value
		}
	}
	for open := len(links); open > 0; open-- {
		select {
		case a := <-came:
			take(a)
		case <-ctx.Done():
			for open = 1; len(came) > 0; {
				take(<-came)
			}
		}
	}
	return values, missingOf(links, errs)
}

// mergeProviders merges the records of each provider into one, and sorts the result by peer ID.
func mergeProviders(infos []find.ProviderInfo) []find.ProviderInfo {
	byID := make(map[peer.ID][]*find.ProviderInfo)
	for i := range infos {
		id := infos[i].AddrInfo.ID
		byID[id] = append(byID[id], &infos[i])
	}
	var merged []find.ProviderInfo
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		merged = append(merged, judge.Provider(byID[id]))
	}
	return merged
}
