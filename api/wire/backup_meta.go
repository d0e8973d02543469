package wire

import (
	"strings"
	"time"
)

// BackupMeta is the metadata stored in a backup archive.
type BackupMeta = Meta

// Meta gives its name to the API's schema of BackupMeta.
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

	// The remaining fields do not exist in format 1.

	Voters []VoterKey `json:"voters,omitempty"` // the keys that open the archive, sorted by node
	// VotersLeftOut lists the voters that had not published a usable backup key.
	VotersLeftOut []string `json:"votersLeftOut,omitempty"`
	// Exposed is set if some secrets were still sealed with keys that the data directory of a removed voter holds.
	Exposed bool `json:"exposed,omitempty"`
}

// OpeningKeys lists the key-encryption keys that open an archive of either format.
func (m *Meta) OpeningKeys() []VoterKey {
	if len(m.Voters) == 0 {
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

// ArchivedKeyring lists the key ids of a keyring in an archive.
type ArchivedKeyring struct {
	Name    string   `json:"name"`
	Primary uint32   `json:"primary"` // the id of the key that encrypts new values
	Keys    []uint32 `json:"keys"`
}

// VoterKey describes a voter's key-encryption key. The fields are as in Meta.
type VoterKey struct {
	Node       string `json:"node"`
	KEK        string `json:"kek"`
	WrappedKEK string `json:"wrappedKEK,omitempty"`
}
