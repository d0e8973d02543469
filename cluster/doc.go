// Package cluster runs one member of a Sallyport cluster. It replicates the state (package raftfsm) with Raft over QUIC, proves that the
// local copy is recent, admits and removes nodes, and runs the tasks that only the leader may run.
//
// A member is a voter or an edge. Voters elect the leader and hold all keys. Edges only receive the log: the oldest as non-voting members
// of the Raft group, the rest as followers that fetch it from other nodes. In this package "follower" always means such an edge, not the
// Raft state of that name.
//
// These terms recur:
//
//   - A freshness check asks the leader for its commit index and waits until the local state has reached that index. A node refuses calls
//     if its last successful check is older than the staleness bound (--max-staleness).
//   - A report is the status that a node sends to the leader with each freshness check.
//   - A command level is a version number of the set of Raft commands. A command is refused until every node understands its level.
//   - A secret is sealed when it is encrypted with one of the cluster's keyrings; see package keyrings.
//
// [Node] is assembled from small parts, each with its own state; node.go shows what each depends on. Files are grouped by prefix:
//
//	node, config  opening, starting and describing a node
//	raft          the Raft instance, its state machine, and recovery from a lost quorum
//	leader        who the leader is, and the start and end of a term
//	write, read   committing commands exactly once, and proving that a read is current
//	history       proving that a node has the cluster's history, and keeping what it has applied
//	peer          requests between nodes, and forwarding to the leader
//	join          both sides of joining, by token or as a Kubernetes pod
//	member        the Raft configuration, addresses, liveness, gossip, removal and leaving
//	follower      log replication to edges outside the Raft group
//	ca            issuing and renewing certificates, and rotating the cluster's CA
//	keys          rotating the keyrings and the gossip key
//	revoke        pushing revocations ahead of their commit
//	backup        creating and restoring backups
//
// The subpackages do not import this package.
package cluster
