package token_test

import (
	"fmt"

	"github.com/revokd/revokd/token"
)

func Example_maxEarly() {
	fmt.Println(token.MaxEarly)
	// Output: 1m0s
}
