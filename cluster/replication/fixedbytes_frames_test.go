package replication

import (
	"bytes"
	"cmp"
	"slices"
	"time"
)

// frameExample describes an example in testdata/frames.txt.
type frameExample struct {
	name  string
	kind  frameType
	route route

	// write makes the result of newSender send the frame. It is nil if only the last release sends this form.
	write func(s *sessionEnd)
	// read lets the result of newReceiver hear the frame, and checks its effect.
	read func(s *sessionEnd, name string)
}

var frameExamples = slices.Concat(
	sessionExamples, streamExamples, scanExamples, freshnessExamples, antiEntropyExamples, leaseExamples,
)

// sessionExamples are the frames that set up a session, and those that the replica only carries.
var sessionExamples = []frameExample{
	{name: "hello/node-3", kind: frameHello, read: readHello(false)},
	{name: "hello/client-3", kind: frameHello, route: clientToNode, read: readHello(true)},
	{
		name: "hello/node-3/0.11", kind: frameHello,
		write: func(*sessionEnd) {}, // every session begins with it
		read:  readHello(false),
	},
	{
		name: "hello/client-3/0.11", kind: frameHello, route: clientToNode,
		write: func(*sessionEnd) {},
		read:  readHello(true),
	},
	{
		name: "keys", kind: frameKeys,
		write: func(s *sessionEnd) { s.Step(s.now, SetKeys{Keys: bytes.Repeat([]byte("k"), 130)}) },
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("Outputs.Keys", s.out.Keys, []Keys{{pairSession, "sender", bytes.Repeat([]byte("k"), 130)}})
		},
	},
	{
		name: "voters/voter", kind: frameVoters, route: nodeToClient,
		write: func(s *sessionEnd) { s.setVoters(exampleVoters, true) },
		read:  readVoters(true),
	},
	{
		name: "voters/no-voter", kind: frameVoters, route: nodeToClient,
		write: func(s *sessionEnd) { s.setVoters(exampleVoters, false) },
		read:  readVoters(false),
	},
	{name: "pace/batched", kind: framePace, write: writePace(true), read: readPace(true)},
	{name: "pace/prompt", kind: framePace, write: writePace(false), read: readPace(false)},
	{
		name: "signer", kind: frameSigner,
		write: func(s *sessionEnd) {
			s.gossip.serial = 5000
			s.announcePublicKey(s.peer)
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			signer := cmp.Or(s.peer.gossipPeer, new(gossipPeer))
			s.want("the key", signer.key, signingKey("sender").Public())
			s.want("the serial", signer.serial, 5000)
		},
	},
	{
		name: "control", kind: frameControl,
		write: func(s *sessionEnd) { s.Step(s.now, SendControl{pairSession, []byte("opaque")}) },
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("Outputs.Control", s.out.Control, []Control{{pairSession, "sender", []byte("opaque")}})
		},
	},
}

func readHello(client bool) func(*sessionEnd, string) {
	return func(s *sessionEnd, name string) {
		s.hear(name)
		s.want("gotHello", s.peer.gotHello, true)

		// The replica does not keep all fields, so decode them again.
		in := reader{b: s.file.Bytes(s.t, name)}
		_, content, _ := in.next()
		s.want("hello()", content.hello(), hello{
			version: 3, keyID: exampleKeyID, name: "sender", incarnation: exampleIncarnation, boot: exampleBoot,
			client: client,
		})
	}
}

func readVoters(votes bool) func(*sessionEnd, string) {
	return func(s *sessionEnd, name string) {
		s.hear(name)
		s.want("the voters", s.voters, exampleVoters)
		s.want("isVoter", s.peer.isVoter, votes)
	}
}

func writePace(batched bool) func(*sessionEnd) {
	return func(s *sessionEnd) { s.batching.acceptsBatched = batched }
}

func readPace(batched bool) func(*sessionEnd, string) {
	return func(s *sessionEnd, name string) {
		s.hear(name)
		s.want("batching.acceptsBatched", s.peer.batching.acceptsBatched, batched)
	}
}

// streamExamples are the frames that push, pull and acknowledge records.
var streamExamples = []frameExample{
	{
		name: "origin/writing", kind: frameOrigin,
		write: func(s *sessionEnd) { s.queueOrigin(s.peer, s.writing) },
		read:  readOwnOrigin,
	},
	{
		name: "origin/ended", kind: frameOrigin,
		write: func(s *sessionEnd) { s.queueOrigin(s.peer, s.ended) },
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("the local index", entryAt(s.peer.localIndex, senderEnded), receiverEnded)
			s.want("Sealed", s.ended.Sealed, 700)
			s.want("Expires", s.ended.Expires, 1_800_003_600)
		},
	},
	{
		name: "vector", kind: frameVector,
		write: func(s *sessionEnd) {
			s.markChangedNow(s.writing)
			s.markChangedNow(s.ended)
			s.sendVectorNow(s.peer)
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("applied", s.peer.applied, []uint64{receiverWriting: 300, receiverEnded: 700})
			s.want("durable", s.peer.durable, []uint64{receiverWriting: 290, receiverEnded: 690})
		},
	},
	{
		name: "records", kind: frameRecords,
		write: func(s *sessionEnd) {
			s.writeRecords()
			s.fillRecords(&s.message, s.peer, s.writing, 301, 302)
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.wantStored(MakeDot(receiverWriting, 301), MakeDot(receiverWriting, 302))
		},
	},
	{
		name: "define", kind: frameDefine,
		write: func(s *sessionEnd) { s.fillDefinition(&s.message, s.peer, '1') },
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("the definition", string(s.store.Definition('1')), definitionA)
		},
	},
	{
		name: "await/record", kind: frameAwait,
		write: func(s *sessionEnd) { s.sendFsyncRequest(s.peer, s.writing, 299) },
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("acksOwed", s.peer.acksOwed, []uint64{receiverWriting: 299})
		},
	},
	{
		name: "await/vector", kind: frameAwait,
		write: func(s *sessionEnd) { s.sendFsyncRequest(s.peer, s.writing, 0) },
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("vectorDue", s.peer.vectorDue, true)
		},
	},
	{
		name: "pull", kind: framePull,
		write: func(s *sessionEnd) {
			s.ended.applied = 500
			s.peer.applied = []uint64{senderEnded: 600}
			s.fetchMissingRecords(s.ended)
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("pulls", s.peer.pulls, []pullRequest{{index: receiverEnded, next: 501, to: 600}})
		},
	},
	{
		name: "log-floor", kind: frameLogFloor,
		write: func(s *sessionEnd) { s.message.logFloor(s.ended) },
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("logStart", s.peer.logStart, []uint64{receiverEnded: 651})
		},
	},
}

func readOwnOrigin(s *sessionEnd, name string) {
	s.hear(name)
	s.want("the local index", entryAt(s.peer.localIndex, senderWriting), receiverWriting)
	s.want("writerSession", s.writing.writerSession, PeerID(pairSession))
}

// scanExamples are the frames of a scan.
var scanExamples = []frameExample{
	{
		name: "scan", kind: frameScan,
		write: func(s *sessionEnd) {
			s.peer.applied = []uint64{senderEnded: 800}
			s.scan = &scan{parts: []*scanPart{{from: exampleScanFrom, to: exampleScanTo}}}
			s.runScan()
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			served := cmp.Or(s.peer.servedScan, new(servedScan))
			s.want("the id", served.id, exampleID)
			s.want("the first key", served.from, exampleScanFrom)
			s.want("the last key", served.to, exampleScanTo)
		},
	},
	{
		name: "scan-begin/accepted", kind: frameScanBegin,
		write: serveScan,
		read: func(s *sessionEnd, name string) {
			part := s.awaitScan()
			s.hear(name)
			s.want("accepted", part.accepted, true)
			s.want("the vector", part.vector, []VectorEntry{{receiverWriting, 300}, {receiverEnded, 700}})
		},
	},
	{
		name: "scan-begin/refused", kind: frameScanBegin,
		write: func(s *sessionEnd) {
			s.cfg.Scans = 0
			serveScan(s)
		},
		read: func(s *sessionEnd, name string) {
			part := s.awaitScan()
			s.hear(name)
			s.want("the request is given up", part.peer == nil, true)
		},
	},
	{
		name: "scanned", kind: frameScanned,
		write: serveScan,
		read: func(s *sessionEnd, name string) {
			part := s.awaitScan()
			s.hear("scan-begin/accepted", name)
			s.wantCopied()
			s.want("the scan resumes after recordB", recordB.Key().less(part.from), true)
		},
	},
	{
		name: "early", kind: frameEarly,
		write: func(s *sessionEnd) {
			s.store.early = func(*Record) bool { return true }
			serveScan(s)
		},
		read: func(s *sessionEnd, name string) {
			part := s.awaitScan()
			s.hear("scan-begin/accepted", name)
			s.wantCopied()
			s.want("the key at which the scan resumes", part.from, exampleScanFrom)
		},
	},
	{
		name: "window", kind: frameWindow,
		write: func(s *sessionEnd) {
			s.peer.scanReceived = 1_000_000 - 2
			s.hear("scanned")
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("scanAcked", s.peer.scanAcked, 1_000_000)
		},
	},
	{
		name: "scan-end", kind: frameScanEnd,
		write: serveScan,
		read: func(s *sessionEnd, name string) {
			part := s.awaitScan()
			s.hear("scan-begin/accepted", name)
			s.want("done", part.done, true)
		},
	},
}

func serveScan(s *sessionEnd) { s.hear("scan") }

// freshnessExamples are the frames of probes and quorum reads.
var freshnessExamples = []frameExample{
	{
		name: "probe", kind: frameProbe,
		write: func(s *sessionEnd) { s.maybeProbe(s.peer, 0) },
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("probesToAnswer", s.peer.probesToAnswer, []uint64{exampleID})
		},
	},
	{
		name: "answer", kind: frameAnswer,
		write: func(s *sessionEnd) {
			s.setVoters(exampleVoters, true)
			s.advanceFreshAsOf("third", s.now.Mono-250*time.Millisecond)
			for key := range uint64(198) {
				s.hold(testRecord(key, 0))
			}
			s.now.Guarded = 1_800_000_001_000
			s.peer.probesToAnswer = []uint64{exampleID}
			s.fillProbeAnswers(&s.message, s.peer)
		},
		read: readAnswer(200),
	},
	{
		name: "want-read", kind: frameWantRead, route: clientToNode,
		write: func(s *sessionEnd) {
			s.reads.begun = exampleID
			s.runClientRead(s.peer)
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("reads.clientRead", s.peer.reads.clientRead, exampleID)
		},
	},
	{
		name: "read", kind: frameRead, route: nodeToClient,
		write: func(s *sessionEnd) {
			s.hear("want-read")
			s.completeReads(s.reads.begun)
			s.fillReadReply(&s.message, s.peer)
		},
		read: func(s *sessionEnd, name string) {
			s.peer.reads.requested = exampleID
			s.hear(name)
			s.want("reads.completed", s.peer.reads.completed, exampleID)
		},
	},
}

func readAnswer(records uint64) func(*sessionEnd, string) {
	return func(s *sessionEnd, name string) {
		s.setVoters(exampleVoters, true)
		s.peer.probes = []probe{{id: exampleID, sentAt: s.now.Mono}}
		s.hear("voters/voter", name)
		s.updateFreshness(s.peer)

		s.want("the peer's wall clock", s.now.Wall+s.peer.clockOffset, int64(1_800_000_004_000))
		s.want("expiryClock", s.peer.expiryClock, int64(1_800_000_001_000))
		s.want("the staleness relative to the sender", s.now.Mono-s.View("sender"), time.Duration(0))
		s.want("the staleness relative to the third node", s.now.Mono-s.View("third"), 250*time.Millisecond)
		s.want("recordCount", s.peer.recordCount, records)
	}
}

// antiEntropyExamples are the frames of anti-entropy, between nodes and with a client. They also pin how the hashes of
// a Merkle tree are computed: two releases that disagree on that would find differences for ever.
var antiEntropyExamples = []frameExample{
	{
		name: "compare", kind: frameCompare,
		write: func(s *sessionEnd) {
			s.peer.applied = []uint64{senderWriting: 280, senderEnded: 700}
			s.ended.comparedSeq = 701 // unchanged since the last comparison, so all its records are included
			s.beginComparison()
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.wantBounds(s.servedTree, []uint64{receiverWriting: 280, receiverEnded: MaxNumber})
		},
	},
	{
		name: "hashes/top-level", kind: frameHashes,
		write: func(s *sessionEnd) {
			s.hear("compare")
			s.runComparison()
		},
		read: func(s *sessionEnd, name string) {
			s.hold(recordA, recordB)
			c := s.compare()
			s.hear(name)
			s.want("peerHashes", c.peerHashes, c.top[:])
		},
	},
	{
		name: "hashes/leaves", kind: frameHashes,
		write: func(s *sessionEnd) { s.sendNextBranch(s.compare()) },
		read: func(s *sessionEnd, name string) {
			s.hold(recordA, recordB, recordC)
			s.servedTree = s.newTree()
			s.hear(name)
			s.wantReply(frameLeaf, recordC)
		},
	},
	{
		name: "leaf/wants-reply", kind: frameLeaf,
		write: func(s *sessionEnd) { s.sendLeaf(s.peer, s.newTree(), exampleLeaf, true) },
		read:  readLeaf(recordA, recordB),
	},
	{
		name: "leaf/reply", kind: frameLeaf,
		write: func(s *sessionEnd) { s.sendLeaf(s.peer, s.newTree(), exampleLeaf, false) },
		read:  readLeaf(),
	},
	{
		name: "compare-end", kind: frameCompareEnd,
		write: func(s *sessionEnd) {
			s.servedTree = s.newTree()
			s.hear("hashes/leaves")
		},
		read: func(s *sessionEnd, name string) {
			s.compare().differingNodes = nil
			s.hear(name)
			s.want("the comparison has ended", s.comparison == nil, true)
		},
	},
	{
		name: "want-round", kind: frameWantRound, route: clientToNode,
		write: func(s *sessionEnd) {
			s.peer.lastAnswerID, s.caughtUp = 1, true
			s.runClientComparison()
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.want("round.waiting", s.peer.round.waiting, true)
		},
	},
	{
		name: "round", kind: frameRound, route: nodeToClient,
		write: func(s *sessionEnd) {
			s.clientRounds.count = exampleID - 1
			s.hear("want-round")
			s.runClientRound()
		},
		read: func(s *sessionEnd, name string) {
			s.hear(name)
			s.wantBounds(s.clientRounds.tree, []uint64{receiverWriting: 300, receiverEnded: 700})
		},
	},
	{
		name: "branch", kind: frameBranch, route: clientToNode,
		write: func(s *sessionEnd) { s.requestRepair(s.compare()) },
		read: func(s *sessionEnd, name string) {
			s.hold(recordA, recordB, recordC)
			s.serveRound()
			s.hear(name)
			s.wantReply(frameRepair, recordC)
		},
	},
	{
		name: "repair", kind: frameRepair, route: nodeToClient,
		write: func(s *sessionEnd) {
			s.serveRound()
			s.clientRounds.tree.leaves[exampleLeaf]++ // so that it differs from the client's
			s.hear("branch")
		},
		read: func(s *sessionEnd, name string) {
			s.compare()
			s.hear(name)
			s.wantCopied()
		},
	},
}

func readLeaf(reply ...Record) func(*sessionEnd, string) {
	return func(s *sessionEnd, name string) {
		s.compare()
		s.hear(name)
		s.wantCopied()
		s.wantReply(frameLeaf, reply...)
	}
}

// wantBounds checks which records a Merkle tree includes.
func (s *sessionEnd) wantBounds(tree *merkleTree, maxSeqs []uint64) {
	s.t.Helper()
	if tree == nil {
		s.t.Fatalf("after receive(%s), there is no Merkle tree, want one", s.heard)
	}
	s.want("the id", tree.id, exampleID)
	s.want("expiryHorizon", tree.expiryHorizon, exampleHorizon)
	s.want("maxSeqs", tree.maxSeqs, maxSeqs)
}
