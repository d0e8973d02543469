// Package config defines a node's settings, loads them from flags, the environment and a file, and validates them.
//
// A setting has one name everywhere: the flag --max-staleness is the variable SALLYPORT_MAX_STALENESS and the key
// max-staleness of the configuration file.
package config

import (
	"log/slog"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/sallyport-gateway/sallyport/internal/timetext"
)

// Node is the configuration of one node. Addresses are host:port; an empty host means all interfaces, port 0 a free port.
type Node struct {
	// ID names the node permanently. If it is empty, the id is read from the data directory or generated.
	ID string
	// Name is the prefix of a generated id. A joining node replaces the dead member with the same name.
	Name string
	// Join is a comma-separated list of voters to contact for joining: hosts, DNS names with several addresses, or SRV names.
	Join string
	// JoinTokenFile holds the join token. It is read only until the node is a member.
	JoinTokenFile string
	// JoinTimeout is how long the command `node join` keeps trying. It is a flag of that command only.
	JoinTimeout time.Duration
	// Kubernetes names the Helm release whose pods may join with their service account tokens. KubernetesDir is the volume with those tokens.
	Kubernetes    string
	KubernetesDir string
	// PodVoters is the default of Cluster.spec.podVoters while this node leads.
	PodVoters int
	// PodSharedName is a host that edge pods may advertise although it is that of publicURL or of another node.
	PodSharedName string
	// DataDir holds all of the node's persistent state.
	DataDir string
	// Listen is the public address: HTTP/3 on its UDP port, HTTP/2 and HTTP/1.1 on its TCP port.
	Listen string
	// ClusterListen is the UDP address for other nodes.
	ClusterListen string
	// GossipListen is the TCP and UDP address for gossip between nodes.
	GossipListen string
	// ClusterAdvertise and GossipAdvertise are the host:port at which other nodes reach those listeners. If empty, they are detected.
	ClusterAdvertise string
	GossipAdvertise  string
	// OpsListen serves metrics and profiles without authentication. Empty turns it off.
	OpsListen string
	// MetricsListen serves metrics and health, but no profiles. Empty turns it off.
	MetricsListen string
	// AdminListen is a separate address for the admin API. If it is empty, the API is served on Listen.
	AdminListen string
	// Console is the mode of the web console, which is served beside the admin API: on, read-only or off.
	Console string
	// Advertise is the URL at which clients reach this node. If it is empty, it is derived from Listen or the host name.
	Advertise string
	// Region is the node's location, such as a cloud region.
	Region string
	// TLSCert and TLSKey are PEM files. If both are empty, the cluster's CA issues the certificate.
	TLSCert string
	TLSKey  string
	// TLSNames is a comma-separated list of additional names for the node's certificate.
	TLSNames string
	// ACME gets the certificate from an ACME server instead.
	ACME ACME
	// Key locates the key that encrypts the node's other keys: a file, or the URL of a key management service. KeyURI applies the default.
	Key string
	// Bootstrap creates a cluster in an empty data directory. It has no effect on a directory that is already initialized.
	Bootstrap bool
	LogLevel  slog.Level
	// HasLogLevel reports whether the operator has set LogLevel.
	HasLogLevel bool
	// LogFormat is auto, json or text.
	LogFormat string
	// Preset selects the timeouts for the distance between nodes: one-region or many-regions.
	Preset string
	// MaxStaleness is how long the node keeps serving after it last confirmed that its state is current. 0 uses the preset's value.
	MaxStaleness time.Duration
	// ShutdownDelay is how long a stopping node goes on serving while /readyz fails, so that load balancers can take it out first.
	ShutdownDelay time.Duration
	// ReplaceDeadVoter is how long a voter may be unreachable before it loses its vote. 0 means never.
	ReplaceDeadVoter time.Duration
	// RemoveDeadEdge is how long a non-voting node (an edge) may be unreachable before it is removed. 0 means never.
	RemoveDeadEdge time.Duration
	// OTLPEndpoint is the base URL of an OpenTelemetry collector, for traces and metrics.
	OTLPEndpoint string
	// AuditFsync selects when audit records are synced to disk: before each audited action, or every second.
	AuditFsync string
	// AuditArguments records the arguments of calls in the audit log, not only their digest.
	AuditArguments bool
	// AuditRetention is the age at which audit records are deleted. 0 means never.
	AuditRetention time.Duration
	// AuditExport is a comma-separated list of destinations that receive a copy of the audit records.
	AuditExport string
	// TrustedProxies is a comma-separated list of the address ranges of proxies in front of the node. They report the client's address in
	// ProxyHeader. With ProxyProtocol they report it at the start of each TCP connection, and other peers cannot connect over TCP.
	TrustedProxies string
	ProxyHeader    string
	ProxyProtocol  bool
	// AltSvc advertises HTTP/3 to TCP clients, at the port of Advertise: on or off.
	AltSvc string
	// Compression selects the clients that get large results compressed, if they accept that: distant, always or off.
	Compression string
	// IdleTimeout is how long a client's connection stays open without a request.
	IdleTimeout time.Duration
	// MemoryBudget is the memory that MCP calls may take together. Zero derives it from the memory limit.
	MemoryBudget Size
	// CompatibleWith is empty or PreviousRelease. While it is set, the cluster writes only what that release can read.
	CompatibleWith string
}

// PreviousRelease is the release from which a rolling upgrade starts. Its command level is raftfsm.ReleasedLevel.
const PreviousRelease = "0.8.0"

// The values of AuditFsync.
const (
	FsyncAlways      = "always"
	FsyncEverySecond = "every-second"
)

// The values of Console.
const (
	ConsoleOn       = "on"
	ConsoleReadOnly = "read-only"
	ConsoleOff      = "off"
)

// The values of LogFormat.
const (
	LogAuto = "auto"
	LogJSON = "json"
	LogText = "text"
)

// The values of AltSvc.
const (
	AltSvcOn  = "on"
	AltSvcOff = "off"
)

// The values of Compression.
const (
	CompressionDistant = "distant"
	CompressionAlways  = "always"
	CompressionOff     = "off"
)

// Default returns the settings that apply unless a flag, a variable or the file overrides them.
func Default() Node {
	return Node{
		Listen:        ":8443",
		ClusterListen: ":7443",
		GossipListen:  ":7444",
		OpsListen:     "127.0.0.1:9443",
		KubernetesDir: "/var/run/secrets/sallyport",
		PodVoters:     3,
		Region:        "default",
		LogLevel:      slog.LevelInfo,
		LogFormat:     LogAuto,
		Preset:        "one-region",
		AuditFsync:    FsyncEverySecond,
		ProxyHeader:   "X-Forwarded-For",
		AltSvc:        AltSvcOn,
		Compression:   CompressionDistant,
		IdleTimeout:   2 * time.Minute,
		ACME:          ACME{Directory: letsEncrypt},
		Console:       ConsoleOn,
	}
}

// Seeds returns Join as a list.
func (n Node) Seeds() []string { return list(n.Join) }

// Names returns TLSNames as a lower-case list.
func (n Node) Names() []string { return list(strings.ToLower(n.TLSNames)) }

func list(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

// KeyURI returns the location of the key-encryption key: Key if it is set, otherwise a file in the data directory.
func (n Node) KeyURI() string {
	if n.Key == "" {
		return filepath.Join(n.DataDir, "node.key")
	}
	return n.Key
}

// AddFlags adds a flag for every setting, and --config.
func AddFlags(to *pflag.FlagSet) *Settings {
	s := &Settings{node: Default(), flags: pflag.NewFlagSet("", pflag.ContinueOnError)}
	to.StringVar(&s.file, fileFlag, "", "YAML file with any of these settings, named as the flags")
	flags, d := s.flags, &s.node
	flags.StringVar(&d.ID, "id", d.ID, "id of this node, never reused (default: generated)")
	flags.StringVar(&d.Name, "name", d.Name, "prefix of the generated node id; a joining node replaces a dead member with the same name")
	flags.StringVar(&d.Join, "join", d.Join, "comma-separated HOST[:PORT] or SRV names at which to find the cluster at every start")
	flags.StringVar(&d.JoinTokenFile, "join-token-file", d.JoinTokenFile, "file with the join token, read until the node is a member")
	flags.StringVar(
		&d.Kubernetes, "kubernetes", d.Kubernetes,
		"let pods of the service accounts `NAME`-voter and NAME-edge join with their Kubernetes tokens",
	)
	flags.StringVar(&d.KubernetesDir, "kubernetes-dir", d.KubernetesDir, "projected volume with token, ca.crt, namespace and join-token")
	flags.IntVar(&d.PodVoters, "pod-voters", d.PodVoters,
		"let pods join as voters until the cluster has this many; Cluster.spec.podVoters overrides it")
	flags.StringVar(&d.PodSharedName, "pod-shared-name", d.PodSharedName,
		"let edge pods advertise `HOST` even though publicURL or another node uses that name")
	flags.StringVar(&d.MetricsListen, "metrics-listen", d.MetricsListen, "unauthenticated address for metrics and health checks only")
	flags.StringVar(&d.TLSNames, "tls-names", d.TLSNames, "additional host names for a voter's certificate, comma-separated")
	timetext.DurationFlag(flags, &d.RemoveDeadEdge, "remove-dead-edge", d.RemoveDeadEdge,
		"remove an edge that is unreachable for this long, and for the longest onStale allowance (default: never)")
	flags.StringVar(&d.DataDir, "data-dir", d.DataDir, "directory for the node's data")
	flags.StringVar(&d.Listen, "listen", d.Listen, "public address, host:port, for HTTP/3 (UDP), HTTP/2 and HTTP/1.1 (TCP)")
	flags.StringVar(&d.ClusterListen, "cluster-listen", d.ClusterListen, "address for other nodes, host:port (UDP)")
	flags.StringVar(&d.GossipListen, "gossip-listen", d.GossipListen, "gossip address, host:port (TCP and UDP)")
	flags.StringVar(
		&d.ClusterAdvertise, "cluster-advertise", d.ClusterAdvertise,
		"host:port at which other nodes reach --cluster-listen (default: detected)",
	)
	flags.StringVar(
		&d.GossipAdvertise, "gossip-advertise", d.GossipAdvertise, "host:port at which other nodes reach --gossip-listen (default: detected)",
	)
	flags.StringVar(&d.OpsListen, "ops-listen", d.OpsListen, "unauthenticated address for metrics and Go profiling; empty disables it")
	flags.StringVar(&d.AdminListen, "admin-listen", d.AdminListen, "separate address for the admin API (default: on --listen)")
	flags.StringVar(
		&d.Advertise, "advertise", d.Advertise,
		"URL by which clients reach this node (default: derived from --listen, or the machine's host name)",
	)
	flags.StringVar(&d.Console, "console", d.Console, "web console at /console/, beside the admin API: on, read-only or off")
	flags.StringVar(&d.Region, "region", d.Region, "region of this node; cannot change after joining")
	flags.StringVar(&d.TLSCert, "tls-cert", d.TLSCert, "PEM file with the certificate chain (default: signed by the cluster's CA)")
	flags.StringVar(&d.TLSKey, "tls-key", d.TLSKey, "PEM file with the private key of --tls-cert")
	d.ACME.addFlags(flags)
	flags.StringVar(&d.Key, "key", d.Key, "file with the key-encryption key, or URL of a KMS key that wraps it (default: DATA_DIR/node.key)")
	flags.BoolVar(&d.Bootstrap, "bootstrap", d.Bootstrap,
		"create a cluster if the data directory is empty; with --join, only if this node is listed first and finds no existing cluster")
	flags.Func("log-level", "minimum log `level`: debug, info, warn or error (default: info; in a terminal, warn)", func(text string) error {
		d.HasLogLevel = true
		return d.LogLevel.UnmarshalText([]byte(text))
	})
	flags.StringVar(&d.LogFormat, "log-format", d.LogFormat, "json, text, or auto for text in a terminal and json elsewhere")
	flags.StringVar(&d.Preset, "preset", d.Preset, "timing preset, the same on all nodes: one-region or many-regions")
	timetext.DurationFlag(
		flags, &d.MaxStaleness, "max-staleness", d.MaxStaleness,
		"stop serving when this node's copy of the cluster's state is this old (default: 10s, or 30s with --preset many-regions)",
	)
	flags.StringVar(
		&d.OTLPEndpoint, "otlp-endpoint", d.OTLPEndpoint,
		"URL of an OpenTelemetry collector (OTLP over HTTP) for traces and metrics, such as http://127.0.0.1:4318",
	)
	flags.StringVar(
		&d.AuditFsync, "audit-fsync", d.AuditFsync, "when to sync audit records to disk: always (before each call) or every-second",
	)
	flags.StringVar(
		&d.AuditExport, "audit-export", d.AuditExport,
		"comma-separated destinations for audit records: otlp+https://HOST:4318, syslog+tls://HOST:6514, file:///PATH",
	)
	flags.StringVar(
		&d.TrustedProxies, "trusted-proxies", d.TrustedProxies,
		"comma-separated address ranges of proxies trusted to report the client's address, such as 10.0.0.0/8",
	)
	flags.StringVar(&d.ProxyHeader, "proxy-header", d.ProxyHeader,
		"name of the header in which proxies send the client's address, such as Forwarded")
	flags.BoolVar(
		&d.ProxyProtocol, "proxy-protocol", d.ProxyProtocol,
		"require the PROXY protocol on TCP connections to --listen, --admin-listen and --acme-http-listen",
	)
	timetext.DurationFlag(flags, &d.IdleTimeout, "idle-timeout", d.IdleTimeout,
		"close a client's connection after this long without a request; must exceed a load balancer's keep-alive timeout")
	flags.StringVar(&d.Compression, "compression", d.Compression,
		"when to compress large results: distant (for clients 10 ms or more away), always (use behind a proxy) or off")
	flags.Var(&d.MemoryBudget, "memory-budget",
		"memory for all MCP calls together, such as 512MiB (default: a quarter of the memory limit, or 256MiB without one)")
	flags.StringVar(&d.AltSvc, "alt-svc", d.AltSvc, "advertise HTTP/3 to TCP clients, at the port of --advertise: on or off")
	flags.BoolVar(
		&d.AuditArguments, "audit-arguments", d.AuditArguments, "record call arguments as sent to the server, not only their digest",
	)
	timetext.DurationFlag(
		flags, &d.AuditRetention, "audit-retention", d.AuditRetention, "delete audit records older than this, such as 90d (default: never)",
	)
	timetext.DurationFlag(
		flags, &d.ReplaceDeadVoter, "replace-dead-voter", d.ReplaceDeadVoter,
		"demote a voter that is unreachable for this long, if that leaves at least three voters (default: never)",
	)
	timetext.DurationFlag(
		flags, &d.ShutdownDelay, "shutdown-delay", d.ShutdownDelay,
		"after SIGTERM, keep serving for this long while /readyz fails, so that load balancers notice (default: none)",
	)
	flags.StringVar(&d.CompatibleWith, "compatible-with", d.CompatibleWith,
		"allow a downgrade by keeping the cluster's data readable by the previous release, whose `VERSION` is "+PreviousRelease)
	to.AddFlagSet(flags)
	return s
}
