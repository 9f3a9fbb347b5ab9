//go:build long && unix

package chart_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/manifest"
)

const someKey = "--set=jwt.keyFiles={jwt.key}"

// environment returns the variables of the first node of the release revokd, as the kubelet expands them. A variable
// from a ConfigMap has the name of its key as its value.
func environment(t *testing.T, args ...string) map[string]string {
	t.Helper()
	set := render(t, "revokd", append(args, someKey)...)["StatefulSet/revokd"]
	fields := map[any]string{"metadata.name": "revokd-0", "metadata.namespace": "auth", "status.podIP": "10.0.0.1"}

	env := map[string]string{}
	var expand []string
	for _, v := range manifest.At(t, set, "spec", "template", "spec", "containers", 0, "env").([]any) {
		name := manifest.At(t, v, "name").(string)
		if _, twice := env[name]; twice {
			t.Errorf("%q gives %s twice, which server-side apply refuses", args, name)
		}

		value, _ := v.(manifest.Object)["value"].(string)
		switch from, _ := v.(manifest.Object)["valueFrom"].(manifest.Object); {
		case from == nil:
			env[name] = strings.NewReplacer(expand...).Replace(value)
		case from["fieldRef"] != nil:
			env[name] = fields[manifest.At(t, from, "fieldRef", "fieldPath")]
		default:
			env[name] = manifest.At(t, from, "configMapKeyRef", "key").(string)
		}
		expand = append(expand, "$("+name+")", env[name])
	}
	return env
}

// A certificate has the full names of the Services and the pod, and then those of the user.
func TestChartCertificateNames(t *testing.T) {
	const (
		own = "revokd-api.auth.svc,revokd-api.auth.svc.cluster.local,revokd.auth.svc.cluster.local," +
			"revokd-0.revokd.auth.svc.cluster.local"
		host = `{"name":"REVOKD_TLS_HOST",`
		from = host + `"valueFrom":{"configMapKeyRef":{"name":"names","key":"a.example"`
	)
	for _, c := range []struct{ extraEnv, want string }{
		{"", own},
		{host + `"value":"a.example,b.example"}`, own + ",a.example,b.example"},
		{host + `"value":"\"a.example\""}`, own + ",a.example"}, // a node strips quotes only around the whole value
		{`{"name":"ZONE","value":"example"},` + host + `"value":"a.$(ZONE)"}`, own + ",a.example"},
		{`{"name":"REVOKD_NODE_NAME","value":"n1"}`, strings.Replace(own, "revokd-0", "n1", 1)},
		{from + `}}}`, own + ",a.example"},
		// Appending to these would keep a node from starting.
		{from + `,"optional":true}}}`, "a.example"},
		{host + `"value":""}`, ""},
	} {
		if got := environment(t, "--set-json=extraEnv=["+c.extraEnv+"]")["REVOKD_TLS_HOST"]; got != c.want {
			t.Errorf("extraEnv [%s] gives the names %q, want %q", c.extraEnv, got, c.want)
		}
	}

	want := strings.ReplaceAll(own, "cluster.local", "k8s.example")
	if got := environment(t, "--set=clusterDomain=k8s.example")["REVOKD_TLS_HOST"]; got != want {
		t.Errorf("clusterDomain gives the names %q, want %q", got, want)
	}
}

// In extraEnv, a reference to REVOKD_TLS_HOST gives the user's value, without the names that the chart adds.
func TestChartExpandsUsersTLSHost(t *testing.T) {
	for _, host := range []string{
		`"value":"a.example"`, `"valueFrom":{"configMapKeyRef":{"name":"names","key":"a.example"}}`,
	} {
		env := environment(t, `--set-json=extraEnv=[{"name":"REVOKD_TLS_HOST",`+host+
			`},{"name":"REVOKD_API_ADVERTISE","value":"$(REVOKD_TLS_HOST):7950"}]`)
		if got, want := env["REVOKD_API_ADVERTISE"], "a.example:7950"; got != want {
			t.Errorf("with %s the reference gives %q, want %q", host, got, want)
		}
	}

	// Without such a value it gives the name of the Service.
	env := environment(t, `--set-json=extraEnv=[{"name":"HOST","value":"$(REVOKD_TLS_HOST)"}]`)
	if got, want := env["HOST"], "revokd-api.auth.svc"; got != want {
		t.Errorf("the reference gives %q, want %q", got, want)
	}
}

// By default the node fits its records to the limit. A maxMemory that does not fit is refused.
func TestChartMaxMemory(t *testing.T) {
	const (
		own     = `"extraEnv":[{"name":"REVOKD_MAX_MEMORY","value":"100MiB"}]`
		refused = "refused"
	)
	limit := func(quantity string) string { return `"resources":{"limits":{"memory":` + quantity + `}}` }
	const stated = `,"maxMemory":"1GiB"` // as after --reuse-values
	for _, c := range []struct{ values, want string }{
		{"", ""},
		{limit(`"256Mi"`), ""},
		{limit(`"256Mi"`) + `,` + own, "100MiB"},
		{limit(`"256Mi"`) + `,"maxMemory":"128MiB"`, "128MiB"},
		{limit(`"256Mi"`) + stated + `,` + own, "100MiB"},
		{`"resources":null` + stated, "1GiB"},
		{`"resources":{"limits":null}` + stated, "1GiB"},
		{limit(`"8Gi"`) + stated, "1GiB"},
		{limit(`"1Pi"`) + stated, "1GiB"},
		{limit(`"1.25Gi"`) + stated, "1GiB"},
		{limit(`"2G"`) + stated, "1GiB"},
		{limit(`"2e9"`) + stated, "1GiB"},
		{limit(`2147483648`) + stated, "1GiB"},
		{limit(`"1279Mi"`) + stated, refused},
		{limit(`"256Mi"`) + stated, refused},
		{limit(`"0.5Gi"`) + stated, refused},
		{limit(`"1300M"`) + stated, refused},
		{limit(`"1288490188800m"`) + stated, refused}, // how Kubernetes writes 1.2Gi
		{limit(`268435456`) + stated, refused},
		{`"maxMemory":"2GiB"`, refused},
	} {
		values := filepath.Join(t.TempDir(), "values.json")
		harness.WritePublic(t, values, "{"+c.values+"}")
		if c.want == refused {
			out, err := helm("template", "revokd", chartDir, someKey, "--values", values)
			if err == nil || !strings.Contains(out+err.Error(), "set maxMemory=auto") {
				t.Errorf("{%s} gives %v, want a refusal that advises maxMemory=auto", c.values, err)
			}
		} else if got := environment(t, "--values", values)["REVOKD_MAX_MEMORY"]; got != c.want {
			t.Errorf("{%s} gives REVOKD_MAX_MEMORY=%q, want %q", c.values, got, c.want)
		}
	}
}
