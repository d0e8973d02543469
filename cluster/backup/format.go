// Package backup reads and writes the archives that store a cluster's state outside the cluster.
//
// An archive is a gzip stream (RFC 1952) of a tar file (POSIX ustar) with exactly these entries, in this order:
//
//	meta.json       a description of the archive; see Meta
//	keys/NODE       the archive's own random key, wrapped for the key-encryption key of each voter, sorted by node
//	keyrings/NAME   every keyring, sorted by name and wrapped with the archive's key
//	state.snap      the replicated state as raftfsm writes it; all secrets in it are sealed under the keyrings
//	SHA256SUMS      the SHA-256 of every entry before it, as sha256sum(1) writes and checks them, and the seal
//
// Format 1 has no keys/. Its keyrings are wrapped with the key-encryption key of the voter that made the archive.
//
// The seal is the last line of SHA256SUMS, "# seal BASE64". It is the SHA-256 of the preceding lines, encrypted with the control keyring
// and bound to the cluster id and the log index. The checksums detect accidental corruption, and the seal authenticates the archive. Only
// voters and the holders of their key-encryption keys have the control keyring. An archive that anyone else altered or spliced is refused
// when it is restored or inspected with a key. The seal does not prove that an archive is the newest: check the time and index in Meta.
//
// An archive holds no secret in clear text. Names and settings of agents, upstreams and policies, token hashes and public keys are
// readable.
package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The formats of archives. This version reads both, and writes FormatAllVoters.
const (
	// FormatOneKey is that of 0.4.0 and older. It opens only with the key-encryption key of the voter that saved it.
	FormatOneKey = 1
	// FormatAllVoters opens with the key-encryption key of any voter.
	FormatAllVoters = 2
)

const (
	nameMeta    = "meta.json"
	dirKeys     = "keys/"
	dirKeyrings = "keyrings/"
	nameState   = "state.snap"
	nameSums    = "SHA256SUMS"
	sealMark    = "# seal "
	sealKind    = "backup" // the Kind in the associated data of the seal, the encrypted hash that authenticates an archive
)

// Limits on the entries of an archive.
const (
	maxMeta     = 1 << 20   // bytes in meta.json
	maxKeyring  = 64 << 10  // bytes in one encrypted keyring
	maxKeyrings = 1024      // how many keyrings one archive may contain
	maxVoters   = 1024      // how many copies of its key one archive may contain
	maxState    = 1<<33 - 1 // bytes in state.snap; a ustar header cannot express a larger size
	maxSums     = 1 << 20   // bytes in SHA256SUMS

	// MaxBytes limits the compressed size of an archive.
	MaxBytes = 1 << 33
)

var (
	// ErrDamaged means that an archive is corrupt or truncated.
	ErrDamaged = errors.New("the archive is corrupt")
	// ErrNoBackup means that the input is not an archive or, if the error also wraps format.ErrVersion, has an unsupported format.
	ErrNoBackup = errors.New("this is not a backup that this version of sallyport can read")
	// ErrForged means that an archive is well-formed, but fails authentication: the encrypted hash in SHA256SUMS does not match its keys or
	// content.
	ErrForged = errors.New("the archive was altered or assembled by someone without the keys of its cluster")
)

// Meta is the content of meta.json.
type Meta struct {
	Format      int               `json:"format"`
	Cluster     string            `json:"cluster"`
	Incarnation uint64            `json:"incarnation"`
	Index       uint64            `json:"index"` // the last Raft log index that the archive includes
	Time        time.Time         `json:"time"`
	Node        string            `json:"node"` // the node that made the archive
	Version     string            `json:"version"`
	KEK         string            `json:"kek"` // the id of that node's key-encryption key
	Records     Records           `json:"records"`
	Keyrings    []ArchivedKeyring `json:"keyrings"` // sorted by name
	// WrappedKEK is the key-encryption key, itself encrypted by a key management service. If it is set, a restore needs only access to that
	// service.
	WrappedKEK string `json:"wrappedKEK,omitempty"`

	// The remaining fields exist only in FormatAllVoters.

	Voters []VoterKey `json:"voters,omitempty"` // the keys that open the archive, sorted by node
	// VotersLeftOut lists the voters that had not published a usable backup key.
	VotersLeftOut []string `json:"votersLeftOut,omitempty"`
	// Exposed is set if some secrets were still sealed with keys that the data directory of a removed voter holds.
	Exposed bool `json:"exposed,omitempty"`
}

// VoterKey describes a voter's key-encryption key. The fields are as in Meta.
type VoterKey struct {
	Node       string `json:"node"`
	KEK        string `json:"kek"`
	WrappedKEK string `json:"wrappedKEK,omitempty"`
}

// OpeningKeys lists the key-encryption keys that open an archive of either format.
func (m *Meta) OpeningKeys() []VoterKey {
	if m.Format == FormatOneKey {
		return []VoterKey{{Node: m.Node, KEK: m.KEK, WrappedKEK: m.WrappedKEK}}
	}
	return m.Voters
}

// DescribeKeys names the keys that open the archive, as in "1f of node a or 2e of node b".
func (m *Meta) DescribeKeys() string {
	var names []string
	for _, k := range m.OpeningKeys() {
		names = append(names, k.KEK+" of node "+k.Node)
	}
	return strings.Join(names, " or ")
}

// keyEntries returns the names of the entries between meta.json and state.snap, in their order.
func (m *Meta) keyEntries() (names []string) {
	for _, v := range m.Voters {
		names = append(names, dirKeys+v.Node)
	}
	for _, k := range m.Keyrings {
		names = append(names, dirKeyrings+k.Name)
	}
	return names
}

// ArchivedKeyring lists the key ids of a keyring in an archive.
type ArchivedKeyring struct {
	Name    string   `json:"name"`
	Primary uint32   `json:"primary"` // the id of the key that encrypts new values
	Keys    []uint32 `json:"keys"`
}

// Records holds the number of records of each kind.
type Records struct {
	Agents        int `json:"agents"`
	Upstreams     int `json:"upstreams"`
	Policies      int `json:"policies"`
	Credentials   int `json:"credentials"`
	GatewayTokens int `json:"gatewayTokens"`
	AdminTokens   int `json:"adminTokens"`
	Revocations   int `json:"revocations"`
	Nodes         int `json:"nodes"`
	JoinTokens    int `json:"joinTokens"`
	Keyrings      int `json:"keyrings"`
}

// CountRecords counts the records of a state.
func CountRecords(v raftfsm.View) Records {
	return Records{
		Agents: count(v.Agents()), Upstreams: count(v.Upstreams()), Policies: count(v.Policies()), Credentials: count(v.Credentials()),
		GatewayTokens: count(v.GatewayTokens()), AdminTokens: count(v.AdminTokens()), Revocations: count(v.RevocationsAfter(0)),
		Nodes: count(v.Nodes()), JoinTokens: count(v.JoinTokens()), Keyrings: count(v.Keyrings()),
	}
}

func count[T any](records func(func(T) bool)) (n int) {
	records(func(T) bool { n++; return true })
	return n
}

// sealBinding returns the associated data for the encrypted hash that authenticates the archive. It makes that hash valid only for this
// cluster and log index.
func (m *Meta) sealBinding() crypto.Binding {
	return crypto.Binding{Kind: sealKind, ID: m.Cluster, Generation: m.Index}
}

// validate rejects metadata that a Writer would never produce. Keyring names matter because they become names of tar entries.
func (m *Meta) validate() error {
	if m.Cluster == "" || m.Index == 0 || m.Time.IsZero() {
		return errors.New("the cluster, index or time is missing")
	}
	if len(m.Keyrings) == 0 || len(m.Keyrings) > maxKeyrings {
		return fmt.Errorf("%d keyrings are listed, but there must be between 1 and %d", len(m.Keyrings), maxKeyrings)
	}
	control := false
	for i, k := range m.Keyrings {
		if !validName(k.Name) {
			return fmt.Errorf("%.80q is not a valid keyring name", k.Name)
		}
		if i > 0 && m.Keyrings[i-1].Name >= k.Name {
			return fmt.Errorf("keyring %q is listed twice or out of order", k.Name)
		}
		if len(k.Keys) == 0 {
			return fmt.Errorf("keyring %q has no keys", k.Name)
		}
		control = control || k.Name == raftfsm.KeyringControl
	}
	if !control {
		return fmt.Errorf("keyring %q is missing", raftfsm.KeyringControl)
	}
	return m.validateVoters()
}

func (m *Meta) validateVoters() error {
	if (len(m.Voters) == 0) != (m.Format == FormatOneKey) || len(m.Voters) > maxVoters {
		return fmt.Errorf("format %d cannot have the keys of %d voters", m.Format, len(m.Voters))
	}
	for i, v := range m.Voters {
		if !validName(v.Node) || (i > 0 && m.Voters[i-1].Node >= v.Node) {
			return fmt.Errorf("the voter %.80q is invalid, listed twice or out of order", v.Node)
		}
	}
	return nil
}

func validName(name string) bool {
	const maxName = 90 // a ustar name has at most 100 bytes
	if len(name) > maxName || !fs.ValidPath(dirKeyrings+name) {
		return false
	}
	return !strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' || r == '\\' })
}
