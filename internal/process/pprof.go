package process

import (
	"net"
	"net/http"
	"net/http/pprof"

	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// maxConcurrentProfiles limits the profiles that are made at once.
const maxConcurrentProfiles = 2

// Profiles returns the handler of /debug/pprof/, which answers only requests for a loopback address.
func Profiles() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)

	slots := make(chan struct{}, maxConcurrentProfiles)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Reject DNS rebinding and cross-site requests, by which a web page could reach this port through a local
		// browser.
		host, _, err := net.SplitHostPort(r.Host)
		site := r.Header.Get("Sec-Fetch-Site")
		if err != nil || !bearer.Loopback(host) || site != "" && site != "none" && site != "same-origin" {
			http.Error(w, "profiles are for programs on this machine that use a loopback address", http.StatusForbidden)
			return
		}

		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
			mux.ServeHTTP(w, r)
		default:
			http.Error(w, "another profile is being made", http.StatusTooManyRequests)
		}
	})
}
