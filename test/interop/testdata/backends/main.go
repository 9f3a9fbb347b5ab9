// This application is as lenient as go-jose and common habits allow. It prints its address, and answers with the user
// of any token that it can find and verify. Its argument is the secret.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

func user(r *http.Request) string {
	texts := append(r.Header["Authorization"], r.URL.Query()["access_token"]...)
	for _, line := range r.Header["Sec-Websocket-Protocol"] {
		texts = append(texts, strings.Split(line, ",")...)
	}
	for _, c := range r.CookiesNamed("session") {
		texts = append(texts, c.Value)
	}
	if _, password, ok := r.BasicAuth(); ok {
		texts = append(texts, password)
	}
	for _, text := range texts {
		for _, word := range []string{"Bearer ", "Bearer", "Acme ", `"`} {
			// ParseSigned drops white space, and also reads the serialisation in JSON.
			signed, err := jose.ParseSigned(strings.ReplaceAll(text, word, ""), []jose.SignatureAlgorithm{jose.HS256})
			if err != nil {
				continue
			}
			var claims struct{ Sub string }
			if payload, err := signed.Verify([]byte(os.Args[1])); err == nil && json.Unmarshal(payload, &claims) == nil {
				return claims.Sub
			}
		}
	}
	return ""
}

func main() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(listener.Addr())
	log.Fatal(http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, user(r))
	})))
}
