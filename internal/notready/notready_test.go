package notready

import (
	"reflect"
	"testing"
)

func TestMostSpecificCodeWins(t *testing.T) {
	causes := []Reason{New(DataLost, "a", "n2"), Plain("b"), New(DataLost, "c", "n3"), New(NoGossip, "d", "host")}
	got, want := New(NoQuorum, "why: ").Because(causes, ", "), New(DataLost, "why: a, b, c, d", "n2", "n3")
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
