package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"time"
	"unicode"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/freshness"
	"github.com/sallyport-gateway/sallyport/cluster/gossip"
	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Self is the description of itself that a node sends to other nodes.
type Self struct {
	Region string `cbor:"1,keyasint"`
	// ClusterAddr and GossipAddr are the host:port addresses for other nodes. URL is the address for clients.
	ClusterAddr string `cbor:"2,keyasint"`
	GossipAddr  string `cbor:"3,keyasint"`
	URL         string `cbor:"4,keyasint"`
	Version     string `cbor:"5,keyasint"` // the version of the binary
	Level       uint16 `cbor:"6,keyasint"` // the highest Raft command level that the node accepts
}

// Config configures a Node.
type Config struct {
	DataDir *DataDir
	// KEK is the key-encryption key that protects the node's private keys.
	KEK *crypto.KEK
	// WrappedKEK returns the URL of a key management service and the KEK as encrypted by it, for backups. Both are empty if no service is
	// used. It may be nil.
	WrappedKEK func() (service, wrapped string)
	// Conn is the UDP socket for traffic with other nodes. Node.Shutdown closes it.
	Conn net.PacketConn
	Self Self
	// FindAddresses returns the current values for Self.ClusterAddr and Self.GossipAddr. It is called every few seconds. It may be nil.
	FindAddresses func(context.Context, directory.Recorded) (clusterAddr, gossipAddr string)
	// GossipListen is the host:port on which to gossip. Empty disables gossip.
	GossipListen string
	// GossipListener is already bound to GossipListen. The caller closes it after Node.Shutdown. It may be nil.
	GossipListener *gossip.Listener
	// Load returns the number of calls in flight and whether the node is about to stop. It may be nil.
	Load func() (calls int, draining bool)
	// DrainOutbox waits until the cluster has stored the results of this node's token requests. It is called before another node removes
	// this one. It may be nil.
	DrainOutbox func(context.Context) error
	// OnBroadcast is called with each message that another node sends with Node.Broadcast. It may be nil.
	OnBroadcast func(message []byte)
	// Committed is called with every command that this node commits, and with the context of its Apply call, which may have ended. That
	// call waits for it, but other commands do not. It may be nil.
	Committed func(context.Context, Commit)
	// AuthorRevoked is called instead of Committed when a command is rejected because its author, the admin token that requested it, was
	// revoked.
	AuthorRevoked func(c raftfsm.Command, author string)
	// Bootstrap creates a single-node Raft group if the data directory has none yet.
	Bootstrap    bool
	Preset       Preset
	MaxStaleness time.Duration // how old the local state may be before the node refuses calls; 0 means the preset's default
	// LongestAllowance returns the longest time for which the onStale settings let a node serve some calls while it is cut off from the
	// leader. ReadyAllowance returns for how long such a node still reports that it is ready. If they are nil, only MaxStaleness applies.
	LongestAllowance, ReadyAllowance func(raftfsm.View) time.Duration
	// RolledBack is called on the leader once it has dropped the refresh tokens and sessions of a cluster that was restored from disk
	// snapshots. It may be nil.
	RolledBack func(keptTokens bool)
	// ReplaceDead is how long a voter may be unreachable before it loses its vote. 0 means never.
	ReplaceDead time.Duration
	// RemoveDeadEdge is how long an edge may be unreachable before it is removed, unless an allowance is longer. 0 means never.
	RemoveDeadEdge time.Duration
	// RaftEdges is how many edges receive the log as non-voting members of the Raft group. Further edges fetch the log from other nodes. The
	// value must be equal on all nodes. 0 means the default.
	RaftEdges int
	// Seeds are host names or addresses at which the node looks for members when it cannot reach a leader; see package seeds.
	Seeds []string
	// Pods lets nodes join with their Kubernetes service account token. It may be nil.
	Pods Pods
	// PodVoters limits the number of voters: beyond it, no Kubernetes pod may join as a voter. The Cluster resource can override it. 0 means
	// the default.
	PodVoters int
	// PodSharedName is a host that edge pods may advertise although it is not their own; see pki.EdgeName.
	PodSharedName string
	// Names is the subset of Hosts that the client-facing certificate must cover. If it lacks one of them, it is renewed immediately.
	Names []string
	// Hosts are extra names for the client-facing certificate, besides the URL's host. Only voters get them.
	Hosts  []string
	Logger *slog.Logger
	// Health receives the conditions of the node and its background jobs. It may be nil.
	Health *health.Registry
	// BootTime reads a monotonic clock that keeps running while the machine is suspended. Nil means the operating system's boot clock.
	BootTime func() time.Duration

	// fanOut is how many other edges fetch the log from one edge. Only tests set it; 0 means the default.
	fanOut int
	// minVoterLevel is the lowest level of a voter beside which the node starts. Only tests set it, to form a cluster of an old release;
	// 0 means the level of the previous release.
	minVoterLevel uint16
	// lookupIP replaces DNS for the names of other nodes. Only tests set it.
	lookupIP func(ctx context.Context, network, host string) ([]netip.Addr, error)
	// beforeLogWrite is called before entries are written to the Raft log. Tests use it to simulate a stuck disk.
	beforeLogWrite func([]*raft.Log)
}

// applyDefaults fills in unset fields, validates the configuration and returns the preset's timing.
func (c *Config) applyDefaults() (timing, error) {
	if err := pki.CheckSharedName(c.PodSharedName); err != nil {
		return timing{}, fmt.Errorf("pod-shared-name: %w", err)
	}
	t, err := c.Preset.timing()
	if err != nil {
		return timing{}, err
	}
	c.MaxStaleness = cmp.Or(c.MaxStaleness, c.Preset.DefaultStaleness())
	if least := t.minStaleness(); c.MaxStaleness < least {
		return timing{}, fmt.Errorf("a max-staleness of %s is less than the %s that a change of leader may take: raise it", c.MaxStaleness, least)
	}
	if c.WrappedKEK == nil {
		c.WrappedKEK = func() (service, wrapped string) { return "", "" }
	}
	if c.LongestAllowance == nil || c.ReadyAllowance == nil {
		none := func(raftfsm.View) time.Duration { return 0 }
		c.LongestAllowance, c.ReadyAllowance = none, none
	}
	if c.BootTime == nil {
		c.BootTime = freshness.BootClock()
	}
	c.Self.Level = cmp.Or(c.Self.Level, raftfsm.Level)
	return t, nil
}

const (
	maxURL     = 2048
	maxVersion = 64
)

var regionName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9-]{0,62}$`)

// validate rejects malformed values, which would otherwise reach every node and client through the node's record.
func (s Self) validate() error {
	if !regionName.MatchString(s.Region) {
		return fmt.Errorf("%.80q is not a valid region: use up to 63 letters, digits and hyphens", s.Region)
	}
	if err := directory.ValidateAddress(s.ClusterAddr); err != nil {
		return fmt.Errorf("the cluster address: %w", err)
	}
	if s.GossipAddr != "" {
		if err := directory.ValidateAddress(s.GossipAddr); err != nil {
			return fmt.Errorf("the gossip address: %w", err)
		}
	}
	u, err := url.Parse(s.URL)
	if err != nil || len(s.URL) > maxURL || !isHTTPSOrigin(u) {
		return fmt.Errorf("%.80q is not a valid node URL: use a form such as https://gateway.example:8443", s.URL)
	}
	if len(s.Version) > maxVersion {
		return errors.New("the node's version string is too long")
	}
	for _, text := range []string{s.ClusterAddr, s.GossipAddr, s.URL, s.Version} {
		if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
			return fmt.Errorf("%.80q has characters that cannot be printed", text)
		}
	}
	return nil
}

// isHTTPSOrigin reports whether u has only the scheme https, a host and an optional port.
func isHTTPSOrigin(u *url.URL) bool {
	hasExtraParts := u.User != nil || u.Path != "" || u.RawQuery != "" || u.Fragment != ""
	return u.Scheme == "https" && u.Host != "" && !hasExtraParts
}
