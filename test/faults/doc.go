// Package faults tests that a cluster keeps its guarantees while things break. It runs the nodes as separate processes and injects faults:
// kill -9, pauses, network partitions, slow disks and power loss. It needs the build tag faults and bin/sallyport: run make test-faults.
//
// The first test has three voters and two edges by default. During the faults, clients write, read, call tools and revoke tokens on every
// node. Afterwards the test checks that:
//
//   - acknowledged writes and consistent reads are linearizable,
//   - reads from a node's local state are no older than --max-staleness allows,
//   - no node has lost an acknowledged write,
//   - no tool call ran twice, although clients repeat as the SDKs do, or ran although its error said that it was safe to repeat, and
//   - no node accepted a revoked token.
//
// A second test has a cluster refresh the single-use refresh tokens of many users. The nodes' binary is also built with the tag faults,
// which makes it report each step of a refresh and wait there, so that a fault can hit a chosen step. The test's authorization server
// misbehaves too: it limits the request rate, drops connections and temporarily rejects the gateway's client id.
//
// That test checks that no refresh token reaches the server twice, unless the server refused it without processing it. It also checks that
// all refreshes finish, and that a fault explains every lost account, meaning one that its user must connect again.
//
// A third test takes the token endpoint down completely and stalls the nodes' disks, and counts the accounts that are lost. Stalled and
// slow disks need strace.
//
// A fourth test kills the leader during applies of 10,000 documents, and checks that every call is decided and redacted by either the old
// or the new configuration.
//
// A fifth test cuts an edge off under an onStale allowance, and restarts it during the partition. Another has editors and agents renew
// their tokens at such an edge, until after the healing.
//
// A sixth test races retries of approved calls at three nodes while leaders die, and checks that the upstream sees each call at most once,
// and none that was not approved.
//
// A seventh test goes through the table in docs/operate/production.md, including disks without free bytes or inodes.
//
// Another destroys nodes with their disks while agents call, and checks that a search finds all but their last three seconds of calls.
//
// Another overloads the leader with large results and uploads, and checks its memory, its leadership and a bystander's calls.
//
// Another injects panics into the parser of tool lists and into a background job, and checks the conditions and a bystander's calls.
//
// Another puts an edge and a server behind a NAT that changes ports, which needs nft and conntrack.
//
// Two tests make a command panic. The leader must refuse it while a bystander's calls succeed. If it is committed nevertheless, the steps
// in docs/operate/recover.md must bring the cluster back.
//
// With the additional tag upgrade, a cluster of the last release is upgraded node by node while clients work: run make test-upgrade.
//
// On Linux, as root or with user namespaces, the tests run in their own namespaces, which disappear however the test ends. Each node has a
// network namespace behind a bridge and, if loop devices exist, a file system whose power can be cut. Elsewhere nodes run on loopback
// behind UDP proxies, and the report names the faults that were possible.
//
// The tests that mostly wait run in parallel, each on a network of its own. Those that keep the processors busy run alone.
//
// If the whole machine stalls, a missed promise of speed or availability is logged as NOT TESTED. The checks of safety always apply.
//
// These environment variables change a run:
//
//	DURATION         how long faults go on, 5m unless set
//	FAULTS_SEED      the random seed that an earlier run printed, to repeat its faults
//	FAULTS_VOTERS    number of voters, 3 unless set
//	FAULTS_EDGES     number of edges, 2 unless set
//	FAULTS_USERS     number of users who connect an account at an upstream, 500 unless set
//	FAULTS_KINDS     only these kinds of faults, such as kill,pause
//	FAULTS_KILLS     number of kills in the test that every request has its audit record, 200 unless set
//	FAULTS_IDLE      seconds without a call to the server behind NAT, 20 unless set
//	FAULTS_NETWORK   set to "proxy" to use UDP proxies even where namespaces are available
//	FAULTS_CGROUP    a cgroup (version 2) with the memory controller, below which the overload test may make one for each node
//	FAULTS_DIR       where data, logs and reports are kept; unless set, a temporary folder that is removed if the tests pass
package faults
