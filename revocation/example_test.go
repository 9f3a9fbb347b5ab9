package revocation_test

import (
	"fmt"

	"github.com/revokd/revokd/revocation"
)

func ExampleReasons() {
	fmt.Println(revocation.Reasons()[revocation.ReasonPasswordChanged])
	// Output: password-changed
}
