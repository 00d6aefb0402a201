// Package pagedata passes data to the pool page in the context of a request. Package page is public, so a new field of its Config would
// have to be supported indefinitely.
package pagedata

import (
	"context"

	"github.com/signpost-index/signpost/api/admin"
)

type largestKey struct{}

// WithLargest returns a context that has the providers that take the most space, the largest first.
func WithLargest(ctx context.Context, largest []admin.ProviderSize) context.Context {
	return context.WithValue(ctx, largestKey{}, largest)
}

// Largest returns the list that WithLargest has added to ctx, or nil.
func Largest(ctx context.Context) []admin.ProviderSize {
	largest, _ := ctx.Value(largestKey{}).([]admin.ProviderSize)
	return largest
}
