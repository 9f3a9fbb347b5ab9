package main

// Goals are ratios, so these limits are contenders.
const (
	memoryLimitName = "50 KiB"
	oneDialName     = "1 dial"
	oneSecondName   = "1 s"
)

var (
	replicasCPURow     = besideRedis(withTLS.replicasTable(manyReplicas, calmRate), serversCPU)
	replicasLatencyRow = besideRedis(withTLS.replicasTable(manyReplicas, calmRate), p50)
	idleReplicaRow     = row{withTLS.idleTable(manyReplicas), serversCPU, revokdName, floorName}
	firstRevocationRow = besideRedis(withTLS.firstRevocationTable(manyReplicas), lastReplica)
)

// replicaRows are those of the performance page.
var replicaRows = []row{
	replicasCPURow,
	replicasLatencyRow,
	besideRedis(withTLS.replicasTable(mostReplicas, calmRate), p50),
	{withTLS.replicasTable(manyReplicas, calmRate), serversCPU, pollsName, redisName},
	idleReplicaRow,
	firstRevocationRow,
}

// replicaGoals have a table of their own in the report.
var replicaGoals = []goal{
	{{replicasCPURow, 2.5, 1}},
	{{replicasLatencyRow, 2.5, 1.2}},
	{{idleReplicaRow, 3, 1.5}},
	{{firstRevocationRow, 10, 2}},
	{{row{recoveryTable(manyReplicas), dialsOfEach, afterPause, oneDialName}, 5, 2}},
	{{row{withTLS.idleTable(manyReplicas), replicaMemory, revokdName, memoryLimitName}, none, 1}},
	{{row{deploymentTable(fewReplicas), slowest, duringStart, oneSecondName}, 1, none}},
}
