// Package notready gives codes to the reasons why a node is not ready, so that no program has to parse their messages.
package notready

import (
	"slices"
	"strings"
)

// The codes of the reasons that have their own remedy. Nodes send them to each other, so they never change.
const (
	NoGossip          = "no_gossip"
	APIAddress        = "api_address"
	GossipKey         = "gossip_key"
	FingerprintKey    = "fingerprint_key"
	OldAddress        = "old_address"
	NoFirstVoters     = "no_first_voters"
	FirstVoterMissing = "first_voter_missing"
	ClaimNames        = "claim_names"
	NewNodeClaimNames = "new_node_claim_names"
	NoQuorum          = "no_quorum"
	Restored          = "restored"
	DataLost          = "data_lost"
	NoStream          = "no_stream"
	UnusedData        = "unused_data"
)

// Codes lists all codes, from the least to the most specific. NoStream follows those whose remedy is accept-loss,
// because a node that gossips is not lost.
var Codes = []string{
	NoGossip, APIAddress, GossipKey, FingerprintKey, OldAddress, NoFirstVoters, FirstVoterMissing, ClaimNames,
	NewNodeClaimNames, NoQuorum, Restored, DataLost, NoStream, UnusedData,
}

// KnownVoters begins the message for [Restored]. Package voters reports only text, so the node tells it by this.
const KnownVoters = "a majority of the voters that are known: "

// Reason says why a node is not ready.
type Reason struct {
	Code    string // may be empty
	Message string
	Names   []string // the hosts or nodes that the remedy applies to
}

// The public API of packages node and cluster has only the messages. They set these functions to provide the codes.
var (
	OfNode   func(node any) []Reason    // takes a *node.Node; see its method Ready
	OfGossip func(members any) []Reason // takes a *cluster.Members; see its method Trouble
)

// New returns a reason with a code.
func New(code, message string, names ...string) Reason { return Reason{code, message, names} }

// Plain returns a reason without a code.
func Plain(message string) Reason { return Reason{Message: message} }

// Because appends the messages of causes to that of r, with sep between them. The most specific code wins.
func (r Reason) Because(causes []Reason, sep string) Reason {
	for _, c := range causes {
		if slices.Index(Codes, c.Code) > slices.Index(Codes, r.Code) {
			r.Code, r.Names = c.Code, c.Names
		} else if c.Code == r.Code {
			r.Names = slices.Compact(slices.Concat(r.Names, c.Names))
		}
	}
	return New(r.Code, r.Message+strings.Join(Messages(causes), sep), r.Names...)
}

// Messages returns the message of each reason.
func Messages(reasons []Reason) (messages []string) {
	for _, r := range reasons {
		messages = append(messages, r.Message)
	}
	return messages
}

// VotersDown is the error of a change that would leave the nodes without a quorum. It names the voters that are down.
type VotersDown []string

func (e VotersDown) Error() string { return "these voters are down: " + strings.Join(e, ", ") }
