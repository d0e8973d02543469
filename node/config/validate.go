package config

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Validate reports every invalid setting, one per line. It does not check that files exist or that ports are free.
func (n Node) Validate() error {
	return errors.Join(
		n.validateNames(),
		n.validateJoin(),
		n.validateAddresses(),
		n.validateAdvertise(),
		n.validateTLS(),
		n.validateACME(),
		n.validateProxies(),
		n.validateLimits(),
	)
}

func (n Node) validateNames() error {
	var found []error
	if n.DataDir == "" {
		found = append(found, errors.New("data-dir is not set: name a directory for the node's data"))
	}
	name := regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9-]{0,62}$`)
	if n.ID != "" && !name.MatchString(n.ID) {
		found = append(found, fmt.Errorf("id %q: use at most 63 letters, digits and hyphens, and begin with a letter or digit", n.ID))
	}
	if !name.MatchString(n.Region) {
		found = append(found, fmt.Errorf("region %q: use at most 63 letters, digits and hyphens, and begin with a letter or digit", n.Region))
	}
	return errors.Join(found...)
}

var hostName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9-]*(\.[A-Za-z0-9][A-Za-z0-9-]*)*$`)

func (n Node) validateJoin() error {
	var found []error
	if n.Name != "" && !regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9-]{0,54}$`).MatchString(n.Name) {
		found = append(found, fmt.Errorf("name %q: use at most 55 letters, digits and hyphens, and begin with a letter or digit", n.Name))
	}
	if n.Name != "" && n.ID != "" {
		found = append(found, errors.New("name and id are both set: the id is made from the name, so give one of them"))
	}
	for _, seed := range n.Seeds() {
		_, notIP := netip.ParseAddr(strings.Trim(seed, "[]"))
		if port, _ := portOf(seed); strings.Contains(seed, "/") || (notIP != nil && strings.Contains(seed, ":") && port == 0) {
			found = append(found, fmt.Errorf("join %q: is not the host or host:port of a cluster listener, such as a.example:7443", seed))
		}
	}
	if n.JoinTokenFile != "" && len(n.Seeds()) == 0 {
		found = append(found, errors.New("join-token-file is set but join is not: name the voters to join"))
	}
	if n.Kubernetes != "" && !hostName.MatchString(n.Kubernetes) {
		found = append(found, fmt.Errorf("kubernetes %q: is not a valid prefix of service account names, such as sallyport", n.Kubernetes))
	}
	if n.PodVoters < 1 || n.PodVoters > 9 {
		found = append(found, fmt.Errorf("pod-voters %d: must be between 1 and 9", n.PodVoters))
	}
	if n.RemoveDeadEdge != 0 && n.RemoveDeadEdge < time.Minute {
		found = append(found, fmt.Errorf("remove-dead-edge %s: must be at least 1m, or 0 for never", n.RemoveDeadEdge))
	}
	return errors.Join(found...)
}

func (n Node) validateAddresses() error {
	var found []error
	taken := map[string]string{}
	for _, a := range []struct {
		name, address string
		mayBeEmpty    bool
	}{
		{"listen", n.Listen, false},
		{"cluster-listen", n.ClusterListen, false},
		{"gossip-listen", n.GossipListen, false},
		{"ops-listen", n.OpsListen, true},
		{"metrics-listen", n.MetricsListen, true},
		{"admin-listen", n.AdminListen, true},
		{"acme-http-listen", n.ACME.HTTPListen, true},
	} {
		if a.address == "" && a.mayBeEmpty {
			continue
		}
		port, err := portOf(a.address)
		if err != nil {
			found = append(found, fmt.Errorf("%s %q: %w", a.name, a.address, err))
			continue
		}
		if other, ok := taken[a.address]; ok && port != 0 {
			found = append(found, fmt.Errorf("%s and %s are both %s: each needs an address of its own", other, a.name, a.address))
		}
		taken[a.address] = a.name
	}
	for _, a := range []struct{ name, address string }{{"cluster-advertise", n.ClusterAdvertise}, {"gossip-advertise", n.GossipAdvertise}} {
		if a.address == "" {
			continue
		}
		host, _, _ := net.SplitHostPort(a.address)
		if port, err := portOf(a.address); err != nil || port == 0 || host == "" {
			found = append(found, fmt.Errorf("%s %q: is not host:port by which other nodes reach this one", a.name, a.address))
		}
	}
	return errors.Join(found...)
}

func portOf(address string) (uint16, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return 0, errors.New("is not host:port, such as 127.0.0.1:8443 or :8443")
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return 0, fmt.Errorf("port %q is not a number from 0 to 65535", port)
	}
	return uint16(number), nil
}

func (n Node) validateAdvertise() error {
	if n.Advertise == "" {
		return nil
	}
	u, err := url.Parse(n.Advertise)
	if err != nil || !isHTTPSOrigin(u) {
		return fmt.Errorf("advertise %q: is not an https URL without a path, such as https://gateway.example:8443", n.Advertise)
	}
	return nil
}

// isHTTPSOrigin reports whether u has only the scheme https, a host and an optional port. Trailing slashes are allowed.
func isHTTPSOrigin(u *url.URL) bool {
	hasExtraParts := u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != ""
	return u.Scheme == "https" && u.Host != "" && !hasExtraParts
}

// Proxies parses TrustedProxies. A single address becomes a prefix of full length.
func (n Node) Proxies() (list []netip.Prefix, err error) {
	for text := range strings.SplitSeq(n.TrustedProxies, ",") {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		if a, err := netip.ParseAddr(text); err == nil {
			list = append(list, netip.PrefixFrom(a, a.BitLen()))
			continue
		}
		p, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, fmt.Errorf("trusted-proxies %q: is not an address range, such as 10.0.0.0/8", text)
		}
		list = append(list, p)
	}
	return list, nil
}

func (n Node) validateProxies() error {
	list, err := n.Proxies()
	switch {
	case err != nil:
		return err
	case n.ProxyProtocol && len(list) == 0:
		return errors.New("proxy-protocol is set but trusted-proxies is not: list the addresses of the proxies")
	case n.AltSvc != AltSvcOn && n.AltSvc != AltSvcOff:
		return fmt.Errorf("alt-svc %q: is not %s or %s", n.AltSvc, AltSvcOn, AltSvcOff)
	case n.Compression != CompressionDistant && n.Compression != CompressionAlways && n.Compression != CompressionOff:
		return fmt.Errorf("compression %q: is not %s, %s or %s", n.Compression, CompressionDistant, CompressionAlways, CompressionOff)
	}
	return nil
}

func (n Node) validateTLS() error {
	for _, name := range n.Names() {
		if !hostName.MatchString(name) && net.ParseIP(name) == nil {
			return fmt.Errorf("tls-names %q: is not a host name or address, such as gateway.example", name)
		}
	}
	switch {
	case n.TLSCert != "" && n.TLSKey == "":
		return errors.New("tls-cert is set but tls-key is not: name the file with its private key too")
	case n.TLSCert == "" && n.TLSKey != "":
		return errors.New("tls-key is set but tls-cert is not: name the file with its certificate too")
	}
	return nil
}

func (n Node) validateLimits() error {
	var found []error
	if n.LogLevel < slog.LevelDebug || n.LogLevel > slog.LevelError {
		found = append(found, fmt.Errorf("log-level %s: is not debug, info, warn or error", n.LogLevel))
	}
	if n.LogFormat != LogAuto && n.LogFormat != LogJSON && n.LogFormat != LogText {
		found = append(found, fmt.Errorf("log-format %q: is not %s, %s or %s", n.LogFormat, LogAuto, LogJSON, LogText))
	}
	if n.IdleTimeout < time.Second {
		found = append(found, fmt.Errorf("idle-timeout %s: must be at least 1s, such as 620s", n.IdleTimeout))
	}
	if n.MemoryBudget != 0 && n.MemoryBudget < 64<<20 {
		found = append(found, fmt.Errorf("memory-budget %s: must be at least 64MiB, so that the largest messages fit", &n.MemoryBudget))
	}
	if n.MaxStaleness < 0 {
		found = append(found, fmt.Errorf("max-staleness %s: must be more than 0, such as 10s", n.MaxStaleness))
	}
	if n.ShutdownDelay < 0 || n.ShutdownDelay > time.Hour {
		found = append(found, fmt.Errorf("shutdown-delay %s: must be between 0 and 1h, such as 10s", n.ShutdownDelay))
	}
	if n.ReplaceDeadVoter < 0 || (n.ReplaceDeadVoter > 0 && n.ReplaceDeadVoter < time.Minute) {
		found = append(found, fmt.Errorf("replace-dead-voter %s: must be at least 1m, or 0 for never", n.ReplaceDeadVoter))
	}
	if n.OTLPEndpoint != "" && !isHTTPURL(n.OTLPEndpoint) {
		found = append(found, fmt.Errorf("otlp-endpoint %q: is not a URL such as http://127.0.0.1:4318", n.OTLPEndpoint))
	}
	if n.Console != ConsoleOn && n.Console != ConsoleReadOnly && n.Console != ConsoleOff {
		found = append(found, fmt.Errorf("console %q: is not on, read-only or off", n.Console))
	}
	if n.AuditFsync != FsyncAlways && n.AuditFsync != FsyncEverySecond {
		found = append(found, fmt.Errorf("audit-fsync %q: is not %s or %s", n.AuditFsync, FsyncAlways, FsyncEverySecond))
	}
	if n.AuditRetention < 0 || (n.AuditRetention > 0 && n.AuditRetention < 24*time.Hour) {
		found = append(found, fmt.Errorf("audit-retention %s: must be at least 24h, or 0 for never", n.AuditRetention))
	}
	if n.CompatibleWith != "" && n.CompatibleWith != PreviousRelease {
		found = append(found, fmt.Errorf("compatible-with %q: must be the previous release, %s; if the cluster is held at an older one, "+
			"finish the upgrade under %[2]s first, by running it on every node without this setting", n.CompatibleWith, PreviousRelease))
	}
	if n.Preset != "one-region" && n.Preset != "many-regions" {
		found = append(found, fmt.Errorf("preset %q: is not one-region or many-regions", n.Preset))
	}
	return errors.Join(found...)
}

func isHTTPURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
}
