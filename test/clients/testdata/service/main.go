// Command service is a minimal user of the Go client. test/compat also builds it with the client of an earlier commit.
//
//	service ADDR
//
// It follows a node, prints "ready", and answers each line of its input with one line: "check
// TOKEN" with the verdict, "revoke TOKEN" with the outcome or an error.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/token"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Addrs: os.Args[1:]})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Ready(ctx); err != nil {
		return err
	}
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		what, raw, _ := strings.Cut(lines.Text(), " ")
		if what == "revoke" {
			receipt, err := c.RevokeToken(ctx, raw)
			fmt.Println(receipt.Outcome, err)
			continue
		}
		claims, err := token.ParseUnverified(raw)
		if err != nil {
			return err
		}
		fmt.Println(c.Check(claims).Status)
	}
	return nil
}
