package apitest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/server"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// RevocationPath is the URL path of RevocationService, to which a method name is appended.
const RevocationPath = "/" + revokdv1connect.RevocationServiceName + "/"

// Reply is the result of a call, independent of the protocol.
type Reply struct {
	Message proto.Message // nil with an error
	Code    string        // ok, or the Connect code
	Status  int           // HTTP status of an error; set only by Post
	Text    string        // the error message
	Detail  *revokdv1.ErrorDetail
	Confirm string // the confirmation code, if the node asks for one
	Retry   string // the Retry-After header
	Request string // the request id; set only by Post
}

// MessagesOf returns an empty request and an empty response of a method of RevocationService.
func MessagesOf(t testing.TB, method string) (req, res proto.Message) {
	t.Helper()
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(revokdv1connect.RevocationServiceName + "." + method))
	if err != nil {
		t.Fatal(err)
	}

	m := d.(protoreflect.MethodDescriptor)
	fresh := func(d protoreflect.MessageDescriptor) proto.Message {
		mt, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
		if err != nil {
			t.Fatal(err)
		}
		return mt.New().Interface()
	}
	return fresh(m.Input()), fresh(m.Output())
}

// Request parses the JSON request of a method of RevocationService.
func Request(t testing.TB, method, body string) proto.Message {
	t.Helper()
	req, _ := MessagesOf(t, method)
	if err := protojson.Unmarshal([]byte(body), req); err != nil {
		t.Fatalf("parsing the request of %s: %v, want valid JSON for it", method, err)
	}
	return req
}

// Post sends JSON with a plain HTTP client, as curl does. method is a method of RevocationService, or "Service/Method"
// for another service.
func (f *Fixture) Post(method, body string) Reply {
	f.Helper()
	path := "/" + revokdv1connect.RevocationServiceName + "/" + method
	if strings.Contains(method, "/") {
		path = "/revokd.v1." + method
	}

	res, err := f.HTTP.Post(f.URL+path, "application/json", strings.NewReader(body))
	if err != nil {
		f.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		f.Fatal(err)
	}
	return f.ReadJSON(method, res, b)
}

// ReadJSON decodes the response to a JSON call. b is its body.
func (f *Fixture) ReadJSON(method string, res *http.Response, b []byte) Reply {
	f.Helper()
	f.NoSecrets(method+" answers", string(b))
	if res.StatusCode == http.StatusOK {
		_, m := MessagesOf(f, method)
		if err := protojson.Unmarshal(b, m); err != nil {
			f.Fatalf("%s returns %s, want its response message: %v", method, b, err)
		}
		return Reply{Message: m, Code: "ok", Request: res.Header.Get(server.HeaderRequestID)}
	}

	// Anything else is a Connect error. Its first detail is an ErrorDetail, and a second may be a Confirmation.
	var e struct {
		Code, Message string
		Details       []struct{ Debug json.RawMessage }
	}
	if err := json.Unmarshal(b, &e); err != nil {
		f.Fatalf("%s returns %d %s, want a Connect error", method, res.StatusCode, b)
	}
	r := Reply{
		Code: e.Code, Status: res.StatusCode, Text: e.Message, Detail: new(revokdv1.ErrorDetail),
		Retry: res.Header.Get("Retry-After"), Request: res.Header.Get(server.HeaderRequestID),
	}
	if len(e.Details) > 0 {
		if err := protojson.Unmarshal(e.Details[0].Debug, r.Detail); err != nil {
			f.Fatal(err)
		}
	}
	if kind := r.Detail.GetKind(); (kind == "confirm" || kind == "withdrawal") && len(e.Details) > 1 {
		var c revokdv1.Confirmation
		if err := protojson.Unmarshal(e.Details[1].Debug, &c); err != nil {
			f.Fatal(err)
		}
		r.With(&c)
	}
	return r
}

// Client returns a generated client that uses the fixture's HTTP client.
func (f *Fixture) Client(options ...connect.ClientOption) revokdv1connect.RevocationServiceClient {
	return revokdv1connect.NewRevocationServiceClient(f.HTTP, f.URL, options...)
}

// H2C returns a client that speaks HTTP/2 without TLS.
func (f *Fixture) H2C() *http.Client {
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	tr := &http.Transport{Protocols: p}
	f.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr}
}

// ViaConnect returns a function like [Fixture.Post] that calls through c.
func (f *Fixture) ViaConnect(c revokdv1connect.RevocationServiceClient) func(method, body string) Reply {
	return func(method, body string) Reply {
		f.Helper()
		req := Request(f, method, body)
		switch method {
		case "Revoke":
			return invoke(f, c.Revoke, req)
		case "RevokeBatch":
			return invoke(f, c.RevokeBatch, req)
		case "Block":
			return invoke(f, c.Block, req)
		case "Unblock":
			return invoke(f, c.Unblock, req)
		case "Rotate":
			return invoke(f, c.Rotate, req)
		case "Check":
			return invoke(f, c.Check, req)
		case "CheckBatch":
			return invoke(f, c.CheckBatch, req)
		case "Explain":
			return invoke(f, c.Explain, req)
		case "Status":
			return invoke(f, c.Status, req)
		}
		f.Fatalf("ViaConnect got the method %s, want one that it lists", method)
		return Reply{}
	}
}

func invoke[Q, A any](f *Fixture, fn func(context.Context, *connect.Request[Q]) (*connect.Response[A], error), req proto.Message) Reply {
	f.Helper()
	q, ok := any(req).(*Q)
	if !ok {
		f.Fatalf("the request is a %T, want a %T", req, q)
	}

	res, err := fn(f.Context(), connect.NewRequest(q))
	if err != nil {
		return f.ConnectError(err)
	}
	return Reply{Message: any(res.Msg).(proto.Message), Code: "ok"}
}

// ConnectError converts the error of a Connect client to a Reply.
func (f *Fixture) ConnectError(err error) Reply {
	f.Helper()
	f.NoSecrets("an error", err.Error())
	r := Reply{Code: connect.CodeOf(err).String(), Text: err.Error(), Detail: new(revokdv1.ErrorDetail)}
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		r.Text = coded.Message()
		r.Retry = coded.Meta().Get("Retry-After")
		for _, d := range coded.Details() {
			if v, err := d.Value(); err == nil {
				r.With(v)
			}
		}
	}
	return r
}

// With stores an error detail in the reply.
func (r *Reply) With(m proto.Message) {
	switch m := m.(type) {
	case *revokdv1.ErrorDetail:
		r.Detail = m
	case *revokdv1.Confirmation:
		r.Confirm = m.GetCode()
	}
}

// Field returns a field of the reply by its path in JSON, such as rule.kind; "" if it is not there.
func (r Reply) Field(path string) string {
	b, err := protojson.Marshal(r.Message)
	if err != nil {
		return "error: " + err.Error()
	}
	var v any
	if err := json.Unmarshal(b, &v); err != nil {
		return "error: " + err.Error()
	}

	for name := range strings.SplitSeq(path, ".") {
		switch e := v.(type) {
		case map[string]any:
			v = e[name]
		case []any:
			var i int
			if _, err := fmt.Sscan(name, &i); err != nil || i >= len(e) {
				return ""
			}
			v = e[i]
		default:
			return ""
		}
	}

	if list, ok := v.([]any); ok {
		var parts []string
		for _, e := range list {
			parts = append(parts, fmt.Sprint(e))
		}
		return strings.Join(parts, ",")
	}
	if v == nil {
		return ""
	}
	return fmt.Sprint(v)
}

// ErrorOf returns only the error of a call.
func ErrorOf[A any](_ *connect.Response[A], err error) error { return err }

// CheckPath is the URL path of the method Check.
const CheckPath = revokdv1connect.RevocationServiceCheckProcedure

// Stream opens a RevokeStream.
func (f *Fixture) Stream() *connect.BidiStreamForClient[revokdv1.RevokeStreamRequest, revokdv1.RevokeStreamResponse] {
	c := revokdv1connect.NewRevocationServiceClient(f.H2C(), f.URL)
	return c.RevokeStream(f.Context())
}

// Timestamp converts Unix milliseconds to a protobuf timestamp.
func Timestamp(ms int64) *timestamppb.Timestamp { return timestamppb.New(time.UnixMilli(ms)) }

// LogOut revokes a token, and fails the test if that is refused.
func (f *Fixture) LogOut(t testing.TB, token string) {
	t.Helper()
	const path = RevocationPath + "Revoke"
	if res, body := f.Send(http.MethodPost, path, "application/json", `{"token":"`+token+`"}`); res.StatusCode != 200 {
		t.Fatalf("Revoke = %s %s, want 200", res.Status, body)
	}
}
