// Package follow decides which node a replica follows, and when it gives that node up. A [Link] is a state machine
// without I/O, locks or a clock. Its host hands each [Event] to [Link.Step], and carries out the actions that it gets.
//
//	Idle      -Start->                     Dialing
//	Backoff   -its pause->                 Dialing
//	Dialing   -Opened->                    Streaming
//	Dialing   -Ended, or 5 s->             Backoff
//	Streaming -Ended->                     Backoff
//	Streaming -5 s of silence->            Held if no node answers, else Backoff
//	Held      -Heard->                     Streaming
//	Held      -a node answers, or 30 s->   Backoff
//	any       -Move, or a better node->    Dialing
//
// A health check asks the nodes for their staleness, and may run in any of these states. A stale replica makes one to
// find a healthy node, and a fresh one, ever more rarely, to find a nearer node.
//
// # Files
//
//	event.go     what goes in and out
//	link.go      the states of the session
//	renewal.go   the search for a node that renews the lease, which comes before any health check
//	evidence.go  when that search has shown an outage, so that checks may answer from memory
//	health.go    when a health check begins and ends
//	choose.go    the order of the nodes, and the choice after a health check
//	pace.go      how long the link waits, so that many replicas do not overload their nodes
//	outage.go    the same for a replica that is starting
package follow
