package client

import "time"

// Status describes a replica.
type Status struct {
	Name      string // in the lists that nodes show: see [Config.Name]
	Ready     bool   // the first sync has ended, and in Filter mode the filter has arrived
	Node      string // address of the node in use; empty if there is none
	Since     time.Time
	Sessions  uint64 // replication sessions started so far
	Records   int    // approximate in Filter mode
	Bytes     int64  // memory used by records
	BytesIn   uint64
	Voters    []VoterStatus
	QuorumAge time.Duration // staleness with respect to a quorum; the largest Duration if never synced
	AllAge    time.Duration
	RTT       time.Duration
	Behind    uint64        // records that the node has and this replica still lacks
	LastError error         // why the last session ended or failed to begin
	Filter    *FilterStatus // nil in Full mode

	// Lease is "full", "short" or "none". Without one, each check asks the nodes.
	Lease string
	// LeaseLimit says why the lease is short or withheld, and is otherwise empty:
	//
	//	expired  a lease of the same credential has recently run out
	//	late     this process keeps answering late
	//	new      it has just started, and others with its credential have ended at that age
	//	crowded  the node has too many holders
	//	frozen   it runs on AWS Lambda, and takes none
	LeaseLimit string
}

// FilterStatus has the counters of Filter mode.
type FilterStatus struct {
	Filtered  uint64 // records in the filter
	Recent    int    // records received since the filter was built
	AsOf      time.Time
	Refreshed uint64 // filters that replaced an older one
	Doubts    uint64 // checks that the filter could not answer
	Asks      uint64 // calls to nodes that these checks caused
}

// VoterStatus reports how far a replica lags behind one voter.
type VoterStatus struct {
	Name string
	Age  time.Duration // staleness with respect to the voter; the largest Duration if never synced
}

// Status returns the current status.
func (c *Client) Status() Status {
	s := c.r.Status()
	status := Status{
		Ready: s.Ready, Node: s.Node, Since: s.Since, Sessions: s.Sessions, Records: s.Records, Bytes: s.Bytes,
		BytesIn: s.BytesIn, QuorumAge: s.QuorumAge, AllAge: s.AllAge, RTT: s.RTT, Behind: s.Behind,
		LastError: s.LastError, Filter: (*FilterStatus)(s.Filter), Name: s.Name, Lease: s.Lease,
		LeaseLimit: s.LeaseLimit,
	}
	for _, v := range s.Voters {
		status.Voters = append(status.Voters, VoterStatus(v))
	}
	return status
}
