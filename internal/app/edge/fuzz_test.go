package edge_test

import (
	"bytes"
	"flag"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/alloctest"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

var (
	fuzzMethods = []string{"Revoke", "RevokeBatch", "Block", "Unblock", "Check", "CheckBatch", "Explain", "Status"}
	fuzzTypes   = []string{
		"application/json", "application/proto", "application/grpc-web+proto",
		"application/grpc-web+json",
	}
)

// Whatever body a method gets, it succeeds or refuses without an internal error, and its allocations are bounded by the
// size of the body.
//
//fuzz:executions 400
func FuzzCalls(f *testing.F) {
	fx := apitest.Start(f)
	token := fx.Mint(devissuer.Params{Sub: "alice", Sid: "s1"})

	// The seeds are the requests of the test scripts, and some binary and large ones.
	scripts, err := os.ReadFile("testdata/requests.txt")
	if err != nil {
		f.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?m)^([A-Z][A-Za-z]+) (\{.*?\}) (=>|!!)`).FindAllSubmatch(scripts, -1) {
		for i, method := range fuzzMethods {
			if method == string(m[1]) && len(m[2]) < 1000 {
				f.Add(byte(i), byte(0), bytes.ReplaceAll(m[2], []byte("$A"), []byte(token)))
			}
		}
	}
	binary, err := proto.Marshal(apitest.Request(f, "Check", `{"claims":{"iss":"i","a":[1,"x",null,{"b":true}]}}`))
	if err != nil {
		f.Fatal(err)
	}
	const revokeBatch, check byte = 1, 4            // indexes in fuzzMethods
	const asJSON, asProto, asGRPCWeb byte = 0, 1, 2 // indexes in fuzzTypes
	f.Add(check, asProto, binary)
	f.Add(check, asGRPCWeb, append([]byte{0, 0, 0, 0, byte(len(binary))}, binary...))
	f.Add(check, asJSON, []byte(`{"claims":{"a":[`+strings.Repeat(`0,`, 3000)+`0]}}`))
	f.Add(revokeBatch, asJSON, []byte(`{"items":[`+strings.Repeat(`{},`, 999)+`{}]}`))

	seen, calls := map[bool]bool{}, 0
	f.Cleanup(func() {
		// The seeds together must get a success and a refusal. A fuzzing worker or a single input need not.
		if flag.Lookup("test.fuzz").Value.String() == "" && calls > 10 && len(seen) < 2 {
			f.Errorf("%d calls had the outcomes %v, want both success and refusal", calls, seen)
		}
	})

	f.Fuzz(func(t *testing.T, method, typ byte, body []byte) {
		calls++
		name := fuzzMethods[int(method)%len(fuzzMethods)]
		content := fuzzTypes[int(typ)%len(fuzzTypes)]
		r := httptest.NewRequest(http.MethodPost, "http://localhost/"+revokdv1connect.RevocationServiceName+"/"+name,
			bytes.NewReader(body))
		r.Header.Set("Content-Type", content)
		w := httptest.NewRecorder()
		w.Body.Grow(1 << 20) // so that the recorder's allocations do not count
		spent := alloctest.Bytes(func() { fx.Server.ServeHTTP(w, r) })

		// In a Struct, two bytes can decode to a hundred. The constant covers a batch with 1000 errors and audit lines,
		// and what the node allocates in the background.
		const fixedAllowance = 5<<20 + 64<<10 + alloctest.Refills
		if spent > fixedAllowance+uint64(len(body))*100 {
			t.Errorf("%s allocates %d bytes for a body of %d, want at most 5 MiB plus 100 times the body",
				name, spent, len(body))
		}

		answer, err := io.ReadAll(w.Result().Body)
		if err != nil {
			t.Fatal(err)
		}
		// The gRPC statuses 13 and 2 are Internal and Unknown. They are tolerated only for broken gRPC-Web framing.
		web := strings.HasPrefix(content, "application/grpc-web")
		switch {
		case w.Code >= 500 || bytes.Contains(answer, []byte("grpc-status: 13")) ||
			bytes.Contains(answer, []byte("grpc-status: 2\r")):
			badFraming := bytes.Contains(answer, []byte("envelope")) || bytes.Contains(answer, []byte("protocol error"))
			if !web || !badFraming {
				t.Errorf("%s = %d %q for %q, want no internal error", name, w.Code, answer, body)
			}
		case w.Code == http.StatusOK && !web:
			seen[true] = true
		case w.Code == http.StatusBadRequest:
			seen[false] = true
		}
	})
}
