// Copy copies an executable, so that the tests do not need cp.
//
//	go run copy.go FROM TO
package main

import (
	"log"
	"os"
)

func main() {
	program, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	if err := os.WriteFile(os.Args[2], program, 0o755); err != nil {
		log.Fatal(err)
	}
}
