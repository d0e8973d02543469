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
	1:  {"SetCluster", empty[SetCluster], 11},
	2:  {"PutAgent", empty[PutAgent], 11},
	3:  {"DeleteAgent", empty[DeleteAgent], 11},
	4:  {"PutUpstream", empty[PutUpstream], 11},
	5:  {"DeleteUpstream", empty[DeleteUpstream], 11},
	6:  {"PutPolicy", empty[PutPolicy], 11},
	7:  {"DeletePolicy", empty[DeletePolicy], 11},
	8:  {"PutGatewayToken", empty[PutGatewayToken], 11},
	9:  {"PutAdminToken", empty[PutAdminToken], 11},
	10: {"PutCredential", empty[PutCredential], 11},
	11: {"Revoke", empty[Revoke], AnyLevel},
	12: {"Purge", empty[Purge], 11},
	13: {"Barrier", empty[Barrier], AnyLevel},
	14: {"PutCluster", empty[PutCluster], 11},
	15: {"PutJoinToken", empty[PutJoinToken], 11},
	16: {"DeleteJoinToken", empty[DeleteJoinToken], 11},
	17: {"AdmitNode", empty[AdmitNode], 11},
	18: {"PutNode", empty[PutNode], AnyLevel},
	19: {"RemoveNode", empty[RemoveNode], AnyLevel},
	20: {"PutKeyring", empty[PutKeyring], 11},
	21: {"Reseal", empty[Reseal], 11},
	22: {"PutSettings", empty[PutSettings], 11},
	23: {"DeleteSettings", empty[DeleteSettings], 11},
	24: {"PutIdentityProvider", empty[PutIdentityProvider], 11},
	25: {"DeleteIdentityProvider", empty[DeleteIdentityProvider], 11},
	26: {"PutUser", empty[PutUser], 11},
	27: {"PutSession", empty[PutSession], 11},
	28: {"TouchSession", empty[TouchSession], 11},
	29: {"EndSession", empty[EndSession], 11},
	30: {"PutFlow", empty[PutFlow], 11},
	31: {"TakeFlow", empty[TakeFlow], 11},
	32: {"PutRegistration", empty[PutRegistration], 11},
	33: {"DeleteRegistration", empty[DeleteRegistration], 11},
	34: {"ConnectCredential", empty[ConnectCredential], 11},
	35: {"BeginRefresh", empty[BeginRefresh], 11},
	36: {"CompleteRefresh", empty[CompleteRefresh], 11},
	37: {"RequestRefresh", empty[RequestRefresh], 11},
	38: {"PutPendingTokenRevocation", empty[PutPendingTokenRevocation], 11},
	39: {"EndPendingTokenRevocation", empty[EndPendingTokenRevocation], 11},
	40: {"PutRole", empty[PutRole], 11},
	41: {"DeleteRole", empty[DeleteRole], 11},
	42: {"PutAccount", empty[PutSCIMUser], 11},
	43: {"DeleteAccount", empty[DeleteSCIMUser], 11},
	44: {"PutGroup", empty[PutGroup], 11},
	45: {"DeleteGroup", empty[DeleteGroup], 11},
	46: {"PutMembers", empty[PutMembers], 11},
	47: {"PutClient", empty[PutClient], 11},
	48: {"PutCode", empty[PutCode], 11},
	49: {"TakeCode", empty[TakeCode], 11},
	50: {"RotateRefreshToken", empty[RotateRefreshToken], 11},
	51: {"UseOnce", empty[UseOnce], 11},
	52: {"PutSigningKey", empty[PutSigningKey], 11},
	53: {"PutRedaction", empty[PutRedaction], 11},
	54: {"DeleteRedaction", empty[DeleteRedaction], 11},
	55: {"PutAuditHead", empty[PutAuditHead], 11},
	56: {"PutTools", empty[PutTools], 11},
	57: {"ApproveTools", empty[ApproveTools], 11},
	58: {"SealQuery", empty[SealQuery], 11},
	59: {"PutAccess", empty[PutAccess], 11},
	60: {"Admit", empty[Admit], 11},
	61: {"NoteFailures", empty[NoteFailures], 11},
	62: {"RotateGatewayToken", empty[RotateGatewayToken], 11},
	63: {"UseGatewayTokens", empty[UseGatewayTokens], 11},
	64: {"AddPendingTokenRevocation", empty[AddPendingTokenRevocation], 11},
	65: {"PutToolset", empty[PutToolset], 11},
	66: {"DeleteToolset", empty[DeleteToolset], 11},
	67: {"PutACMEAccount", empty[PutACMEAccount], 11},
	68: {"PutACMEOrder", empty[PutACMEOrder], 11},
	69: {"DeleteACMEOrder", empty[DeleteACMEOrder], 11},
	70: {"KeepApprovedTools", empty[KeepApprovedTools], 11},
	71: {"PutLastError", empty[PutLastError], 11},
	72: {"StartSignInChecks", empty[StartSignInChecks], 11},
	73: {"UpdateUserClaims", empty[UpdateUserClaims], 11},
	74: {"BarPod", empty[BarPod], 11},
	75: {"StageChange", empty[StageChange], 11},
	76: {"CommitChange", empty[CommitChange], 11},
	77: {"PutCheck", empty[PutCheck], 11},
	78: {"DeleteCheck", empty[DeleteCheck], 11},
	79: {"PutApproval", empty[PutApproval], 11},
	80: {"PutTeam", empty[PutTeam], 11},
	81: {"DeleteTeam", empty[DeleteTeam], 11},
	82: {"ReserveCalls", empty[ReserveCalls], 11},
	83: {"PutClientIDKey", empty[PutClientIDKey], 11},
	84: {"EraseUser", empty[EraseUser], 11},
	85: {"PutRevokedValues", empty[PutRevokedValues], 11},
	86: {"PutStalenessBounds", empty[PutStalenessBounds], 11},
	87: {"RaiseLevel", empty[RaiseLevel], 12},
	88: {"TryRefreshTokens", empty[TryRefreshTokens], 12},
	89: {"PutBackupKey", empty[PutBackupKey], 12},
	90: {"RecordBackup", empty[RecordBackup], 12},
	91: {"DeactivateDormantAccount", empty[DeactivateDormantSCIMUser], 12},
	92: {"NoteProvisioningRefusal", empty[NoteProvisioningRefusal], 13},
	93: {"PutAnnounced", empty[PutAnnounced], 14},
	94: {"PutServingLimit", empty[PutServingLimit], 15},
	95: {"ConfirmUserClaims", empty[ConfirmUserClaims], 15},
	96: {"PutCallMarks", empty[PutCallMarks], 15},
	97: {"PutServerSessions", empty[PutServerSessions], 16},
	98: {"BeginSubmission", empty[BeginSubmission], 16},
	99: {"FinishSubmission", empty[FinishSubmission], 16},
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
