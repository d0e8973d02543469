package raftfsm

import "reflect"

// Command is one change to the replicated state. It carries all the times, identifiers and sealed values that it needs, so that every
// replica that applies it at the same index reaches the same state.
type Command interface {
	apply(tx *txn) (any, error)
}

// commands lists every command type under its number in the Raft log. Numbers are never reused. A name never changes, even if the Go type
// is renamed: see CommandName. level is what a node needs to apply the command without newer fields: see LevelOf.
var commands = []struct {
	name  string
	empty func() Command
	level uint16
}{
	1:  {"SetCluster", empty[SetCluster], 9},
	2:  {"PutAgent", empty[PutAgent], 9},
	3:  {"DeleteAgent", empty[DeleteAgent], 9},
	4:  {"PutUpstream", empty[PutUpstream], 9},
	5:  {"DeleteUpstream", empty[DeleteUpstream], 9},
	6:  {"PutPolicy", empty[PutPolicy], 9},
	7:  {"DeletePolicy", empty[DeletePolicy], 9},
	8:  {"PutGatewayToken", empty[PutGatewayToken], 9},
	9:  {"PutAdminToken", empty[PutAdminToken], 9},
	10: {"PutCredential", empty[PutCredential], 9},
	11: {"Revoke", empty[Revoke], AnyLevel},
	12: {"Purge", empty[Purge], 9},
	13: {"Barrier", empty[Barrier], AnyLevel},
	14: {"PutCluster", empty[PutCluster], 9},
	15: {"PutJoinToken", empty[PutJoinToken], 9},
	16: {"DeleteJoinToken", empty[DeleteJoinToken], 9},
	17: {"AdmitNode", empty[AdmitNode], 9},
	18: {"PutNode", empty[PutNode], AnyLevel},
	19: {"RemoveNode", empty[RemoveNode], AnyLevel},
	20: {"PutKeyring", empty[PutKeyring], 9},
	21: {"Reseal", empty[Reseal], 9},
	22: {"PutSettings", empty[PutSettings], 9},
	23: {"DeleteSettings", empty[DeleteSettings], 9},
	24: {"PutIdentityProvider", empty[PutIdentityProvider], 9},
	25: {"DeleteIdentityProvider", empty[DeleteIdentityProvider], 9},
	26: {"PutUser", empty[PutUser], 9},
	27: {"PutSession", empty[PutSession], 9},
	28: {"TouchSession", empty[TouchSession], 9},
	29: {"EndSession", empty[EndSession], 9},
	30: {"PutFlow", empty[PutFlow], 9},
	31: {"TakeFlow", empty[TakeFlow], 9},
	32: {"PutRegistration", empty[PutRegistration], 9},
	33: {"DeleteRegistration", empty[DeleteRegistration], 9},
	34: {"ConnectCredential", empty[ConnectCredential], 9},
	35: {"BeginRefresh", empty[BeginRefresh], 9},
	36: {"CompleteRefresh", empty[CompleteRefresh], 9},
	37: {"RequestRefresh", empty[RequestRefresh], 9},
	38: {"PutPendingTokenRevocation", empty[PutPendingTokenRevocation], 9},
	39: {"EndPendingTokenRevocation", empty[EndPendingTokenRevocation], 9},
	40: {"PutRole", empty[PutRole], 9},
	41: {"DeleteRole", empty[DeleteRole], 9},
	42: {"PutAccount", empty[PutAccount], 9},
	43: {"DeleteAccount", empty[DeleteAccount], 9},
	44: {"PutGroup", empty[PutGroup], 9},
	45: {"DeleteGroup", empty[DeleteGroup], 9},
	46: {"PutMembers", empty[PutMembers], 9},
	47: {"PutClient", empty[PutClient], 9},
	48: {"PutCode", empty[PutCode], 9},
	49: {"TakeCode", empty[TakeCode], 9},
	50: {"RotateRefreshToken", empty[RotateRefreshToken], 9},
	51: {"UseOnce", empty[UseOnce], 9},
	52: {"PutSigningKey", empty[PutSigningKey], 9},
	53: {"PutRedaction", empty[PutRedaction], 9},
	54: {"DeleteRedaction", empty[DeleteRedaction], 9},
	55: {"PutAuditHead", empty[PutAuditHead], 9},
	56: {"PutTools", empty[PutTools], 9},
	57: {"ApproveTools", empty[ApproveTools], 9},
	58: {"SealQuery", empty[SealQuery], 9},
	59: {"PutAccess", empty[PutAccess], 9},
	60: {"Admit", empty[Admit], 9},
	61: {"NoteFailures", empty[NoteFailures], 9},
	62: {"RotateGatewayToken", empty[RotateGatewayToken], 9},
	63: {"UseGatewayTokens", empty[UseGatewayTokens], 9},
	64: {"AddPendingTokenRevocation", empty[AddPendingTokenRevocation], 9},
	65: {"PutToolset", empty[PutToolset], 9},
	66: {"DeleteToolset", empty[DeleteToolset], 9},
	67: {"PutACMEAccount", empty[PutACMEAccount], 9},
	68: {"PutACMEOrder", empty[PutACMEOrder], 9},
	69: {"DeleteACMEOrder", empty[DeleteACMEOrder], 9},
	70: {"KeepApprovedTools", empty[KeepApprovedTools], 9},
	71: {"PutLastError", empty[PutLastError], 9},
	72: {"StartSignInChecks", empty[StartSignInChecks], 9},
	73: {"UpdateUserClaims", empty[UpdateUserClaims], 9},
	74: {"BarPod", empty[BarPod], 9},
	75: {"StageChange", empty[StageChange], 9},
	76: {"CommitChange", empty[CommitChange], 9},
	77: {"PutCheck", empty[PutCheck], 9},
	78: {"DeleteCheck", empty[DeleteCheck], 9},
	79: {"PutApproval", empty[PutApproval], 9},
	80: {"PutTeam", empty[PutTeam], 10},
	81: {"DeleteTeam", empty[DeleteTeam], 10},
	82: {"ReserveCalls", empty[ReserveCalls], 10},
}

type commandType uint16

func empty[T any, C interface {
	*T
	Command
}]() Command {
	return C(new(T))
}

// newCommand returns an empty command to decode into, or nil if this version does not support the type.
func newCommand(t commandType) Command {
	if t == 0 || int(t) >= len(commands) {
		return nil
	}
	return commands[t].empty()
}

var commandTypes = func() map[reflect.Type]commandType {
	types := map[reflect.Type]commandType{}
	for t := commandType(1); int(t) < len(commands); t++ {
		types[reflect.TypeOf(newCommand(t))] = t
	}
	return types
}()

func typeOf(c Command) commandType { return commandTypes[reflect.TypeOf(c)] }

// CommandName returns the stable name of a command's type. Request ids are derived from it, so every version must return the same name:
// otherwise a request that is retried on an upgraded leader is applied twice. Released versions used the output of %T, hence the prefix.
func CommandName(c Command) string { return "*raftfsm." + commands[typeOf(c)].name }

// Expect makes a write conditional on the record's ModifyIndex. nil means unconditional, and 0 means that the record must not exist.
type Expect = *uint64
