package health

import "github.com/hashicorp/go-hclog"

// Kinds is the table of all conditions, in the order of this file: a cause stands above its effects. After a change,
// go test ./test/docs -run 'TestConditions|TestPrometheusRule' -update rewrites the manual and the alert rules.
var Kinds []*Kind

var kindsByName = map[string]*Kind{}

// define adds k to [Kinds].
func define(k Kind) *Kind {
	k.rank = len(Kinds)
	Kinds = append(Kinds, &k)
	kindsByName[k.Name] = &k
	return &k
}

// defineNotReady defines a reason why the process is not ready, so that checks cannot accept tokens.
func defineNotReady(k Kind) *Kind {
	k.Severity = Page
	k.Alert = "RevokdNotReady"
	k.Unready = true
	k.Passing = true
	return define(k)
}

// defineLogoutFailure defines a cause that makes logouts fail on a node that may be ready.
func defineLogoutFailure(cause, message, remedy string) *Kind {
	return define(Kind{
		Name: "logouts_" + cause, Severity: Page, Alert: "RevokdLogoutsFailing", Note: "logouts_failing", Cause: cause,
		Message: "logouts fail: " + message, Remedy: remedy, Passing: cause == "quorum" || cause == "clock",
	})
}

const crashLoopAdvice = "and see Crash loops in docs/operations/monitor.md"

const memoryAdvice = "raise that limit, or remove `--max-memory`, so that the node fits its records to the limit"

// Conditions of the machine: its disk, clock and address.
var (
	DiskHangs = define(Kind{
		Name: "disk_hangs", Severity: Page, Alert: "RevokdJournalFailed", Unready: true, Writes: true,
		Message: "the disk hangs: %s",
		Remedy:  "the node recovers when the disk of `--data-dir` answers",
	})
	DiskFailed = define(Kind{
		Name: "disk_failed", Severity: Page, Alert: "RevokdJournalFailed", Unready: true, Writes: true,
		Message: "the disk refuses writes: %s",
		Remedy:  "free space in `--data-dir`, or repair the disk and restart",
	})
	AuditFailed = define(Kind{
		Name: "audit_failed", Severity: Page, Alert: "RevokdAuditLogFailed", Unready: true, Writes: true,
		Message: "the audit log cannot be written, so changes are refused",
		Remedy:  "the log says why; free space in `--audit-dir`, or set `--audit-on-failure continue`",
	})
	AuditLosesLines = define(Kind{
		Name: "audit_loses_lines", Severity: Page, Alert: "RevokdAuditLogFailed",
		Message: "the audit log cannot be written, so changes are not recorded",
		Remedy:  "the log says why; free space in `--audit-dir`",
	})
	ClockWrong = define(Kind{
		Name: "clock_wrong", Severity: Page, Alert: "RevokdClockWrong",
		Message: "the wall clock may be wrong (%s)",
		Remedy:  "check NTP",
	})
	AddressLost = define(Kind{
		Name: "gossip_address", Severity: Ticket,
		Message: "this machine no longer has the node's gossip address, so gossip cannot reach it",
		Remedy:  "restart the node with its new address, or restore the old one",
	})
)

// Settings, files and credentials.
var (
	FileRefused = define(Kind{
		Name: "file_refused", Severity: Ticket, Note: "access_file", Level: hclog.Error,
		Message: "a changed file cannot be used, so its former content stays in use: %s: the log says why",
		Remedy:  "correct the file",
	})
	FileReplaced = define(Kind{
		Name: "file_replaced", Severity: Ticket, Note: "access_file", Level: hclog.Error,
		Message: "a file that is mounted by itself was replaced, moved or deleted, so its former content stays in " +
			"use: %s",
		Remedy: "restart the container. To avoid that, mount the directory, without `subPath` on Kubernetes",
	})
	Insecure = define(Kind{
		Name: "insecure", Severity: Ticket, Alert: "RevokdInsecure",
		Message: "insecure: anybody who reaches the API can read everything and, without --credentials, revoke " +
			"every token",
		Remedy: "use `--tls-cert`, `--tls-key` and `--tls-ca`",
	})
	CertificateEnding = define(Kind{
		Name: "certificate_ending", Severity: Ticket, Alert: "RevokdCertificateEnding", Note: "expiry",
		Message: "the node's TLS certificate or its CA expires within 30 days",
		Remedy:  "run `revokd ca renew` and copy the files, or nobody can connect",
	})
	CredentialEnding = define(Kind{
		Name: "credential_ending", Severity: Ticket, Alert: "RevokdClientCertificateEnding", Note: "expiry",
		Message: "a caller's token or certificate expires within 30 days",
		Remedy:  "renew it with `revokd ca renew`, or `revokd credentials new`",
	})
	LockedOut = define(Kind{
		Name: "locked_out", Severity: Ticket,
		Message: "callers keep arriving with an unknown or removed credential, or trust another CA",
		Remedy: "if they are your applications, their checks and logouts fail, so give them a current " +
			"`REVOKD_URL`, token or certificate",
	})
	NearNames = define(Kind{
		Name: "near_names", Severity: Ticket, Note: "settings",
		Message: "two names in the settings differ only in case or spaces",
		Remedy:  "make them equal if they mean the same, and otherwise clearly different",
	})
	SettingsChanged = define(Kind{
		Name: "settings_changed", Severity: Info, Note: "settings", Warns: true,
		Message: "settings differ from those that the data was written with: %s",
		Remedy:  "change them back unless you meant to",
	})
	SettingsDiffer = define(Kind{
		Name: "settings_differ", Severity: Ticket, Note: "settings",
		Message: "settings differ between the nodes: %s",
		Remedy:  "give all nodes the same",
	})
	SettingsIgnored = define(Kind{
		Name: "settings_ignored", Severity: Ticket, Note: "settings",
		Message: "settings differ from those of the nodes, which decide: %s",
		Remedy:  "use the nodes' values here, or correct the nodes",
	})
)

// Conditions of the issuers' signing keys. Anybody can send a bad token, so no condition that a token can trigger has
// the severity Page.
var (
	KeysUnavailable = define(Kind{
		Name: "keys_unavailable", Severity: Ticket, Note: "keys", Level: hclog.Off,
		Message: "the keys of an issuer cannot be read",
		Remedy:  "check the provider, the network or the key file",
	})
	WrongKeys = define(Kind{
		Name: "wrong_keys", Severity: Ticket, Note: "keys", Level: hclog.Off,
		Message: "the signing keys of an issuer have rejected many tokens and verified none: the log says which",
		Remedy:  "configure the key that the tokens are signed with, and nothing around it",
	})
	UnusedKeys = define(Kind{
		Name: "unused_keys", Severity: Info, Note: "keys", Level: hclog.Info,
		Message: "the keys of an issuer have not been used yet, and many tokens name other keys or algorithms",
		Remedy:  "if its users are rejected, check its keys in `--issuers`",
	})
	// ShortSecret and KeysWithoutTLS have vague names on purpose: the port of --metrics-addr needs no credential.
	ShortSecret = define(Kind{
		Name: "key_file", Severity: Info, Note: "short_secret", Level: hclog.Off, Confidential: true,
		Message: "an issuer's key file needs attention",
		Remedy:  "see Key files in docs/guide/tokens.md",
	})
	KeysWithoutTLS = define(Kind{
		Name: "key_url", Severity: Info, Note: "keys_without_tls", Level: hclog.Off, Confidential: true,
		Message: "the URL of an issuer's keys needs attention",
		Remedy:  "check `--jwks-url`, `--issuer` or `--issuers`",
	})
	SeveralHosts = define(Kind{
		Name: "several_hosts", Severity: Info, Level: hclog.Off,
		Message: "tokens name issuers at several hosts. If the hosts have separate users, a revocation of user 1 " +
			"affects user 1 of each",
		Remedy: "use a file with `--issuers` to keep them apart",
	})
	NoKeys = defineNotReady(Kind{
		Name:    "no_keys",
		Message: "no issuer has keys yet, so no token can be verified",
		Remedy:  "the log says why",
	})
)

// Reasons why a node is not ready. If several apply, the first one supplies the remedy. NoStream therefore comes before
// the kinds that advise "revokd voters accept-loss": a peer that still gossips must not be given up as lost.
var (
	UnusedData = defineNotReady(Kind{
		Name: "unused_data",
		Message: "this node forms no new cluster beside the data of %[1]s: restart it with --node-name %[1]s. To " +
			"give those revocations up, move that directory out of --data-dir and restart",
		Example: "this node forms no new cluster beside the data of n1",
		Meaning: "The machine has a new host name, and its revocations are stored under the former one",
		Remedy:  "Restart this node with `--node-name NAMES`. If that node shares the data directory, start it",
	})
	Stray = defineNotReady(Kind{
		Name: "stray",
		Message: "this node is its own only voter, but --join connects it with the cluster of %[1]s: if it belongs " +
			"there, run revokd join %[1]s on this node. Otherwise correct the --join that names the other",
		Example: "but --join connects it with the cluster of 10.0.0.1:7956",
		Meaning: "The node has formed a cluster of its own, as a rebuilt seed does with `--bootstrap-expect 1`, or " +
			"an address in its `--join`, or in that of another cluster, has been reused",
		Remedy: "If it belongs there, `revokd join NAMES` on this node. Otherwise correct the `--join` that names " +
			"the other",
	})
	JournalLost = defineNotReady(Kind{
		Name: "journal_lost",
		Message: "this node has lost its journal, so it forms no new cluster: start a node that has the " +
			"revocations, or restore a backup. To accept the loss, run revokd journal repair for this node",
		Example: "this node has lost its journal",
		Meaning: "The node has run here before, and no other node has refilled it",
		Remedy: "Start a node that has the revocations, or run `revokd restore`. To accept revoked tokens again " +
			"instead, run `revokd journal repair` for each node that says this",
	})
	NoStream = defineNotReady(Kind{
		Name:    "no_stream",
		Message: "no stream to %s at %s: %s",
		Example: "no stream to n2 at",
		Meaning: "Gossip reaches that node, but its API does not answer at the address that it advertises",
		Remedy:  "Restart that node with the right `--api-advertise`. Also check the firewall and TLS",
	})
	DataLost = defineNotReady(Kind{
		Name:    "data_lost",
		Message: "%s has lost the data that it voted with",
		Example: "n2 has lost the data that it voted with",
		Meaning: "This node has its data, and the others have lost theirs. They wait, or have formed a new cluster",
		Remedy: "`revokd voters accept-loss NAMES` on this node, then `revokd voters add` for each node that has " +
			"no vote. The others receive its revocations. Those that only they had are lost",
	})
	Restored = defineNotReady(Kind{
		Name:    "restored",
		Message: "no voters yet: %s",
		Example: "a majority of the voters that are known: n1, n2, n3",
		Meaning: "This node is empty, restored or repaired, and the others are unreachable or have lost their data too",
		Remedy: "Start them. If one reports that others have lost their data, follow its remedy there. Only if " +
			"they are permanently lost: `revokd voters accept-loss NAMES`",
	})
	NoQuorum = defineNotReady(Kind{
		Name:    "no_quorum",
		Message: "no view of a majority of the voters: ",
		Example: "no view of a majority of the voters: n2 is dead, n3 is dead",
		Meaning: "There is no quorum: too many voters are unreachable",
		Remedy: "Start them. If they are permanently lost: `revokd voters accept-loss NAMES`. Revocations that " +
			"only they had are lost",
	})
	NewNodeClaimNames = defineNotReady(Kind{
		Name:    "new_node_claim_names",
		Message: "%s",
		Example: "this new node has other claim names than the voters",
		Meaning: "The node was started without the `--user-claim` of the others, or with another claim name",
		Remedy:  "Restart this node with the claim names that `revokd status` shows for the voters",
	})
	ClaimNames = defineNotReady(Kind{
		Name:    "claim_names",
		Message: "no voters yet: the nodes have different claim names: %s",
		Example: "the nodes have different claim names",
		Meaning: "The nodes of a new cluster differ in `--user-claim` or another claim name, so logouts would " +
			"revoke nobody on some",
		Remedy: "Restart the nodes with the same claim names",
	})
	FirstVoterMissing = defineNotReady(Kind{
		Name:    "first_voter_missing",
		Message: "%s",
		Example: "all first voters are needed, and these are missing: n3",
		Meaning: "A first voter is down or has another name. If the cluster has run before, that node may have the " +
			"only copy of the revocations",
		Remedy: "Restart that node, or correct `--first-voters`",
	})
	NoFirstVoters = defineNotReady(Kind{
		Name: "no_first_voters",
		Message: "no voters yet, and this node was not told to form the first list: the nodes of a new cluster " +
			"need --first-voters with their names",
		Example: "this node was not told to form the first list",
		Meaning: "A new cluster was started without `--first-voters`",
		Remedy:  "Restart all of its nodes with `--first-voters`",
	})
	OldAddress = defineNotReady(Kind{
		Name: "old_address",
		Message: "the members know %s at %s, where nobody answers: this node waits until they have given that " +
			"address up",
		Example: "the members know n2 at",
		Meaning: "The node has moved, or was cloned while the original is partitioned",
		Remedy:  "nothing: it continues once the old address is declared dead, within 30 s",
	})
	FingerprintKey = defineNotReady(Kind{
		Name:    "fingerprint_key",
		Message: "%s",
		Example: "with another fingerprint key",
		Meaning: "`--key-file` belongs to another cluster",
		Remedy:  "Restart this node with a copy of their key and an empty data directory",
	})
	GossipKey = defineNotReady(Kind{
		Name:    "gossip_key",
		Message: "%s does not accept the gossip key of this node (revokd keys list)",
		Example: "does not accept the gossip key of this node",
		Meaning: "The other nodes have a different gossip key, or none",
		Remedy: "Restart this node with a copy of their `--gossip-key-file`, or of a node's " +
			"`gossip.keys` if keys were rotated",
	})
	APIAddress = defineNotReady(Kind{
		Name:    "api_address",
		Message: "%s is an API address: --join needs the --gossip-addr of that node",
		Example: "is an API address",
		Meaning: "`--join` names the API port instead of the gossip port",
		Remedy:  "`revokd join NAMES:7956`, and correct `--join`",
	})
	NoGossip = defineNotReady(Kind{
		Name:    "no_gossip",
		Message: "nobody gossips at %s",
		Example: "nobody gossips at 10.0.0.1",
		Meaning: "That node is down, or `--join` names another port than its `--gossip-addr`",
		Remedy:  "`revokd join NAMES:7956`, and correct `--join`",
	})
	NotReady = defineNotReady(Kind{
		Name:    "not_ready",
		Message: "%s",
		Meaning: "The process is replaying its journal, waiting for a peer, or catching up",
		Remedy:  "Journal: wait. Peers: check the network, `--join` or `REVOKD_URL`, certificates and gossip keys",
	})
	Stopping = define(Kind{
		Name: "stopping", Severity: Info, Unready: true, Level: hclog.Info,
		Message: "the node is stopping",
	})
)

// Conditions of the cluster. OneVoter and TwoVoters are logged only at level Info, because they are normal while a
// cluster grows from one node to three.
var (
	ManyRestarts = define(Kind{
		Name: "many_restarts", Severity: Ticket, Alert: "RevokdManyRestarts", Note: "lifetime",
		Message: "the live revocations come from many restarts, and a node that keeps restarting will stop taking " +
			"writes",
		Remedy: "end any crash loop, " + crashLoopAdvice,
	})
	WritesPaused = define(Kind{
		Name: "writes_paused", Severity: Page, Alert: "RevokdNotReady", Unready: true, Writes: true,
		Message: "this node has restarted too often for replication, and %s",
		Remedy:  "keep it running, " + crashLoopAdvice,
	})
	NodeDown = define(Kind{
		Name: "node_down", Severity: Page, Alert: "RevokdDown", Outside: true,
		Message: "%s does not answer: %s",
		Remedy:  "check the process and its certificate. The log says why it exited",
	})
	TwoClusters = define(Kind{
		Name: "two_clusters", Severity: Ticket, Passing: true,
		Message: "some members follow other voters, so two clusters may have merged, and the revocations of each " +
			"then hit the users of both",
		Remedy: "stop the cluster that should not have this secret, and see Two clusters have merged in " +
			"docs/operations/monitor.md",
	})
	OtherCluster = define(Kind{
		Name: "other_cluster", Severity: Ticket, Passing: true,
		Message: "--join connects this cluster with %s, which follows other voters, so neither has the " +
			"revocations of the other",
		Remedy: "if they are one cluster, run `revokd join NAMES` here. Otherwise correct the `--join` that names " +
			"the other",
	})
	VoterMissing = define(Kind{
		Name: "voter_missing", Severity: Ticket, Alert: "RevokdVoterMissing", Passing: true,
		Message: "only %d of %d voters are reachable",
		Remedy: "bring back those that `revokd status` names. To replace one, add a voter first, then run `revokd " +
			"voters remove NAMES` and `revokd members forget NAMES`",
	})
	QuorumAtRisk = define(Kind{
		Name: "quorum_at_risk", Severity: Ticket, Alert: "RevokdVoterMissing", Passing: true,
		Message: "one more failure loses the quorum: only %d of %d voters are reachable",
		Remedy:  "bring back those that `revokd status` names. To replace one, add a voter first, then remove it",
	})
	OneVoter = define(Kind{
		Name: "one_voter", Severity: Ticket, Alert: "RevokdOneVoter", Level: hclog.Info,
		Message: "only one of %d nodes votes, so the cluster fails with that node",
		Remedy:  "add the others with `revokd voters add`",
	})
	TwoVoters = define(Kind{
		Name: "two_voters", Severity: Ticket, Level: hclog.Info,
		Message: "two voters lose the quorum if either fails",
		Remedy:  "add a third with `revokd voters add`",
	})
	VotersDiffer = define(Kind{
		Name: "voters_differ", Severity: Ticket, Alert: "RevokdVotersDiffer", Outside: true,
		Message: "%s has an old list of voters",
		Remedy:  "check whether it is partitioned or has just rejoined",
	})
	Overloaded = define(Kind{
		Name: "overloaded", Severity: Ticket,
		Message: "the node cannot keep up: its work waits for over half a second, so replicas get revocations late",
		Remedy:  "give it more CPU, or spread the replicas over more nodes: see docs/operations/sizing.md",
	})
	ViewStale = define(Kind{
		Name: "view_stale", Severity: Page, Alert: "RevokdViewStale",
		Message: "no quorum has answered for 15 s, so checks return unknown, or soon will",
		Remedy: "check the network, and the voters that `revokd status` names. At a sidecar or gateway, the log " +
			"says why",
	})
	Lagging = define(Kind{
		Name: "lagging", Severity: Info, Level: hclog.Info,
		Message: "the node lags behind a quorum of the voters, so callers should use another one",
	})
	PeerSlow = define(Kind{
		Name: "peer_slow", Severity: Info, Level: hclog.Info,
		Message: "the last revocation took over a second to reach a peer",
		Remedy:  "if that goes on, check the network, and the peer's CPU and disk",
	})
	AntiEntropyOld = define(Kind{
		Name: "anti_entropy_old", Severity: Ticket, Alert: "RevokdAuditOld",
		Message: "anti-entropy with a peer has not completed for an hour",
		Remedy:  "check whether one of the two always lags",
	})
	Repaired = define(Kind{
		Name: "records_repaired", Severity: Ticket, Alert: "RevokdRecordsRepaired",
		Message: "since the start, anti-entropy has found records that this node claimed to have, but lacked",
		Remedy: "run `revokd journal verify` and report it, because the cause is a lost fsync, a flipped bit or a " +
			"bug",
	})
)

// Conditions of a node that is close to a limit.
var (
	MemoryLimit = define(Kind{
		Name: "memory_limit", Severity: Ticket,
		Message: "the records take half of the memory limit of the container or service, and --max-memory is above " +
			"four fifths of it, so the kernel may kill the node before it is full",
		Remedy: memoryAdvice,
	})
	// MaxMemory is not logged, because the start has logged it with the sizes.
	MaxMemory = define(Kind{
		Name: "max_memory", Severity: Info, Level: hclog.Off,
		Message: "--max-memory is above four fifths of the memory limit of the container or service. The records " +
			"take less than half of that limit so far",
		Remedy: "if they will grow, " + memoryAdvice,
	})
	NearlyFull = define(Kind{
		Name: "nearly_full", Severity: Page, Alert: "RevokdFull",
		Message: "records are above 95 %% of the limit",
		Remedy:  "raise `--max-memory` with a rolling restart",
	})
	FillingUp = define(Kind{
		Name: "filling_up", Severity: Ticket, Alert: "RevokdFillingUp",
		Message: "records are above 80 %% of the limit",
		Remedy:  "raise `--max-memory`, or find the busiest writer in the audit log",
	})
	ManyShapes = define(Kind{
		Name: "many_shapes", Severity: Ticket, Alert: "RevokdShapes",
		Message: "80 %% of the 64 combinations of claim names are in use",
		Remedy:  "find out who revokes by unusual claims. A combination is freed when its revocations expire",
	})
)

// Conditions of logouts and tokens. Where the remedy varies, the [Source] supplies it in place of NAMES.
var (
	LogoutsFull  = defineLogoutFailure("full", "the %s", "an admin can still block users")
	LogoutsClock = defineLogoutFailure("clock",
		"the wall clock has jumped, or has not agreed with those of the other nodes", "check NTP")
	LogoutsQuorum  = defineLogoutFailure("quorum", "there is no quorum", "NAMES")
	LogoutsClaims  = defineLogoutFailure("claims", "some nodes log out by the wrong claim", "give all the same NAMES")
	LogoutsLimit   = defineLogoutFailure("limit", "the last write was refused with %s", "NAMES")
	LogoutsRefused = defineLogoutFailure("refused", "the last logouts were refused with %s", "NAMES")

	ForeignTokens = define(Kind{
		Name: "foreign_tokens", Severity: Info, Level: hclog.Info,
		Message: "the last logouts had tokens that were rejected with %s, although the same settings have verified " +
			"others",
		Remedy: "visitors can cause that. If your users cannot log out, NAMES",
	})
	// LogoutsRejected is no Page, because visitors can cause it while no user logs out.
	LogoutsRejected = define(Kind{
		Name: "logouts_rejected", Severity: Ticket,
		Message: "the tokens of logouts keep being rejected with %s, and none has succeeded at this node since",
		Remedy: "unless only visitors send these, users may stay logged in. Find out whether your issuer has " +
			"changed, NAMES, and replay the missed logouts",
	})
	LogoutsLost = define(Kind{
		Name: "logouts_lost", Severity: Page, Alert: "RevokdLogoutsLost",
		Message: "the last logout or other write has failed with %s",
		Remedy:  "see the health of the nodes, and replay the missed logouts",
	})
	EventsMissed = define(Kind{
		Name: "events_missed", Severity: Ticket, Alert: "RevokdProviderEventsMissed", Note: "keycloak_events",
		Message: "events of an identity provider are missed, so tokens that it rejects may be accepted",
		Remedy:  "see Missed events in docs/guide/identity-providers.md",
	})
	EventsUnsaved = define(Kind{
		Name: "events_unsaved", Severity: Ticket, Note: "keycloak_events",
		Message: "Keycloak does not save some events that revoke tokens",
		Remedy:  "add these saved types in the User events settings: NAMES",
	})
	OldKeycloak = define(Kind{
		Name: "old_keycloak", Severity: Info, Note: "keycloak_events",
		Message: "Keycloak before 26.5 saves no event for some logouts, such as those in its account console",
		Remedy:  "set up the back channel in each client if you have not, or upgrade Keycloak",
	})
	LoginsUnsaved = define(Kind{
		Name: "logins_unsaved", Severity: Info,
		Message: "Keycloak's saved logins may lack sessions that an event has ended",
		Remedy: "if clients exchange tokens, or their `sub` is not Keycloak's user id, some tokens may be accepted " +
			"until you set Not before of the realm: see Saved logins in docs/guide/identity-providers.md",
	})
	SlowSearch = define(Kind{
		Name: "slow_search", Severity: Ticket,
		Message: "Keycloak takes too long to search its saved events, so tokens that it rejects may be accepted",
		Remedy: "create the index `IDX_EVENT_ENTITY_USER_ID_TYPE` in its database: see Large realms in " +
			"docs/guide/identity-providers.md. If it has that index, look for failed searches in Keycloak's log",
	})
	OldSessions = define(Kind{
		Name: "old_sessions", Severity: Info,
		Message: "records are spent on Keycloak sessions that have probably timed out long ago",
		Remedy:  "give the service account the role `view-realm`, so that nodes can read how long sessions last",
	})
	ProviderLogoutsRefused = define(Kind{
		Name: "provider_logouts_refused", Severity: Info, Alert: "RevokdLogoutsRefused", Level: hclog.Info,
		Message: "a logout of an identity provider was not carried out in the last hour",
		Remedy:  "`revokd status` and the log say why. Most providers do not retry",
	})
	RedisRefused = define(Kind{
		Name: "redis_refused", Severity: Ticket, Alert: "RevokdRedisRefused",
		Message: "a client of Redis is refused; if it ignores errors, revoked tokens are accepted",
		Remedy:  "see Refusals in docs/guide/redis.md",
	})
	RedisRefusedInput = define(Kind{
		Name: "redis_refused_input", Severity: Info, Note: "redis_refused",
		Message: "a client of Redis was refused in the last day, perhaps for a bad token",
		Remedy:  "see Refusals in docs/guide/redis.md. `RevokdRedisRefused` counts these too",
	})
	LateTokens = define(Kind{
		Name: "late_tokens", Severity: Ticket, Note: "logouts_failing", Level: hclog.Off,
		Message: "tokens are rejected that were issued after the logout of their session or jti",
		Remedy: "if they are from an identity provider, end its session at each logout. Otherwise, " +
			"either a renewal does not check its refresh token: make it check. Or new logins get the same id, " +
			"and are locked out: make the ids unique, and let them in with `revokd withdraw TOKEN`, where " +
			"TOKEN is a rejected one, or with `revokd withdraw --user USER --session ID`",
	})
	ProviderSession = define(Kind{
		Name: "provider_session", Severity: Ticket, Note: "logouts_failing", Level: hclog.Off,
		Message: "tokens are rejected that an identity provider has issued after the logout of their session",
		Remedy: "the provider's session goes on, so new logins in that browser have its id and are locked out. " +
			"End it at the provider, now and at each logout: see Log out in docs/guide/identity-providers.md",
	})
	Lifetime = define(Kind{
		Name: "lifetime", Severity: Info,
		Message: "a token lifetime ends some tokens or revocations early: revokd status says which",
	})
	AllIssuers = define(Kind{
		Name: "all_issuers", Severity: Info, Level: hclog.Info,
		Message: "revocations without an issuer apply to all issuers",
	})
	BlocksEnding = define(Kind{
		Name: "blocks_ending", Severity: Info, Alert: "RevokdBlocksEnding",
		Message: "bans that an earlier release stored expire soon, and their tokens will be accepted again",
		Remedy:  "block these users again",
	})
)
