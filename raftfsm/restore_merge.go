package raftfsm

import (
	"errors"
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// MergeOptions configures the restore of a backup.
type MergeOptions struct {
	// KeepTokens keeps the archive's tokens valid unless the current state shows that they were revoked. It also keeps those that
	// were issued since: see merge.keepsCurrentToken. Without it, all gateway tokens and all earlier MCP sessions are revoked.
	KeepTokens bool
	// Time is the time of the restore, in Unix milliseconds.
	Time int64
	// Reseal decrypts a sealed value from the archive and seals it for the current cluster, with the same binding. For a credential it returns
	// one copy per region, and Merge keeps those in the upstream's regions. Other values are returned under the key "". An empty result omits
	// the value, and an error aborts Merge.
	Reseal func(SealedValue) (map[string][]byte, error)

	rolledBack bool // set by MergeRolledBack
}

// ErrNewerArchive means that a restore would bring in records above the level in use.
var ErrNewerArchive = errors.New("the archive has newer formats than this cluster writes until its upgrade is finished: " +
	remedyForLevel(Level) + ", or restore a backup from before the upgrade")

// maxCounter limits an archive's index and incarnation. The restored state counts on from them, so they must be far from overflowing.
const maxCounter = 1 << 56

// Merge builds the state that results from restoring archive over current.
//
// Agents, upstreams, policies, shared credentials, tokens, settings and identity providers come from archive. The cluster record (with the
// next incarnation), nodes, keyrings, join tokens, request ids, admin tokens and pending token revocations come from current. Revisions and
// registrations come from both. So do users and SCIM users, which are dormant unless the archive has their issuer.
//
// People keep the accounts, sign-ins, sessions and grants that they hold in current. The archive adds the other accounts and sign-ins,
// whose refresh tokens may be spent: see View.MayBeSpent. Its sessions, flows, grants and codes never return, because they may have
// been used or ended since the backup.
//
// Nothing that current shows as revoked becomes valid again. Revocations, removed nodes and used join tokens are taken from both states. An
// agent, token or credential that was revoked or deleted after the backup stays revoked. So does a token of the same cluster that current
// lacks, since it was deleted with its agent or after it expired. A revocation that was purged together with its subject can no longer be
// detected, which is why all tokens are revoked by default. Roles that were taken away are not regained either: see merge.roles.
//
// Restored records get the result's Index as their ModifyIndex. Their other indexes keep their relative order, so comparisons between them
// still hold. They stay unchanged if the archive comes from current's log, and are shifted past current's index otherwise. The Raft log
// must continue after the result's Index, so pass that index in the snapshot metadata. Apply rejects entries at or below it.
func Merge(current, archive *State, opts MergeOptions) (*Snapshot, error) {
	m, err := newMerge(current.Read(), archive.Read(), opts)
	if err != nil {
		return nil, fmt.Errorf("restore a backup: %w", err)
	}
	for _, step := range []func() error{
		m.swapPeople, m.level, m.history,
		m.cluster, m.nodes, m.auditHeads, m.joinTokens, m.keyringsAndRequests, m.revocations, m.acmeOrders, // cluster membership and bookkeeping
		m.pendingTokenRevocations, m.users, m.stalenessBounds, m.backups, m.revokedValues, // from the current state, or from both
		m.agents, m.upstreams, m.policies, m.gatewayTokens, m.adminTokens, // from the archive
		m.settings, m.identityProviders, m.roles, m.redactions, m.checks, m.tools, m.pins, m.toolsets, m.teams,
		m.heldCredentials, m.credentials, m.revokedCredentials, m.registrations, m.sessions, m.authorizations, // mostly what people hold
		m.directory, m.dormant,
		m.retiredClients, m.serverSessions, m.submissions,
		m.clients, m.used, m.signingKeys, m.stops, m.acmeAccounts, m.revisions, m.dailyCounts, m.callMarks, m.blocksAside, // from both states
	} {
		if err := step(); err != nil {
			return nil, fmt.Errorf("restore a backup: %w", err)
		}
	}
	m.tx.db.Freeze()
	return &Snapshot{codec: current.codec, view: newView(m.tx.db, m.tx.index)}, nil
}

// subject identifies the target of a revocation.
type subject struct {
	kind SubjectKind
	id   string
}

// merge holds the working state of one call to Merge.
type merge struct {
	opts             MergeOptions
	current, archive View
	// sameCluster is true if this cluster created the archive, so that current shows the later history of its records. sameLog is true if, in
	// addition, the archive's indexes refer to current's log.
	sameCluster, sameLog bool
	// knowsArchive is true if the archive is an earlier state of current, which has therefore seen everything in it. It is false for a
	// backup of another cluster, or from a part of the log that was lost since.
	knowsArchive bool
	// directories holds, by name, the provider of each directory that is live in both current and archive. See merge.swapPeople.
	directories map[string]*IdentityProvider
	// revoked holds the subjects that were revoked after the backup.
	revoked map[subject]bool
	tx      *txn
}

func newMerge(current, archive View, opts MergeOptions) (*merge, error) {
	here, ok := current.Cluster()
	if !ok {
		return nil, errors.New("there is no cluster to restore into: start one with `sallyport node start --bootstrap`")
	}
	there, ok := archive.Cluster()
	if !ok {
		return nil, errors.New("the archive holds no cluster: use a backup taken after the bootstrap")
	}
	if archive.index > maxCounter || there.Incarnation > maxCounter {
		return nil, fmt.Errorf(
			"the archive is corrupt: its log index %d or its incarnation %d is impossibly high", archive.index, there.Incarnation,
		)
	}
	if archive.LevelInUse() > current.LevelInUse() {
		return nil, ErrNewerArchive
	}
	m := &merge{opts: opts, current: current, archive: archive, revoked: map[subject]bool{}}
	m.sameCluster = here.ID == there.ID
	m.sameLog = m.sameCluster && archive.index <= current.index
	taken := map[uint64][]string{}
	for r := range current.RevocationsAfter(0) {
		taken[r.CreateIndex] = append(taken[r.CreateIndex], r.ID)
		old, known := archive.Revocation(r.ID)
		if known = known && old.Kind == r.Kind && old.Subject == r.Subject; !known && !r.Superseded {
			m.revoked[subject{r.Kind, r.Subject}] = true
		}
	}
	for r := range archive.RevocationsAfter(0) {
		if r.CreateIndex > archive.index {
			return nil, fmt.Errorf("the archive is corrupt: revocation %s is newer than the archive itself", r.ID)
		}
		if ids, ok := taken[r.CreateIndex]; ok && !slices.Contains(ids, r.ID) {
			m.sameLog = false // the logs diverged before the backup
		}
	}
	m.knowsArchive = m.sameLog && !current.Excludes(archive.Period()) &&
		(here.RecoveredIndex == there.RecoveredIndex || archive.index <= here.RecoveredIndex)
	index := current.index + 1
	if !m.sameLog {
		index += archive.index
	}
	if opts.rolledBack {
		index += RollbackGap(opts.Time)
	}
	m.tx = &txn{db: newDB(), index: index}
	return m, nil
}

// mapIndex converts a log index of the archive to the corresponding index in the restored state.
func (m *merge) mapIndex(index uint64) uint64 {
	index = min(index, m.archive.index)
	if index == 0 || m.sameLog {
		return index
	}
	return m.current.index + index
}

// restored returns the Meta that an archived record has after the restore.
func (m *merge) restored(old Meta) Meta {
	return Meta{
		CreateIndex: m.mapIndex(old.CreateIndex), CreateTime: old.CreateTime, ModifyIndex: m.tx.index, ModifyTime: m.opts.Time,
		ByHand: old.ByHand,
	}
}

// keyringsAndRequests copies the current keyrings and request ids unchanged.
func (m *merge) keyringsAndRequests() error {
	putAll(m.tx, tableKeyrings, m.current.Keyrings())
	putAll(m.tx, tableRequests, store.All(m.current.db, tableRequests))
	return nil
}

// restoreAll restores the archived records of a type that need no change except to their Meta and their sealed values.
func restoreAll[T any, S Stamped[T]](m *merge) error {
	for r := range All[T](m.archive) {
		next := *r
		*S(&next).RecordMeta() = m.restored(*S(r).RecordMeta())
		if err := m.resealFields(&next); err != nil {
			return err
		}
		put(m.tx, tableOf[T](), &next)
	}
	return nil
}
