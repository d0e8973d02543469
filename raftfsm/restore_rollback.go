package raftfsm

// MergeRolledBack builds the state that follows a rollback of the voters' disks. It restores state over itself with Merge, so that
// everything that may have been spent or revoked in the lost part of the log is treated as in a backup. now is in Unix milliseconds.
//
// Merge trusts the current state's admin tokens and join tokens. Here they are as old as the rest, so they too need keepTokens.
//
// The result's Index is RollbackGap(now) beyond state's.
func MergeRolledBack(state *State, keepTokens bool, now int64) (*Snapshot, error) {
	return Merge(state, state, MergeOptions{
		KeepTokens: keepTokens, Time: now, rolledBack: true,
		Reseal: func(v SealedValue) (map[string][]byte, error) {
			return map[string][]byte{v.Slot: v.Sealed}, nil // the keyrings are unchanged
		},
	})
}

// RollbackGap returns how many log indexes a rollback skips. Access tokens and edges still carry indexes of the lost log, which must all
// count as earlier than the rollback. The gap grows with time, so that this also holds if the same snapshots are restored twice.
func RollbackGap(now int64) uint64 { return uint64(max(now, 0)) }

// distrustsCurrentTokens reports whether tokens that the current state shows as valid may have been revoked.
func (m *merge) distrustsCurrentTokens() bool { return m.opts.rolledBack && !m.opts.KeepTokens }
