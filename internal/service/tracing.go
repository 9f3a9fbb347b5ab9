package service

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
)

// spanStartKey is the context key for the time at which the span of a write began.
type spanStartKey struct{}

// startSpan begins the span of a write. Many people may read traces, so a span holds no claim, no caller name and no
// string from the request. Of the caller's trace headers only traceparent is used.
func (w *Writer) startSpan(ctx context.Context, by *Call) (_ context.Context, end func(error)) {
	if w.cfg.Tracer == nil {
		return ctx, func(error) {}
	}

	ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": by.Trace})
	name := by.Method
	began := time.Now()
	attributes := []attribute.KeyValue{attribute.String("revokd.request", by.ID)} // the same id as in the audit log
	if by.Service != "" {
		name = by.Service + "/" + by.Method
		attributes = append(attributes, attribute.String("rpc.system", "connect_rpc"),
			attribute.String("rpc.service", by.Service), attribute.String("rpc.method", by.Method))
	}

	ctx, span := w.cfg.Tracer.Start(ctx, name,
		trace.WithSpanKind(trace.SpanKindServer), trace.WithTimestamp(began), trace.WithAttributes(attributes...))
	return context.WithValue(ctx, spanStartKey{}, began), func(err error) {
		code := string(refusal.Of(err).Code)
		span.SetAttributes(attribute.String("revokd.code", code))
		if err != nil {
			span.SetStatus(codes.Error, code)
		}
		span.End()
	}
}

// tracePhases sets opts.Timing so that the node measures the phases of a write, if the trace is sampled. Call end after
// the write: it adds a span for each phase.
func (w *Writer) tracePhases(
	ctx context.Context, opts *node.WriteOptions,
) (end func(requests int, r *Receipt, err error)) {
	span := trace.SpanFromContext(ctx)
	if !span.IsRecording() {
		return func(int, *Receipt, error) {}
	}

	timing := new(node.Timing)
	began := time.Now()
	opts.Timing = timing
	return func(requests int, r *Receipt, err error) {
		span.SetAttributes(attribute.Int("revokd.requests", requests),
			attribute.Int("revokd.confirmed", len(r.Confirmed)),
			attribute.Int("revokd.unconfirmed", len(r.Unconfirmed)))

		// Each phase begins where the one before it has ended. The first unfinished phase gets the error.
		from, _ := ctx.Value(spanStartKey{}).(time.Time)
		for _, phase := range []struct {
			name  string
			ended time.Duration // since began; 0: the phase has not ended
		}{{"validate", timing.Validated}, {"journal commit", timing.Durable}, {"quorum ack", timing.Confirmed}} {
			if phase.ended == 0 && err == nil {
				continue // an earlier call with the same idempotency key has done this phase
			}
			_, child := w.cfg.Tracer.Start(ctx, phase.name, trace.WithTimestamp(from))
			if phase.ended == 0 {
				child.SetStatus(codes.Error, string(refusal.Of(err).Code))
				child.End()
				return
			}
			from = began.Add(phase.ended)
			child.End(trace.WithTimestamp(from))
		}
	}
}
