package edge_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/testkit/apitest"
	envoy "github.com/revokd/revokd/proto/revokd/envoy/v1"
)

// tinyValues is a request body that consists of the smallest values of its format.
type tinyValues struct {
	name, kind string
	body       []byte
}

// tinyBodies returns the bodies with n values for a route: one for each format, and for each list in its message.
func tinyBodies(path string, n int) []tinyValues {
	all := []tinyValues{{"JSON", "application/json", []byte(`{"tokens":[` + strings.Repeat("{},", n/2) + "{}]}")}}
	var input protoreflect.MessageDescriptor
	stream := false
	name := protoreflect.FullName(strings.ReplaceAll(path[1:], "/", "."))
	if d, _ := protoregistry.GlobalFiles.FindDescriptorByName(name); path == gateway.EnvoyPath {
		input = new(envoy.CheckRequest).ProtoReflect().Descriptor()
	} else if m, ok := d.(protoreflect.MethodDescriptor); ok {
		input = m.Input()
		stream = m.IsStreamingClient() || m.IsStreamingServer()
	} else if strings.HasPrefix(path, "/grpc.") { // their descriptors are registered under other names
		stream = !strings.HasSuffix(path, "/Check")
	} else if path != "/v1/sync" {
		form := tinyValues{"form", apitest.FormType, []byte(strings.Repeat("a&", n))}
		if strings.HasPrefix(path, "/oauth2/") || strings.HasPrefix(path, "/console") {
			return []tinyValues{form}
		}
		return append(all, form)
	}

	for name, body := range tinyLists(input, n, 4) {
		all = append(all, tinyValues{name, "application/proto", body})
	}
	for i := range all {
		if b := &all[i]; stream {
			b.kind = strings.Replace(b.kind, "/", "/connect+", 1)
			b.body = append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(b.body))), b.body...)
		}
	}
	return all
}

// tinyLists returns, for each list and map within a message, the message with n empty elements there.
func tinyLists(d protoreflect.MessageDescriptor, n, depth int) map[string][]byte {
	found := map[string][]byte{}
	for i := 0; d != nil && depth > 0 && i < d.Fields().Len(); i++ {
		f := d.Fields().Get(i)
		tag := protowire.AppendTag(nil, f.Number(), protowire.BytesType)
		if f.IsList() || f.IsMap() {
			found[string(f.FullName())] = bytes.Repeat(append(tag, 0), n)
			continue
		}
		for name, inner := range tinyLists(f.Message(), n, depth-1) {
			found[name] = protowire.AppendBytes(slices.Clone(tag), inner)
		}
	}
	return found
}

// recorder accepts deadlines, which streams and downloads set.
type recorder struct{ *httptest.ResponseRecorder }

func (recorder) SetReadDeadline(time.Time) error  { return nil }
func (recorder) SetWriteDeadline(time.Time) error { return nil }

// Every route that reads a body counts its values before it decodes them. It refuses a body with too many values, and
// one whose decoded values would exceed Limits.Total. Either refusal allocates only a few times the body's size.
//
// The test is not parallel, because it measures the allocations of the process.
func TestEveryRouteLimitsValuesBeforeDecoding(t *testing.T) {
	routes, err := os.ReadFile("testdata/routes")
	if err != nil {
		t.Fatal(err)
	}
	const total = 400_000   // bytes; more than any body here
	const overBudget = 4000 // values; allowed in a request, but at 128 bytes each they exceed total
	f := apitest.Start(t, func(c *apitest.Setup) { c.API.Limits.Total = total })

	bodiesRead := 0
	for line := range strings.Lines(string(routes)) {
		method := strings.Fields(line)[0]
		path := strings.Replace(strings.Fields(line)[1], "/console", "/console/", 1)
		tooMany := server.ValuesOfMany + 10
		if strings.Contains(line, " body=1048576 ") { // takes no batch
			tooMany = 5 * server.ValuesOfOne
		}
		for _, n := range []int{overBudget, tooMany} {
			for _, b := range tinyBodies(path, n) {
				body := bytes.NewReader(b.body)
				verb := strings.Replace(method, "*", http.MethodPost, 1)
				r := httptest.NewRequestWithContext(t.Context(), verb, path, body)
				r.Host = "localhost"
				r.RemoteAddr = apitest.LocalAddr
				r.ProtoMajor = 2
				r.Header.Set("Content-Type", b.kind)
				var before, after runtime.MemStats
				w := recorder{httptest.NewRecorder()}
				runtime.ReadMemStats(&before)
				f.Server.ServeHTTP(w, r)
				runtime.ReadMemStats(&after)
				what := fmt.Sprintf("%s, %s with %d values", path, b.name, n)

				// Growing buffers take about 4 times the body without a sync.Pool. Decoding takes 50 and more.
				if took := after.TotalAlloc - before.TotalAlloc; took > uint64(12*len(b.body)+2<<20) {
					t.Errorf("%s: a body of %d bytes allocates %d, want at most 2 MiB plus 12 times its size",
						what, len(b.body), took)
				}

				// If the route has read the body, its refusal must name the limit.
				limit := "at most "
				switch {
				case body.Len() == len(b.body),
					n == overBudget && path == gateway.EnvoyPath: // a proxy is not refused for load
					continue
				case n == overBudget:
					limit = fmt.Sprint(total, " bytes for all requests")
				}
				bodiesRead++
				if !strings.Contains(w.Body.String(), limit) {
					t.Errorf("request to %s = %d %.300q, want the limit %q", what, w.Code, w.Body, limit)
				}
			}
		}
	}

	if pending := f.Gauge("pending_bytes"); pending != 0 || bodiesRead < 100 {
		t.Errorf("pending_bytes = %v after %d bodies were read, want 0 after at least 100", pending, bodiesRead)
	}
}
