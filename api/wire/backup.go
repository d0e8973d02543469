package wire

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
)

// PathRestore accepts a backup archive. Only the leader serves it. Other nodes stream the request there.
const PathRestore = "/v1/restore"

// PathBackup serves a backup archive.
const PathBackup = "/v1/backup"

// RestoreTarget identifies the node to send a restore to.
type RestoreTarget struct {
	Leader  string `json:"leader" doc:"The id of the leader, which alone accepts restores."`
	Here    bool   `json:"here" doc:"True if a restore sent to this address reaches the leader."`
	URL     string `json:"url" doc:"The leader's URL for clients."`
	WrapKey []byte `json:"wrapKey" doc:"The leader's HPKE public key, for wrapping the archive's keyrings."`
}

// Restored is the result of a restore.
type Restored struct {
	Archive              BackupMeta `json:"archive"`
	Index                uint64     `json:"index" doc:"The Raft index at which the restored state took effect."`
	Incarnation          uint64     `json:"incarnation" doc:"A cluster-wide counter that increases with every restore."`
	Records              Records    `json:"records" doc:"The number of records after the restore."`
	GatewayTokensRefused int        `json:"gatewayTokensRefused" doc:"Tokens that were valid in the archive and are refused now."`
	AdminTokensRefused   int        `json:"adminTokensRefused"`
	CredentialsRevoked   []string   `json:"credentialsRevoked" nullable:"false" doc:"Active in the archive, and revoked since."`
	CredentialsEmpty     []string   `json:"credentialsEmpty" nullable:"false" doc:"Must be obtained or, if static, applied again."`
	Lost                 []string   `json:"lost" nullable:"false" doc:"Sealed values that could not be decrypted."`
	RolesLeftOut         []string   `json:"rolesLeftOut" nullable:"false" doc:"Role grants in the archive that were not restored."`
	Preview              *Foreseen  `json:"foreseen,omitempty" doc:"Only with dryRun: the tokens and rules that would be affected."`

	Accounts    []AccountSurvival  `json:"accounts,omitempty" doc:"What becomes of users' accounts and sign-ins, by upstream."`
	Unconfirmed []UnconfirmedUsers `json:"unconfirmed,omitempty" doc:"Restored users who may have left since the backup."`

	AssertionVerifiers []string `json:"assertionVerifiers,omitempty" nullable:"false" doc:"Upstreams and checks that get signed assertions."`
}

// Foreseen lists the effects that a dry run predicts for a restore. The type gives its name to the API's schema.
type Foreseen struct {
	Ends     Tokens   `json:"ends" doc:"Tokens that are valid now, or would be with keepTokens, and that this restore invalidates."`
	Keepable Tokens   `json:"keepable" doc:"The subset of ends that would stay valid with keepTokens."`
	Rules    []string `json:"rules" nullable:"false" doc:"Policies, redactions, checks and teams that the restore would change."`

	NewerTokens     []string `json:"newerTokens,omitempty" nullable:"false" doc:"Up to 1,000 tokens issued since the backup that stay valid."`
	NewerTokenCount int      `json:"newerTokenCount,omitempty" doc:"The number of all such tokens."`
}

// Tokens counts tokens by kind.
type Tokens struct {
	Agents  int `json:"agents" doc:"The number of agents that own the gateway tokens."`
	Gateway int `json:"gateway"`
	Admin   int `json:"admin"`
}

// The parts of a restore request's multipart body, in this order.
const (
	PartKeyrings = "keyrings" // optional JSON object: the archive's keyrings by name, encrypted for the leader's public key
	PartArchive  = "archive"
)

// BackupVerifier reads a whole archive, verifies it, and returns its metadata.
type BackupVerifier func(io.Reader) (BackupMeta, error)

// BackupKey describes a voter's key-encryption key.
type BackupKey struct {
	Node    string `json:"node"`
	KEK     string `json:"kek,omitempty" doc:"The id of the key; omitted if the node has not published it."`
	Service string `json:"service,omitempty" doc:"The URL of the key management service that wraps the key."`
}

func (k BackupKey) String() string {
	if name := cmp.Or(k.Service, k.KEK); name != "" {
		return name + " of node " + k.Node
	}
	return "of node " + k.Node
}

// RetiredBackupKey is the key of a voter that is gone, and the keys that open backups from now on.
type RetiredBackupKey struct {
	BackupKey
	Remaining []BackupKey `json:"remaining" nullable:"false"`
}

// RetireBackupKey describes the voters' keys without that of node. It returns nil if node is not among the voters.
func RetireBackupKey(voters []BackupKey, node string) *RetiredBackupKey {
	i := slices.IndexFunc(voters, func(k BackupKey) bool { return k.Node == node })
	if i < 0 {
		return nil
	}
	return &RetiredBackupKey{voters[i], slices.Delete(slices.Clone(voters), i, i+1)}
}

// IsShared reports whether the same --key still opens new backups.
func (r RetiredBackupKey) IsShared() bool {
	return slices.ContainsFunc(r.Remaining, func(k BackupKey) bool {
		return (r.KEK != "" && k.KEK == r.KEK) || (r.Service != "" && k.Service == r.Service)
	})
}

// Notice tells the operator what the removal means for backups.
func (r RetiredBackupKey) Notice() string {
	key := "the key-encryption key " + r.String()
	switch {
	case r.KEK == "":
		return key + " opens no new backup, unless another voter shares it: keep the keys of the other voters"
	case r.IsShared():
		return key + " still opens new backups, because another voter shares it"
	}
	var names []string
	for _, k := range r.Remaining {
		names = append(names, k.String())
	}
	choice := strings.Join(names, " or ")
	if len(names) > 1 {
		choice = "of a voter that stays: " + choice
	}
	return key + " opens no new backup, only earlier ones; for new backups, keep the key " + choice
}

// PathBackupConfirm records that a client has stored a backup.
const PathBackupConfirm = "/v1/backup/confirm"

// HeaderWillConfirm announces a request to PathBackupConfirm. It is a header because older nodes refuse unknown query parameters.
const HeaderWillConfirm = "Sallyport-Will-Confirm"

// PathRefreshTrials takes an owner's choice to try the refresh tokens that may be spent.
const PathRefreshTrials = "/v1/refresh-trials"

// AccountSurvival counts what becomes of users' accounts at one upstream after a restore, a rollback or a recovery.
type AccountSurvival struct {
	Upstream  string `json:"upstream" doc:"The upstream, or @IDP for the sign-ins at an identity provider."`
	Continue  int    `json:"continue"`
	Reconnect int    `json:"reconnect" doc:"Their users must connect or sign in again, at the latest when the access token expires."`
	Triable   int    `json:"triable" doc:"The subset of reconnect with a single-use refresh token that an owner can choose to try once."`
	OnTrial   int    `json:"onTrial" doc:"Accounts whose refresh token an owner has chosen to try."`
	SetAside  int    `json:"setAside" doc:"Accounts that return if their upstream and identity provider are applied again within seven days."`
}

// RefreshTrials is the state of users' accounts after an owner's choice, or before it for a dry run.
type RefreshTrials struct {
	Accounts []AccountSurvival `json:"accounts" nullable:"false"`
}

// UnconfirmedUsers counts the users of an identity provider who have access again after a restore, although they may have left since the
// backup.
type UnconfirmedUsers struct {
	Provider string `json:"provider"`
	Pausing  int    `json:"pausing" doc:"Users whose agents pause within a day, unless the identity provider confirms them."`
	Staying  int    `json:"staying" doc:"Users who keep their access until SCIM or an operator ends it."`
}

// LeaverRemedy tells an operator how to shut out the users who left after a backup.
const LeaverRemedy = "Run a full SCIM synchronization at the identity provider, and `sallyport revoke user` for each leaver that it omits."

// DescribeUnconfirmed words the warning about one identity provider's possible leavers.
func DescribeUnconfirmed(n UnconfirmedUsers) string {
	return fmt.Sprintf("restored users of %s who may have left since the backup: %d pause within a day unless confirmed, %d keep their access",
		n.Provider, n.Pausing, n.Staying)
}

// BackupSource opens an archive. It may be called more than once.
type BackupSource func() (io.ReadCloser, error)
