package main

// Goals are ratios, so these limits are contenders.
const (
	memoryLimitName = "50 KiB"
	oneDialName     = "1 dial"
	oneSecondName   = "1 s"
)

var (
	replicasCPURow     = besideRedis(replicasTable(manyReplicas, calmRate), serversCPU)
	replicasLatencyRow = besideRedis(replicasTable(manyReplicas, calmRate), p50)
	idleReplicaRow     = row{idleTable(manyReplicas), serversCPU, revokdName, echoName}
	firstRevocationRow = besideRedis(firstRevocationTable(manyReplicas), lastReplica)
)

// replicaRows are those of the performance page.
var replicaRows = []row{
	replicasCPURow,
	replicasLatencyRow,
	besideRedis(replicasTable(mostReplicas, calmRate), p50),
	{replicasTable(manyReplicas, calmRate), serversCPU, pollsName, redisName},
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
	{{row{idleTable(manyReplicas), replicaMemory, revokdName, memoryLimitName}, none, 1}},
	{{row{deploymentTable(fewReplicas), slowest, duringStart, oneSecondName}, 1, none}},
}
