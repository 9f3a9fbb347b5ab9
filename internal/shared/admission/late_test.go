package admission

import "testing"

// Late asks the attached function at each call. A write without a deadline is never late.
func TestLate(t *testing.T) {
	if Late(t.Context()) {
		t.Error("Late(a context without a deadline) = true, want false")
	}

	var passed bool
	ctx := WithLate(t.Context(), func() bool { return passed })
	for _, passed = range []bool{false, true} {
		if got := Late(ctx); got != passed {
			t.Errorf("Late() = %t, want %t as the function says", got, passed)
		}
	}
}
