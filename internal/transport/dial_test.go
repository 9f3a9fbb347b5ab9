package transport

import (
	"context"
	"net"
	"net/http"
	"testing"
)

func TestCloseEndsDials(t *testing.T) {
	began, ended := make(chan struct{}), make(chan error)
	tr := New(nil, func(ctx context.Context, _, _ string) (net.Conn, error) {
		close(began)
		<-ctx.Done()
		return nil, ctx.Err()
	})
	go func() {
		_, err := (&http.Client{Transport: tr}).Get("http://127.0.0.1:1")
		ended <- err
	}()
	<-began
	if err := tr.Close(); err != nil {
		t.Error(err)
	}
	if err := <-ended; err == nil {
		t.Error("the call has succeeded")
	}
}
