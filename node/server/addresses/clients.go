package addresses

import (
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// NodeURL returns the URL at which clients reach the node: the advertised one if there is one, otherwise the listening address, with name
// in place of a wildcard.
func NodeURL(cfg config.Node, addr net.Addr, name string) string {
	if cfg.Advertise != "" {
		return strings.TrimSuffix(cfg.Advertise, "/")
	}
	host, _, _ := net.SplitHostPort(cfg.Listen)
	_, port, _ := net.SplitHostPort(addr.String())
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		host = name
	}
	return (&url.URL{Scheme: "https", Host: net.JoinHostPort(host, port)}).String()
}

// ClusterURL returns the public URL of the whole cluster, or "" if it is not configured.
func ClusterURL(view raftfsm.View) string {
	if s, ok := view.Settings(); ok {
		return s.PublicURL
	}
	return ""
}

// OwnHosts returns the names and IP addresses under which clients may know this node.
func OwnHosts(cfg config.Node) []string {
	hosts := []string{"localhost", "127.0.0.1", "::1"}
	add := func(h string) {
		if h != "" && !slices.Contains(hosts, h) {
			hosts = append(hosts, h)
		}
	}
	if host, _, err := net.SplitHostPort(cfg.Listen); err == nil {
		if ip := net.ParseIP(host); ip == nil || !ip.IsUnspecified() {
			add(strings.ToLower(host))
		}
	}
	if u, err := url.Parse(cfg.Advertise); err == nil {
		add(strings.ToLower(u.Hostname()))
	}
	for _, name := range cfg.Names() {
		add(name)
	}
	add(MachineName())
	return hosts
}

// MachineName returns the machine's host name, or localhost if a certificate cannot contain it.
func MachineName() string {
	name, err := os.Hostname()
	if err != nil || !isValidHost(name) {
		return "localhost"
	}
	return strings.ToLower(name)
}

// isValidHost reports whether a certificate can contain name. The operating system accepts any host name.
func isValidHost(name string) bool {
	if len(name) > 253 {
		return false
	}
	for _, r := range name {
		if (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '-' && r != '.' {
			return false
		}
	}
	return name != "" && name[0] != '-' && name[0] != '.' && !strings.HasSuffix(name, ".")
}

// hostOf returns the host of a Host header, without port and brackets, in lower case.
func hostOf(hostport string) string {
	host := hostport
	if h, _, err := net.SplitHostPort(hostport); err == nil {
		host = h
	}
	return strings.ToLower(strings.Trim(host, "[]"))
}

// Hosts checks the Host and Origin headers of MCP requests. It implements downstream.Hosts.
type Hosts struct {
	Own  []string
	Read func() raftfsm.View
}

// AllowsHost accepts the names of the node and the cluster, and any IP address: a DNS rebinding attack always sends the attacker's name.
func (h Hosts) AllowsHost(hostport string) bool {
	host := hostOf(hostport)
	return slices.Contains(h.Own, host) || net.ParseIP(host) != nil || h.isClusterHost(host)
}

// AllowsOrigin accepts the origins that an owner has listed, and pages that are served under the names of the node or the cluster, or
// from loopback. A listed origin must match exactly, with its scheme and port.
func (h Hosts) AllowsOrigin(origin string) bool {
	if s, ok := h.Read().Settings(); ok && slices.Contains(s.AllowedOrigins, origin) {
		return true
	}
	u, err := url.Parse(origin)
	if err != nil || (u.Scheme != "https" && u.Scheme != "http") {
		return false
	}
	host := hostOf(u.Host)
	return slices.Contains(h.Own, host) || net.ParseIP(host).IsLoopback() || h.isClusterHost(host)
}

func (h Hosts) isClusterHost(host string) bool {
	view := h.Read()
	u, err := url.Parse(ClusterURL(view))
	return host != "" && ((err == nil && host == strings.ToLower(u.Hostname())) || host == view.MCPHost())
}

// RedirectFromMCPURL sends requests for the host of Cluster.spec.mcpURL to the public URL, and passes all others to next. That name leads
// to edges, which must see neither sign-ins nor browser sessions.
func RedirectFromMCPURL(read func() raftfsm.View, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		view := read()
		if host := view.MCPHost(); host == "" || host != strings.TrimSuffix(hostOf(r.Host), ".") {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Access-Control-Allow-Origin", "*") // browser clients follow this to the authorization server's metadata
		http.Redirect(w, r, ClusterURL(view)+r.URL.RequestURI(), http.StatusTemporaryRedirect)
	})
}
