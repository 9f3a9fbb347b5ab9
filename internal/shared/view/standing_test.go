package view

import (
	"slices"
	"testing"
)

func TestTogetherMakesEachCheckOnce(t *testing.T) {
	calls := make([]int, 2*maxTogether+1)
	Together(len(calls), func(i int) { calls[i]++ })
	if slices.Min(calls) != 1 || slices.Max(calls) != 1 {
		t.Errorf("the checks are made %v times, want once each", calls)
	}
}

func TestTogetherPassesPanicOn(t *testing.T) {
	defer func() {
		if p := recover(); p != "bug" {
			t.Errorf("recover() = %v, want the panic of a check", p)
		}
	}()
	Together(2, func(int) { panic("bug") })
}
