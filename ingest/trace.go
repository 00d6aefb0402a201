package ingest

import (
	"context"
	"fmt"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
)

// span starts a tracing span for an operation on a publisher or an ad. The caller must call endSpan.
func (i *Ingester) span(ctx context.Context, name, key string, of fmt.Stringer) (context.Context, trace.Span) {
	ctx, span := i.tracer.Start(ctx, name)
	if span.IsRecording() {
		span.SetAttributes(attribute.Stringer("signpost."+key, of))
	}
	return ctx, span
}

// endSpan ends a span, and marks it as failed if err is not nil.
func endSpan(s trace.Span, err error) {
	if err != nil {
		s.SetStatus(codes.Error, err.Error())
	}
	s.End()
}
