package voters

import (
	"encoding/binary"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/revokd/revokd/internal/testkit/fixedbytes"
)

// formatsFile has the bytes of a release. The values in it differ from each other, so that two fields cannot change
// places unnoticed.
const formatsFile = "testdata/formats.txt"

var (
	ann = Voter{Name: "Ann", Incarnation: countingIncarnation(0xa0)}
	bob = Voter{Name: "Bob", Incarnation: countingIncarnation(0xb0)}
	cy  = Voter{Name: "Cy", Incarnation: countingIncarnation(0xc0), Silent: true}

	adoptedList  = Config{Losses: 2, Number: 0x105, Voters: []Voter{ann, bob, cy}}
	proposedList = Config{Losses: 2, Number: 0x106, Voters: []Voter{ann, bob}}

	// Ballots, in ascending order.
	acceptedBallot = ballot{0x207, bob.Name, bob.Incarnation}
	outdatedBallot = ballot{0x208, bob.Name, bob.Incarnation}
	promisedBallot = ballot{0x209, cy.Name, cy.Incarnation}
	newBallot      = ballot{0x20a, bob.Name, bob.Incarnation}
)

func countingIncarnation(first byte) (inc Incarnation) {
	for i := range inc {
		inc[i] = first + byte(i)
	}
	return inc
}

// messageExamples are Bob's requests and Ann's answers.
var messageExamples = map[string]message{
	"hello":            sentBy(ann, message{kind: kindHello}),
	"catch-up-query":   {kind: kindCatchUpQuery, inc: bob.Incarnation, cur: adoptedList},
	"catch-up-report":  sentBy(ann, message{kind: kindCatchUpReport, caughtUpWith: 0b011}),
	"prepare":          sentBy(bob, message{kind: kindPrepare, ballot: newBallot}),
	"prepare/outdated": sentBy(bob, message{kind: kindPrepare, ballot: outdatedBallot}),
	"promise": sentBy(ann, message{
		kind: kindPromise, ballot: newBallot, priorBallot: acceptedBallot, value: proposedList,
	}),
	"accept":   sentBy(bob, message{kind: kindAccept, ballot: newBallot, value: proposedList}),
	"accepted": sentBy(ann, message{kind: kindAccepted, ballot: newBallot}),
	"nack":     sentBy(ann, message{kind: kindNack, ballot: outdatedBallot, priorBallot: promisedBallot}),
}

// sentBy returns m as a voter sends it whose list has settled.
func sentBy(sender Voter, m message) message {
	m.inc, m.cur, m.settled = sender.Incarnation, adoptedList, true
	return m
}

// stateExamples are states of Ann.
var stateExamples = map[string]durable{
	"state": {
		cur: adoptedList, settled: true, round: 0x206,
		promised: promisedBallot, accepted: acceptedBallot, value: proposedList,
	},
	"state/fenced": {cur: adoptedList, fenced: true},
}

// Each message is encoded as other releases expect it, and decoded as they mean it.
func TestMessagesHaveFixedBytes(t *testing.T) {
	file := fixedbytes.Read(t, formatsFile)
	for name, want := range messageExamples {
		t.Run(name, func(t *testing.T) {
			file.Check(t, name, want.encode())

			if got, err := decodeMessage(file.Bytes(t, name)); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("decodeMessage() = %+v, %v; want %+v", got, err, want)
			}
		})
	}
}

// A node that starts from a release's state answers that release's requests with the same bytes as it did. This pins
// what the fields are used for, such as which of the two ballots in a refusal is the promised one.
func TestAnswersHaveFixedBytes(t *testing.T) {
	file := fixedbytes.Read(t, formatsFile)
	for request, answer := range map[string]string{
		"catch-up-query":   "catch-up-report",
		"prepare":          "promise",
		"prepare/outdated": "nack",
		"accept":           "accepted",
	} {
		m, err := Open(ann, file.Bytes(t, "state"), nil, testSeed)
		if err != nil {
			t.Fatalf("Open() = %v, want nil", err)
		}
		m.Step(CaughtUp{Name: ann.Name, Incarnation: ann.Incarnation, Hash: m.Hash(), With: []Voter{ann, bob}})

		var sent [][]byte
		for _, out := range m.Step(Received{bob.Name, file.Bytes(t, request)}) {
			if send, ok := out.(Send); ok && send.To == bob.Name {
				sent = append(sent, send.Data)
			}
		}
		if len(sent) != 1 {
			t.Fatalf("Step(%s) sent %d messages to Bob, want one", request, len(sent))
		}
		file.Check(t, answer, sent[0])
	}
}

// The state and the history on disk are written as other releases expect them, and read as they mean them.
func TestStoredStateHasFixedBytes(t *testing.T) {
	file := fixedbytes.Read(t, formatsFile)
	history := restoreHistory{
		writtenBy:    ann.Incarnation,
		restoredList: Config{Losses: 1, Number: 0x104, Voters: []Voter{ann, bob}},
		formerVoters: []string{"Bob", "Dee"},
	}
	file.Check(t, "history", history.encode())

	for name, want := range stateExamples {
		file.Check(t, name, want.encode(ann.Name))

		m, err := Open(ann, file.Bytes(t, name), file.Bytes(t, "history"), testSeed)
		if err != nil {
			t.Fatalf("Open(%s) = %v, want nil", name, err)
		}
		if !reflect.DeepEqual(m.durable, want) {
			t.Errorf("Open(%s) has the state %+v, want %+v", name, m.durable, want)
		}
		if got := (restoreHistory{ann.Incarnation, m.restoredList, m.formerVoters}); !reflect.DeepEqual(got, history) {
			t.Errorf("Open(%s) has the history %+v, want %+v", name, got, history)
		}
	}
}

// A list has the same hash in all releases. Otherwise their nodes would not count each other towards a quorum.
func TestHashHasFixedBytes(t *testing.T) {
	fixedbytes.Read(t, formatsFile).Check(t, "hash", binary.BigEndian.AppendUint64(nil, adoptedList.Hash()))
}

// Each kind of message has an example, and each example in the file is used.
func TestEveryMessageHasFixedBytes(t *testing.T) {
	examples := slices.Collect(maps.Values(messageExamples))
	for name, kind := range fixedbytes.Kinds(t, "messageKind") {
		if !slices.ContainsFunc(examples, func(m message) bool { return int(m.kind) == kind }) {
			t.Errorf("messageExamples has no example of %s, want one", name)
		}
	}

	names := []string{"history", "hash"}
	names = slices.AppendSeq(names, maps.Keys(messageExamples))
	names = slices.AppendSeq(names, maps.Keys(stateExamples))
	fixedbytes.Read(t, formatsFile).CheckNames(t, names)
}
