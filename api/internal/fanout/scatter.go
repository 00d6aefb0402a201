package fanout

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sony/gobreaker/v2"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// scatter runs the given function for all backends concurrently, with a common timeout. It returns the values in the
// order of the backends, and the names of the backends that failed or timed out. The value for such a backend is zero,
// unless its error was a *find.PartialError. Outcomes are not reported to the circuit breakers.
func scatter[T any](
	ctx context.Context, m *meter, links []*link, within time.Duration, call func(context.Context, *link) (T, error),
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
			if l.breaker.State() == gobreaker.StateHalfOpen && !l.HeardWithin(holdings.PollEvery+holdings.PollWithin) {
				// The backend is probably still hung, so use the shorter timeout of a lookup.
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, m.adaptiveTimeout())
				defer cancel()
			}
			a.err = l.callUnrecorded(func() (err error) {
				defer recoverPanic(&err)
				a.value, err = call(ctx, l)
				return err
			})
			m.observe(l.Name, time.Since(start), a.err)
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
