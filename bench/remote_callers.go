package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/valyala/fasthttp"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

type apiClient = revokdv1connect.RevocationServiceClient

// checks makes the calls of Check about the probes.
type checks struct {
	probes *probes
	now    time.Time
}

func (q checks) payload(i int) []byte {
	return fmt.Appendf(nil, `{"iss":%q,"sub":"user","jti":%q,"iat":%d,"exp":%d}`,
		issuer, q.probes.keys[i&probeMask], q.now.Unix()-60, q.now.Unix()+3*3600)
}

func (q checks) request(i int) *revokdv1.CheckRequest {
	return &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: q.payload(i)}}
}

// judge returns an error for a wrong verdict.
func (q checks) judge(i int, got revokdv1.Verdict) error {
	want := revokdv1.Verdict_VERDICT_ACTIVE
	if q.probes.want[i&probeMask] {
		want = revokdv1.Verdict_VERDICT_REVOKED
	}
	if got != want {
		return fmt.Errorf("%v instead of %v", got, want)
	}
	return nil
}

// jsonClient returns the generated client on net/http. secure may be nil.
func jsonClient(url string, secure *tls.Config, http2 bool) apiClient {
	t := &http.Transport{MaxIdleConnsPerHost: 64, TLSClientConfig: secure.Clone(), ForceAttemptHTTP2: http2}
	return revokdv1connect.NewRevocationServiceClient(&http.Client{Transport: t}, url, connect.WithProtoJSON())
}

func (q checks) byConnect(ctx context.Context, clients ...apiClient) func(worker, i int) error {
	return func(worker, i int) error {
		i += worker * 7919
		res, err := clients[worker%len(clients)].Check(ctx, connect.NewRequest(q.request(i)))
		if err != nil {
			return err
		}
		return q.judge(i, res.Msg.GetVerdict())
	}
}

func (q checks) byGRPC(ctx context.Context, url string) []caller {
	var clients []apiClient
	for range connections {
		clients = append(clients, revokdv1connect.NewRevocationServiceClient(
			h2c(), url, connect.WithGRPC(), connect.WithReadMaxBytes(16<<20)))
	}
	batch := func(worker, i int) error {
		i = i*100 + worker*7919
		req := new(revokdv1.CheckBatchRequest)
		for j := range 100 {
			req.Items = append(req.Items, q.request(i+j))
		}
		res, err := clients[worker%len(clients)].CheckBatch(ctx, connect.NewRequest(req))
		for j := 0; err == nil && j < len(res.Msg.GetResults()); j++ {
			err = q.judge(i+j, res.Msg.GetResults()[j].GetResponse().GetVerdict())
		}
		return err
	}
	return []caller{{checkByGRPC, 0, q.byConnect(ctx, clients...)}, {"revokd CheckBatch of 100, gRPC", 100, batch}}
}

// byFastHTTP calls Check with fasthttp and encoding/json. Like go-redis, fasthttp reads and writes in the goroutine
// of its caller, where net/http has two further ones for each connection.
func (q checks) byFastHTTP(url string, secure *tls.Config) func(worker, i int) error {
	post := poster(url, revokdv1connect.RevocationServiceCheckProcedure, secure)
	return func(worker, i int) error {
		i += worker * 7919
		body, _ := json.Marshal(struct { // bytes cannot fail
			Payload []byte `json:"payload"`
		}{q.payload(i)})
		var answer struct {
			Verdict string `json:"verdict"`
		}
		if err := post(body, &answer); err != nil {
			return err
		}
		return q.judge(i, revokdv1.Verdict(revokdv1.Verdict_value[answer.Verdict]))
	}
}

// poster returns a function that posts JSON with fasthttp, and decodes the answer. secure may be nil.
func poster(url, path string, secure *tls.Config) func(body []byte, answer any) error {
	_, addr, _ := strings.Cut(url, "://")
	client, target := &fasthttp.HostClient{Addr: addr, IsTLS: secure != nil, TLSConfig: secure}, url+path
	return func(body []byte, answer any) error {
		req, res := fasthttp.AcquireRequest(), fasthttp.AcquireResponse()
		defer fasthttp.ReleaseRequest(req)
		defer fasthttp.ReleaseResponse(res)
		req.SetRequestURI(target)
		req.Header.SetMethod(http.MethodPost)
		req.Header.SetContentType("application/json")
		req.SetBodyRaw(body)
		if err := client.Do(req, res); err != nil {
			return err
		}
		if res.StatusCode() != http.StatusOK {
			return fmt.Errorf("status %d: %s", res.StatusCode(), res.Body())
		}
		return json.Unmarshal(res.Body(), answer)
	}
}
