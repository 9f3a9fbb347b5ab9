package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-logr/stdr"
	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/revokd/revokd/internal/shared/clock"
)

// TraceConfig configures the export of spans for writes over OTLP/HTTP. The zero value defers to the standard OTEL_
// variables; without those, tracing is off.
type TraceConfig struct {
	Endpoint string // URL of the receiver; /v1/traces is appended if it has no path
	// Sample is the fraction of writes, from 0 to 1, to trace if the caller has made no sampling decision. If it is
	// empty, OTEL_TRACES_SAMPLER applies or, without that variable, defaultSampleRatio.
	Sample string

	// Getenv replaces os.Getenv in tests, if it is not nil. The OpenTelemetry SDK still reads the real environment.
	Getenv func(string) string

	// Shutdown is how long to wait for the export of the last spans. It defaults to traceShutdownTimeout, and only
	// tests set it.
	Shutdown time.Duration
}

const (
	defaultSampleRatio    = 0.01
	traceShutdownTimeout  = 5 * time.Second
	traceErrorLogInterval = time.Minute // the minimum interval between warnings about failed exports
)

func (c *TraceConfig) getenv(name string) string {
	if c.Getenv != nil {
		return c.Getenv(name)
	}
	return os.Getenv(name)
}

// enabled reports whether c or the OTEL_ variables ask for traces.
func (c *TraceConfig) enabled() bool {
	if c.Endpoint != "" {
		return true
	}
	exporter := cmp.Or(c.getenv("OTEL_TRACES_EXPORTER"), "otlp")
	return exporter == "otlp" && !strings.EqualFold(c.getenv("OTEL_SDK_DISABLED"), "true") &&
		(c.getenv("OTEL_EXPORTER_OTLP_ENDPOINT") != "" || c.getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") != "")
}

// Validate checks the settings. The error names the flag.
func (c *TraceConfig) Validate() error {
	if c.Endpoint != "" {
		u, err := url.Parse(c.Endpoint)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" ||
			u.User != nil || u.RawQuery != "" || u.Fragment != "" {
			return errors.New("--trace-endpoint: malformed: want a URL such as http://127.0.0.1:4318; " +
				"credentials belong into OTEL_EXPORTER_OTLP_HEADERS")
		}
	}

	if c.Sample != "" {
		if f, err := strconv.ParseFloat(c.Sample, 64); err != nil || !(f >= 0 && f <= 1) {
			return errors.New("--trace-sample: out of range: 0 to 1, such as 0.01")
		}
	}
	return nil
}

// Start sets up the span exporter. The tracer is nil if tracing is off. end sends the remaining spans, with a short
// timeout. Start does not connect to the collector; an unreachable one is logged later, by the global error handler of
// OpenTelemetry, which Start replaces.
func (c *TraceConfig) Start(
	ctx context.Context, node, version string, log hclog.Logger,
) (_ trace.Tracer, end func(), _ error) {
	if !c.enabled() {
		return nil, func() {}, nil
	}

	// Create the exporter. Without an Endpoint, it takes its URL from the OTEL_ variables.
	var options []otlptracehttp.Option
	if c.Endpoint != "" {
		u, err := url.Parse(c.Endpoint)
		if err != nil {
			return nil, nil, errors.New("--trace-endpoint: malformed")
		}
		if u.Path == "" || u.Path == "/" {
			u.Path = "/v1/traces"
		}
		options = append(options, otlptracehttp.WithEndpointURL(u.String()))
	}
	exporter, err := otlptracehttp.New(ctx, options...)
	if err != nil {
		return nil, nil, fmt.Errorf("--trace-endpoint: %w", err)
	}

	// Describe this node as the source of the spans.
	source, err := resource.New(ctx,
		resource.WithAttributes(
			attribute.String("service.name", "revokd"),
			attribute.String("service.instance.id", node),
			attribute.String("service.version", version),
		),
		resource.WithTelemetrySDK())
	if err != nil {
		return nil, nil, fmt.Errorf("--trace-endpoint: %w", err)
	}
	// Attributes from the environment override the defaults.
	if source, err = resource.Merge(source, c.envResource(ctx, log)); err != nil {
		return nil, nil, fmt.Errorf("--trace-endpoint: %w", err)
	}

	// The queue has room for 2048 spans, or for OTEL_BSP_MAX_QUEUE_SIZE. Further spans are dropped, so that a write
	// never waits.
	providerOptions := []sdktrace.TracerProviderOption{sdktrace.WithResource(source), sdktrace.WithBatcher(exporter)}
	if c.Sample != "" || c.getenv("OTEL_TRACES_SAMPLER") == "" {
		fraction := defaultSampleRatio
		if c.Sample != "" {
			fraction, _ = strconv.ParseFloat(c.Sample, 64) // checked by Validate
		}
		providerOptions = append(providerOptions,
			sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(fraction))))
	}

	otel.SetErrorHandler(&traceErrorHandler{log: log, monotonicNow: clock.System().Mono})
	log.Info("writes are traced")
	provider := sdktrace.NewTracerProvider(providerOptions...)
	return provider.Tracer("github.com/revokd/revokd"), func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cmp.Or(c.Shutdown, traceShutdownTimeout))
		defer cancel()
		if err := provider.Shutdown(ctx); err != nil {
			log.Warn("spans were lost when the node stopped", "error", err)
		}
	}, nil
}

// RedirectTraceLog replaces the internal logger of OpenTelemetry, which writes text straight to stderr.
func RedirectTraceLog(to stdr.StdLogger) { otel.SetLogger(stdr.New(to)) }

// envResource returns the resource attributes from the environment. The OpenTelemetry specification requires that a
// malformed OTEL_RESOURCE_ATTRIBUTES is reported and ignored.
func (c *TraceConfig) envResource(ctx context.Context, log hclog.Logger) *resource.Resource {
	r, err := resource.New(ctx, resource.WithFromEnv())
	if err == nil {
		return r
	}

	log.Warn("OTEL_RESOURCE_ATTRIBUTES is malformed and ignored: want key=value,key=value")
	if name := c.getenv("OTEL_SERVICE_NAME"); name != "" {
		return resource.NewSchemaless(attribute.String("service.name", name))
	}
	return nil
}

// traceErrorHandler logs the errors of the OpenTelemetry SDK at most once per traceErrorLogInterval. An unreachable
// collector causes one every few seconds.
type traceErrorHandler struct {
	log          hclog.Logger
	monotonicNow func() time.Duration // reads the monotonic clock

	mu         sync.Mutex    // guards the fields below
	lastLogged time.Duration // monotonic time of the last warning; 0 if there was none
	suppressed int           // errors that were not logged since then
}

// Handle implements [otel.ErrorHandler].
func (e *traceErrorHandler) Handle(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()

	now := e.monotonicNow()
	if e.lastLogged != 0 && now-e.lastLogged < traceErrorLogInterval {
		e.suppressed++
		return
	}

	e.log.Warn("spans cannot be sent", "error", err, "left_out_before", e.suppressed)
	e.lastLogged = max(1, now)
	e.suppressed = 0
}
