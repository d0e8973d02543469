// Package raftfsm is the replicated state of a cluster: the records, the commands that change them, snapshots, and watches.
//
// The package is deterministic, so that replicas which apply the same log reach the same state. It does no I/O, reads no clock and uses no
// randomness: commands carry all such values. Secrets arrive sealed and are never decrypted here.
//
// Texts that commands store in records, such as Credential.Problem and Revocation.Reason, are part of the state. Rewording one makes
// replicas of different versions diverge.
//
// # Files
//
// A kind of record has a file of its own, which holds its commands and its methods of [View]. Start with config_agent.go. The prefix of a
// file names its group:
//
//	fsm             running a log entry or trying it on a copy; storing, reading and expiring records
//	level, feature  which commands, fields and features all nodes understand
//	config          the resources that operators declare, their atomic changes, and their revisions
//	people          users, groups and sign-ins, and whether a person has access
//	credential      the accounts, keys and clients that the gateway holds for upstreams
//	token           the tokens, sessions, client registrations and one-time values that the gateway has issued
//	call            the approvals and daily caps that calls spend, and the marks and sessions that they leave
//	revocation      withdrawing access
//	cluster         members, their keys, and the values that those keys seal
//	restore         restoring a backup, and telling diverged logs apart
//
// A [User] is a person whom tokens name. A [SCIMUser] is the record that an identity provider provisions for that person. An account is
// a [Credential] that the person has connected.
//
// # Records that outlast a deletion
//
// Five records keep something that the live state no longer has. They differ in lifetime, and each is a stored format.
//
//	Record            Keeps            Created by                  Returned by               Purged
//
//	Aside             a user's         an edit or prune of the     undoing the edit, and a   at its deadline, or by a
//	                  account          upstream or provider, or a  sign-in if the user was   revocation or a deletion
//	                                   departure with a grace      removed or had left       by name
//
//	DormantDirectory  a provider's     a new issuer, or a prune    the provider having       at its deadline, except for
//	                  people           of the provider             that issuer again         blocked users; whole, by a
//	                                                                                         deletion by name
//
//	BlockAside        one block        the same, below level 12    the same                  the same
//
//	DeletedName       the digest of a  deleting or erasing a       nothing: it blocks the    with the other people of
//	                  leaver's name    SCIM user                   users of that name        its provider
//
//	RetiredClient     an OAuth client  an edit or deletion that    the configuration having  once no token is left for
//	                  and its secret   removes the client          that client again         it to revoke
package raftfsm
