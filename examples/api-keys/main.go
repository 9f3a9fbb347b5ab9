// Command api-keys is a service whose API keys are rows in PostgreSQL. It keeps the rows in memory, and a changed or
// deleted key ends in all its processes. docs/guide/api-keys.md explains it.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdhttp"
)

// apiKey is a row of api_keys.
type apiKey struct {
	ID                  int64
	User, Tenant, Scope string
}

type service struct {
	db      *pgxpool.Pool
	revoked *client.Client
	keys    *client.Rows[apiKey]
}

func (s *service) load(ctx context.Context, secret string) (k apiKey, claims client.Match, err error) {
	err = s.db.QueryRow(ctx, "SELECT id, user_id, tenant_id, scope FROM api_keys WHERE hash = sha256($1)",
		[]byte(secret)).Scan(&k.ID, &k.User, &k.Tenant, &k.Scope)
	return k, client.Match{"api_key_id": k.ID, "sub": k.User, "tenant_id": k.Tenant}, err
}

// withKey calls next with the row of the request's key.
func (s *service) withKey(next func(http.ResponseWriter, *http.Request, apiKey)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		key, err := s.keys.Get(r.Context(), strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
		switch {
		case errors.Is(err, pgx.ErrNoRows):
			http.Error(w, "no such key", http.StatusUnauthorized)
		case err != nil:
			failed(w, err)
		default:
			next(w, r, key)
		}
	}
}

func show(w http.ResponseWriter, _ *http.Request, key apiKey) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(key)
}

func (s *service) delete(w http.ResponseWriter, r *http.Request, key apiKey) {
	ctx := context.WithoutCancel(r.Context()) // a caller that goes away must not stop the revocation
	_, err := s.db.Exec(ctx, "DELETE FROM api_keys WHERE id = $1", key.ID)
	if err == nil {
		_, err = s.revoked.Revoke(ctx, client.Match{"api_key_id": key.ID, "sub": key.User}) // after the commit
	}
	if err != nil {
		failed(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func failed(w http.ResponseWriter, err error) {
	log.Print(err)
	revokdhttp.RefusalOf(err).Write(w) // 503 only if a retry may help
}

func run(addr string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // for the start
	defer cancel()
	var s service
	if s.db, err = pgxpool.New(context.Background(), ""); err != nil { // reads PGHOST, PGUSER and the like
		return err
	}
	defer s.db.Close()
	if s.revoked, err = client.Open(ctx, client.Config{}); err != nil { // reads REVOKD_URL
		return err
	}
	defer s.revoked.Close()
	if err := s.revoked.Ready(ctx); err != nil {
		return err
	}
	if s.keys, err = client.NewRows(s.revoked, client.RowsConfig[apiKey]{Load: s.load}); err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("GET /key", s.withKey(show))
	mux.Handle("DELETE /key", s.withKey(s.delete))
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	log.Print("http://", listener.Addr())
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	stopped, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(stopped, func() { _ = server.Close() })
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: api-keys HOST:PORT")
	}
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}
