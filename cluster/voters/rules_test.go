package voters

// rule is a bit set of safety rules. Tests disable a rule to check that they notice its absence.
type rule uint

const (
	ruleSameHash        rule = 1 << iota // an acknowledgement counts only in the configuration it was given under
	ruleBootstrap                        // every node of the first list must accept it
	ruleOneChange                        // acceptors check that a list differs by one change
	ruleCatchUp                          // a new voter must catch up before it counts
	ruleSettle                           // the voters must catch up with each other before the next change
	rulePersist                          // adopted lists and promises must be durable
	ruleIncarnation                      // replies count only from the data directory that is listed for a voter
	ruleSilent                           // a voter with a new data directory must catch up before it votes
	ruleCatchUpEnough                    // a silent voter must catch up with enough voters to overlap every majority
	ruleCatchUpSameList                  // catching up counts only with voters that have adopted the current list
	ruleQuorumRemains                    // a removal must leave a majority of non-silent voters
	ruleFence                            // a node that is in two lists with the same number stops voting
	ruleUnrelatedList                    // a list that shares no voter is adopted only if most of its voters use it
)

// rules names each safety rule, and says what goes wrong without it.
var rules = []struct {
	rule
	name, what string
}{
	{ruleSameHash, "voters-hash", "acknowledgements count under any list of voters"},
	{ruleBootstrap, "voters-bootstrap", "whoever has seen enough nodes makes the first list"},
	{ruleOneChange, "voters-one-change", "a list may differ from the last one in two names"},
	{ruleCatchUp, "voters-catch-up", "a new voter counts before it has caught up"},
	{ruleSettle, "voters-settle", "the next change need not wait for the last one to settle"},
	{rulePersist, "voters-persist", "lists and promises are not written to disk"},
	{ruleIncarnation, "voters-incarnation", "a voter that lost its disk counts as before"},
	{ruleSilent, "voters-silent", "a new incarnation votes at once"},
	{ruleCatchUpEnough, "voters-others", "a new incarnation need not catch up with enough others"},
	{ruleCatchUpSameList, "voters-recorded", "the others it catches up with need not have recorded it"},
	{ruleQuorumRemains, "voters-left", "a removal may leave too few that vote"},
	{ruleFence, "voters-fence", "two lists of one number both go on"},
	{ruleUnrelatedList, "voters-stands", "a list of other directories is believed whoever follows it"},
}

// disableRules switches off in m the rules that s runs without. A Machine has switches only where the known bug
// voters-rules has planted them: see mutants_test.go.
func (s *simulation) disableRules(m *Machine) {
	for _, r := range rules {
		if s.disabled&r.rule != 0 {
			any(m).(interface{ disable(rule string) }).disable(r.name)
		}
	}
}
