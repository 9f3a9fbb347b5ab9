package process

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Tracing is on with --trace-endpoint, or if the OTEL_ variables have an endpoint and do not disable it. Validate
// rejects a malformed endpoint or sample ratio, without quoting a password.
func TestTracingNeedsValidEndpointAndSampleRatio(t *testing.T) {
	for _, c := range []struct {
		cfg     TraceConfig
		env     map[string]string
		enabled bool
		refused string // how the error of Validate begins; empty: no error
	}{
		{},
		{cfg: TraceConfig{Endpoint: "http://127.0.0.1:4318"}, enabled: true},
		{env: map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://c:4318"}, enabled: true},
		{env: map[string]string{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://c:4318/v1/traces", "OTEL_TRACES_EXPORTER": "otlp"}, enabled: true},
		{env: map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://c:4318", "OTEL_TRACES_EXPORTER": "none"}},
		{env: map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://c:4318", "OTEL_SDK_DISABLED": "true"}},
		{env: map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://c:4318", "OTEL_SDK_DISABLED": "TRUE"}},
		{cfg: TraceConfig{Sample: "0.5"}},

		{cfg: TraceConfig{Endpoint: "127.0.0.1:4318"}, enabled: true, refused: "--trace-endpoint: malformed"},
		{cfg: TraceConfig{Endpoint: "grpc://127.0.0.1:4317"}, enabled: true, refused: "--trace-endpoint: malformed"},
		{cfg: TraceConfig{Endpoint: "http://user:secret@c:4318"}, enabled: true, refused: "--trace-endpoint: malformed"},
		{cfg: TraceConfig{Sample: "1.5"}, refused: "--trace-sample: out of range"},
		{cfg: TraceConfig{Sample: "-0.1"}, refused: "--trace-sample: out of range"},
		{cfg: TraceConfig{Sample: "NaN"}, refused: "--trace-sample: out of range"},
		{cfg: TraceConfig{Sample: "all"}, refused: "--trace-sample: out of range"},
	} {
		c.cfg.Getenv = func(name string) string { return c.env[name] }
		if got := c.cfg.enabled(); got != c.enabled {
			t.Errorf("enabled() of %+v with the environment %v = %t, want %t", c.cfg, c.env, got, c.enabled)
		}

		err := c.cfg.Validate()
		asExpected := err == nil
		if c.refused != "" {
			asExpected = err != nil && strings.HasPrefix(err.Error(), c.refused)
		}
		leaksPassword := err != nil && strings.Contains(err.Error(), "secret")
		if !asExpected || leaksPassword {
			t.Errorf("Validate() of %+v = %v, want %q and no password", c.cfg, err, c.refused)
		}
	}
}

// Export errors are logged at most once a minute, with the number of those that were suppressed.
func TestTraceErrorsAreLoggedOnceAMinute(t *testing.T) {
	var out bytes.Buffer
	now := time.Second
	log := hclog.New(&hclog.LoggerOptions{Output: &out})
	e := &traceErrorHandler{log: log, monotonicNow: func() time.Duration { return now }}
	// Report one error a second. Those after 0, 60 and 120 s are logged, and the 59 between two of them are suppressed.
	for range 121 {
		e.Handle(errors.New("away"))
		now += time.Second
	}

	got := strings.Count(out.String(), "spans cannot be sent")
	if got != 3 || !strings.Contains(out.String(), "left_out_before=59") {
		t.Errorf("121 errors in two minutes give %d warnings, want 3, with left_out_before=59:\n%s", got, out.String())
	}
}

// If a part of OTEL_RESOURCE_ATTRIBUTES is malformed, all of it is ignored with a warning. OTEL_SERVICE_NAME still
// applies.
func TestMalformedResourceAttributesAreIgnored(t *testing.T) {
	// The table maps the variable to the expected attribute "team". A "zone" without a value is malformed.
	for attributes, want := range map[string]string{"team=shop,zone=a": "shop", "team=shop,zone": "", "": ""} {
		t.Setenv("OTEL_RESOURCE_ATTRIBUTES", attributes)
		t.Setenv("OTEL_SERVICE_NAME", "logout")
		logged := new(strings.Builder)
		r := (&TraceConfig{}).envResource(t.Context(), hclog.New(&hclog.LoggerOptions{Output: logged}))

		team, _ := r.Set().Value("team")
		name, _ := r.Set().Value("service.name")
		if team.AsString() != want || name.AsString() != "logout" {
			t.Errorf("envResource with %q has the team %q and the service %q, want %q and logout",
				attributes, team.AsString(), name.AsString(), want)
		}
		if malformed := attributes == "team=shop,zone"; strings.Contains(logged.String(), "malformed") != malformed {
			t.Errorf("envResource with %q logs %q, want a warning: %t", attributes, logged, malformed)
		}
	}
}
