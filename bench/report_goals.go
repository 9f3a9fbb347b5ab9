package main

// bound limits the ratio of revokd's number to the other one: from below where more is better, else from above.
type bound struct {
	row
	required, aim float64 // either may be none
}

// none is the absence of a limit.
const none = 0

func (b bound) within(ratio, limit float64) bool {
	switch {
	case limit == none:
		return false
	case b.metric.moreIsBetter():
		return ratio >= limit
	}
	return ratio <= limit
}

// goal bounds one figure of revokd, beside one or more peers.
type goal []bound

// Goals are ratios, so these limits are contenders.
const (
	memoryLimitName = "50 KiB"
	oneDialName     = "1 dial"
	oneSecondName   = "1 s"
	onePercentName  = "1 %"
	allChecksName   = "all checks"
)

// goalGroups have the goals that are met or worked towards. Everything else is a plain figure.
var goalGroups = []struct {
	title string
	goals []goal
}{
	{"Goals of the libraries and of many replicas", mainGoals},
	{"Other goals", goals},
	{"Goals of the filter", filterGoals()},
	{"Goals beside sick neighbours", neighbourGoals},
}

// mainGoals are for default settings.
var mainGoals = []goal{
	{{farRow(pythonLibrary), 0.1, 0.02}},
	{{farRow(nodeLibrary), 0.1, 0.02}},
	{{farRow(javaLibrary), 0.1, 0.02}},
	{{besideRedis(pythonLibrary.newTokenTable(), cpu), 0.7, 0.4}},
	{{besideRedis(nodeLibrary.newTokenTable(), cpu), 1, 0.5}},
	{{besideRedis(javaLibrary.newTokenTable(), cpu), 0.25, 0.1}},
	{{fleetRow(pythonLibrary), 0.7, 0.4}},
	{{fleetRow(nodeLibrary), 0.7, 0.4}},
	{{fleetRow(javaLibrary), 0.7, 0.4}},
	{{row{nodeLibrary.fleetTable(largeFleet), cpu, revokdName, nodeRedisName}, 1.3, 0.5}},
	{{logoutRow, 2, 1.2}},
	{{besideRedis(withTLS.replicasTable(manyReplicas, busyRate), p50), 5, 2}},
	{{row{withTLS.replicasTable(manyReplicas, calmRate), serversCPU, pollsName, redisName}, 2.5, 1.5}},
	{{row{withTLS.idleTable(manyReplicas), replicaMemory, revokdName, memoryLimitName}, 2, 1}},
}

var goals = []goal{
	{{activeRow(rueidisName), 0.4, 0.15}, {activeRow(goRedisName), 0.4, 0.15}},
	{{lookupBesideMaps, 0.75, 0.4}, {lookupBesideOtter, 0.75, 0.4}},
	{{lookupRow(smallStore, 3, inLoop, otterName), 1.25, 0.9}},
	{{lookupRow(largeStore, 1, inLoop, mapName), 0.9, 0.7}, {lookupRow(largeStore, 1, inLoop, otterName), 1.1, 0.9}},
	{{lookupRow(smallStore, 1, inLoop, mapName), none, 1}},
	{{startRow(1_000_000), 1, none}},
	{{startRow(10_000_000), none, 1}},
	{{requestRow(goApplication, false), 0.9, 0.67}},
	{{requestRow(pythonApplication, false), 0.9, 0.67}},
	{{requestRow(nodeApplication, false), 0.9, 0.67}},
	{{remoteRow, 0.9, 0.6}},
	{{besideRedis(existsTable(1), p50), 1.25, 1}},
	{{rotationRow, 2.2, 1.3}},
	{{writesRow(""), 0.9, 1.3}},
	{{writesRow(slowDiskSuffix), 1.35, 2}},
	{{besideRedis(withTLS.replicasTable(manyReplicas, calmRate), serversCPU), 2.5, 1}},
	{{row{withTLS.idleTable(manyReplicas), serversCPU, revokdName, floorName}, 3, 1.5}},
	{{besideRedis(withTLS.firstRevocationTable(manyReplicas), lastReplica), 10, 2}},
	{{row{recoveryTable(manyReplicas), dialsOfEach, afterPause, oneDialName}, 5, 2}},
	{{row{deploymentTable(fewReplicas), slowest, duringStart, oneSecondName}, 1, none}},
}

// neighbourGoals have none for revoked tokens, because one that is accepted fails the run.
var neighbourGoals = []goal{
	{{slowLogoutsRow, 1, 0.01}}, // the aim is less than one logout
	{{slowedMedianRow, 3, 1.2}},
	{{slowDeploymentRow, 8, 2}},
	{{fromMemoryRow, 0.99, none}},
}

// filterGoals bound what the filter costs where it gains nothing, and how long a stated one outlasts its node.
func filterGoals() (list []goal) {
	for _, l := range libraries {
		for _, u := range unclearedKinds {
			list = append(list, goal{{row{l.unclearedTable(u), cpu, revokdName, noFilterName}, 1.3, 1.1}})
		}
		// A library counts from the start of its last answered long poll, up to 2 s before the loss.
		list = append(list, goal{{row{l.lostNodeTable(), serves, filterName, goClientName}, 0.9, none}})
	}
	return list
}
