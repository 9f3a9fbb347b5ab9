package replication

import "time"

const exampleLeaseID = 7000

// leaseExamples are the frames that grant and end leases, and those that make a write wait for their holders.
var leaseExamples = []frameExample{
	{
		name: "want-lease", kind: frameWantLease, route: clientToNode,
		write: func(s *sessionEnd) {
			s.caughtUp, s.lease.id = true, exampleLeaseID
			s.maybeProbe(s.peer, 0)
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("the request", s.peer.leaseRequest, leaseRequest{probeID: exampleID, id: exampleLeaseID})
		},
	},
	{
		name: "lease", kind: frameLease, route: nodeToClient,
		write: func(s *sessionEnd) {
			s.lease.until = s.now.Mono + 2*time.Second
			s.hear("want-lease", "probe")
		},
		read: func(s *sessionEnd, name string) {
			s.peer.probes = []probe{{id: exampleID}}
			s.hear(name)
			s.want("the lease", s.peer.probes[0].lease, 2*time.Second)
			s.want("clients", s.peer.clients, 1)
		},
	},
	{
		name: "renewal", kind: frameRenewal, route: clientToNode,
		write: func(s *sessionEnd) {
			s.lease.id, s.lease.term = exampleLeaseID, Term{600 * time.Millisecond, LimitExpired}
			s.cfg.ProbeEvery, s.lease.renewal.roundTrip = time.Second, 130*time.Millisecond
			s.startedAt = s.now.Mono - time.Minute
			s.maybeProbe(s.peer, 0)
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("the renewal", s.peer.renewal, renewal{200 * time.Millisecond, LeaseTime, 130 * time.Millisecond})
		},
	},
	{
		name: "term", kind: frameTerm, route: nodeToClient,
		write: func(s *sessionEnd) {
			s.lease.until = s.now.Mono + 2*time.Second
			s.takeLapse(lapse{}, lapseNews{credential: s.peer.credential})
			s.hear("renewal", "want-lease", "probe")
		},
		read: func(s *sessionEnd, name string) {
			s.lease.id, s.peer.probes = exampleLeaseID, []probe{{id: exampleID, leaseID: exampleLeaseID}}
			s.hear(name)
			s.want("Term()", s.Term(), Term{600 * time.Millisecond, LimitExpired})
			s.want("the quorum", s.peer.probes[0].quorum, 2*time.Second)
		},
	},
	{
		name: "lapse/at-a-node", kind: frameLapse,
		write: func(s *sessionEnd) {
			s.noteLapse(&process{processID: processID{credential: "app"}})
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("Lapses()", s.Lapses(), []Lapse{{Credential: "app"}})
			s.want("the end for young processes", s.grants.lapses["app"].youngUntil, s.steady()+lapseFor)
		},
	},
	{
		name: "lapse/at-a-sidecar", kind: frameLapse, route: nodeToClient,
		write: func(s *sessionEnd) {
			s.peer.credential = "sidecars"
			s.relayLapse(lapseNews{credential: "app", atSidecar: true, sidecars: "sidecars"})
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("Lapses()", s.Lapses(), []Lapse{{Credential: "app"}})
			s.want("the end for young processes", s.grants.lapses["app"].youngUntil, time.Duration(0))
		},
	},
	{
		name: "recall", kind: frameRecall, route: nodeToClient,
		write: func(s *sessionEnd) {
			s.grant(holderID{id: exampleLeaseID}, LeaseTime, fullTerm).peer = s.peer
			s.recallHolders()
		},
		read: func(s *sessionEnd, name string) {
			s.lease.until = s.now.Mono + LeaseTime
			s.hear(name)
			s.want("the end of the lease", s.lease.until, never)
		},
	},
	{
		name: "release", kind: frameRelease, route: clientToNode,
		write: func(s *sessionEnd) {
			s.lease.releasing = []uint64{exampleLeaseID}
			s.runLease()
		},
		read: func(s *sessionEnd, name string) {
			h := s.grant(holderID{id: exampleLeaseID}, LeaseTime, fullTerm)
			s.hear(name)
			s.want("state", h.state, leaseReleased)
		},
	},
	{
		name: "want-confirm", kind: frameWantConfirm,
		write: writeProgress(func(o *origin, _ *progress) { o.confirms[beside].begun = 299 }),
		read:  readProgress(progress{confirm: exchange{wanted: 299}}),
	},
	{
		name: "confirm", kind: frameConfirm,
		write: writeProgress(func(o *origin, s *progress) { o.confirms[below].done, s.confirm.wanted = 298, 298 }),
		read:  readProgress(progress{confirm: exchange{received: 298}}),
	},
	{
		name: "want-approval", kind: frameWantApproval,
		write: writeProgress(func(o *origin, _ *progress) { o.approval.asked = 297 }),
		read:  readProgress(progress{approval: exchange{wanted: 297}}),
	},
	{
		name: "approve", kind: frameApprove,
		write: writeProgress(func(o *origin, s *progress) { o.approval.done, s.approval.wanted = 289, 289 }),
		read:  readProgress(progress{approval: exchange{received: 289}}),
	},
	{
		name: "holders", kind: frameHolders,
		write: func(s *sessionEnd) {
			s.peer.boot, s.quietUntil = exampleBoot, s.now.Mono+LeaseWait
			s.grant(s.nodeID(s.peer), LeaseTime, fullTerm).peer = s.peer
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("quiet", s.peer.quiet, true)
			s.want("the holders", s.peer.holders, []holderID{{"receiver", exampleBoot}})
		},
	},
	{
		name: "held", kind: frameHeld, route: nodeToClient,
		write: func(s *sessionEnd) {
			s.announceHold(s.now.Mono - heldAfter)
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("HeldAt()", s.HeldAt(), s.now.Mono)
		},
	},
}

func writeProgress(prepare func(*origin, *progress)) func(*sessionEnd) {
	return func(s *sessionEnd) {
		s.peer.isVoter, s.awaited = true, []*origin{s.writing}
		prepare(s.writing, s.peer.progressOf(s.writing))
	}
}

func readProgress(want progress) func(*sessionEnd, string) {
	return func(s *sessionEnd, name string) {
		s.hear(name)
		s.want("the progress", *s.peer.progressOf(s.writing), want)
	}
}
