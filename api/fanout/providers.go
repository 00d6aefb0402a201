package fanout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/judge"
)

// Provider returns the newest record of a provider. It is ErrNotFound only if
// every backend said so, and denied if one denies it.
func (f *Finder) Provider(ctx context.Context, id peer.ID) (*find.ProviderInfo, error) {
	type known struct {
		info   *find.ProviderInfo
		denied *find.DeniedError
	}
	found, missing := scatter(ctx, f, f.links.Load().all, f.timeout, func(ctx context.Context, l *link) (k known, err error) {
		k.info, err = l.Finder.Provider(ctx, id)
		if k.denied = deniedBy(err); k.denied != nil || errors.Is(err, find.ErrNotFound) {
			return known{denied: k.denied}, nil
		}
		return k, err
	})
	var newest *find.ProviderInfo
	var first denial
	for _, k := range found {
		if k.denied != nil {
			first.add(k.denied.Reason, k.denied) // in an order, if not that of names
		}
		info := k.info
		if info != nil && (newest == nil || judge.Newer(info, newest) > 0) {
			newest = info
		}
	}
	if first.err != nil {
		return nil, first.err
	}
	err := partial(ctx, missing)
	if newest == nil && err == nil {
		return nil, find.ErrNotFound
	}
	return newest, err
}

// Stats is the sum over the backends, and their longest time. Multihashes that several
// backends know are counted by each.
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

// scatter calls backends at once, and waits for them for some time. It returns what they gave, by backend,
// with the zero value for those that gave nothing, and the names of those that failed or took too long. A
// backend that gives a value with a *find.PartialError is counted with both. Breakers are not told.
func scatter[T any](ctx context.Context, f *Finder, links []*link, within time.Duration, call func(context.Context, *link) (T, error)) (values []T, missing []string) {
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
	came := make(chan answer, len(links)) // no one waits to send
	for i, l := range links {
		go func() {
			a, start := answer{backend: i}, time.Now()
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

// newestOfEach keeps the newest record of each provider, sorted by peer ID.
func newestOfEach(infos []find.ProviderInfo) []find.ProviderInfo {
	slices.SortFunc(infos, func(a, b find.ProviderInfo) int {
		return cmp.Or(cmp.Compare(a.AddrInfo.ID, b.AddrInfo.ID), judge.Newer(&b, &a))
	})
	return slices.CompactFunc(infos, func(a, b find.ProviderInfo) bool { return a.AddrInfo.ID == b.AddrInfo.ID })
}
