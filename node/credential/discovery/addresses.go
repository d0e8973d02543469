package discovery

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"syscall"
)

// ErrAddress means that a connection was blocked: the address is not public or the request would use plain http, and the operator has not
// allowed that network.
var ErrAddress = errors.New("the address is not allowed")

// notPublic4 lists the IPv4 networks that are not on the public internet (IANA special-purpose address registry), and cloud metadata
// services whose addresses look public.
var notPublic4 = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"),        // "this host"; Linux treats it as loopback
	netip.MustParsePrefix("10.0.0.0/8"),       // private network (RFC 1918)
	netip.MustParsePrefix("100.64.0.0/10"),    // carrier-grade NAT; Alibaba's metadata service
	netip.MustParsePrefix("127.0.0.0/8"),      // loopback
	netip.MustParsePrefix("168.63.129.16/32"), // Azure's host agent
	netip.MustParsePrefix("169.254.0.0/16"),   // link-local; most metadata services
	netip.MustParsePrefix("172.16.0.0/12"),    // private network (RFC 1918)
	netip.MustParsePrefix("192.0.0.0/24"),     // protocol assignments; Oracle's metadata service
	netip.MustParsePrefix("192.0.2.0/24"),     // reserved for examples in documentation
	netip.MustParsePrefix("192.88.99.0/24"),   // 6to4 relays, deprecated
	netip.MustParsePrefix("192.168.0.0/16"),   // private network (RFC 1918)
	netip.MustParsePrefix("198.18.0.0/15"),    // reserved for network benchmarks
	netip.MustParsePrefix("198.51.100.0/24"),  // reserved for examples in documentation
	netip.MustParsePrefix("203.0.113.0/24"),   // reserved for examples in documentation
	netip.MustParsePrefix("224.0.0.0/4"),      // multicast
	netip.MustParsePrefix("240.0.0.0/4"),      // reserved, broadcast
}

// global6 is the IPv6 global unicast range. Addresses outside it are loopback, link-local, unique-local, multicast, discard-only, or embed
// an IPv4 address in a deprecated form.
var global6 = netip.MustParsePrefix("2000::/3")

// notPublic6 lists the networks inside global6 that are not public.
var notPublic6 = []netip.Prefix{
	netip.MustParsePrefix("2001::/23"),     // protocol assignments, including Teredo, which embeds IPv4 addresses
	netip.MustParsePrefix("2001:db8::/32"), // reserved for examples in documentation
	netip.MustParsePrefix("2002::/16"),     // 6to4, which embeds IPv4 addresses
	netip.MustParsePrefix("3fff::/20"),     // reserved for examples in documentation
}

// nat64 is the prefix through which IPv6-only networks reach IPv4 hosts (RFC 6052 section 2.1).
var nat64 = netip.MustParsePrefix("64:ff9b::/96")

// canonical returns the real destination of an address by unwrapping IPv4-mapped and NAT64 forms. It also removes the zone, because
// Prefix.Contains is false for any address with a zone.
func canonical(addr netip.Addr) netip.Addr {
	addr = addr.WithZone("").Unmap()
	if !nat64.Contains(addr) {
		return addr
	}
	b := addr.As16()
	return netip.AddrFrom4([4]byte(b[12:]))
}

// isPublic reports whether a canonical address is on the public internet.
func isPublic(addr netip.Addr) bool {
	if addr.Is4() {
		return !within(addr, notPublic4)
	}
	return global6.Contains(addr) && !within(addr, notPublic6)
}

func within(addr netip.Addr, networks []netip.Prefix) bool {
	return slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(addr) })
}

// control is the type of net.Dialer.ControlContext. It sees each resolved address just before the connection is made, so DNS rebinding
// cannot bypass the check.
type control func(ctx context.Context, network, address string, _ syscall.RawConn) error

// checkTLSAddress returns the check for TLS connections, which accepts public and allowed addresses.
func checkTLSAddress(allow []netip.Prefix) control {
	return func(_ context.Context, _, address string, _ syscall.RawConn) error {
		addr, err := parseDialAddress(address)
		if err != nil || within(addr, allow) || isPublic(addr) {
			return err
		}
		return fmt.Errorf("%w: %s is not public: if the gateway should reach it, add its network to spec.networks of the Cluster", ErrAddress,
			addr)
	}
}

// checkPlainAddress returns the check for plain http, which accepts only allowed addresses.
func checkPlainAddress(allow []netip.Prefix) control {
	return func(_ context.Context, _, address string, _ syscall.RawConn) error {
		addr, err := parseDialAddress(address)
		if err != nil || within(addr, allow) {
			return err
		}
		return fmt.Errorf("%w: %s would be reached by plain http: use https, or add its network to spec.networks of the Cluster", ErrAddress,
			addr)
	}
}

func parseDialAddress(address string) (netip.Addr, error) {
	ap, err := netip.ParseAddrPort(address)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("%w: %q is not an IP address", ErrAddress, address)
	}
	return canonical(ap.Addr()), nil
}

// canonicalPrefixes converts IPv4-mapped and NAT64 prefixes to IPv4, so that they match canonical addresses.
func canonicalPrefixes(list []netip.Prefix) []netip.Prefix {
	out := make([]netip.Prefix, 0, len(list))
	for _, p := range list {
		if holds4 := p.Addr().Is4In6() || nat64.Contains(p.Addr()); holds4 && p.Bits() >= 96 {
			p = netip.PrefixFrom(canonical(p.Addr()), p.Bits()-96)
		}
		out = append(out, p)
	}
	return out
}
