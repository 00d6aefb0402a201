package fallback

import (
	"context"
	"slices"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

const (
	// maxReplyBytes limits the estimated size in memory of the results for one key.
	maxReplyBytes = 2 << 20
	// At most maxLargeReplies responses are read beyond smallReplyBytes at a time.
	smallReplyBytes = 64 << 10
	maxLargeReplies = 64
)

// replyBuilder collects the results of one response in bounded memory.
type replyBuilder struct {
	reply
	large   chan struct{} // the semaphore for large replies
	isLarge bool
}

// add appends a result, and reports whether to read more.
func (b *replyBuilder) add(ctx context.Context, r find.ProviderResult) bool {
	b.results = append(b.results, r)
	b.bytes += sizeOf(&r)
	if b.bytes > maxReplyBytes {
		b.keepMostUseful()
	}
	if b.bytes > smallReplyBytes && !b.isLarge {
		select {
		case b.large <- struct{}{}:
			b.isLarge = true
		case <-ctx.Done():
			b.err = context.Cause(ctx)
		}
	}
	return b.err == nil
}

// keepMostUseful halves the reply. It keeps each provider and each of its protocols for as long as possible, so that a filter or a rule
// against one provider still finds the others.
func (b *replyBuilder) keepMostUseful() {
	ordered, _ := selection.Choose(b.results, selection.Query{})
	b.bytes, b.omitted = 0, selection.Truncated
	b.results = slices.DeleteFunc(slices.Clone(ordered), func(r find.ProviderResult) bool { // lookups may be reading the old slice
		if b.bytes+sizeOf(&r) > maxReplyBytes/2 {
			return true
		}
		b.bytes += sizeOf(&r)
		return false
	})
}

func (b *replyBuilder) release() {
	if b.isLarge {
		<-b.large
	}
}
