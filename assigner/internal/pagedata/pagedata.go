// Package pagedata passes data to the pool page in the context of a request. Package page is public, so a new field of its Config would
// have to be supported indefinitely.
package pagedata

import (
	"context"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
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

type readerKey struct{}

// WithReader returns a context that says how the reader of the page runs commands.
func WithReader(ctx context.Context, reader advice.Setup) context.Context {
	return context.WithValue(ctx, readerKey{}, reader)
}

// Reader returns the Setup that WithReader has added to ctx, or the zero value.
func Reader(ctx context.Context) advice.Setup {
	reader, _ := ctx.Value(readerKey{}).(advice.Setup)
	return reader
}
