package discovery

import (
	"errors"
	"net/netip"
	"testing"
)

func TestOnlyPublicOrAllowedAddressesAreDialled(t *testing.T) {
	allow := canonicalPrefixes([]netip.Prefix{
		netip.MustParsePrefix("10.1.2.3/16"), netip.MustParsePrefix("fd12::/16"), netip.MustParsePrefix("::ffff:192.168.5.0/120"),
		netip.MustParsePrefix("64:ff9b::172.16.0.0/112"),
	})
	tests := map[string]struct{ tls, clear bool }{
		"1.1.1.1:443":                   {true, false},
		"[2606:4700::1111]:443":         {true, false},
		"[::ffff:1.1.1.1]:443":          {true, false},
		"[64:ff9b::1.1.1.1]:443":        {true, false},
		"10.1.255.255:443":              {true, true},
		"[::ffff:10.1.0.1]:443":         {true, true},
		"[64:ff9b::10.1.0.1]:443":       {true, true},
		"[fd12::1]:443":                 {true, true},
		"[fd12::1%lo]:443":              {true, true},
		"192.168.5.7:443":               {true, true},
		"172.16.0.1:443":                {true, true},
		"10.2.0.1:443":                  {},
		"[::ffff:10.2.0.1]:443":         {},
		"[64:ff9b::10.2.0.1]:443":       {},
		"[64:ff9b::169.254.169.254]:80": {},
		"[64:ff9b:1::1.1.1.1]:443":      {}, // A local NAT64 prefix can lead to any internal address.
		"0.0.0.0:443":                   {},
		"0.1.2.3:443":                   {},
		"127.0.0.1:443":                 {},
		"127.255.1.1:443":               {},
		"100.64.0.1:443":                {},
		"100.100.100.200:80":            {},
		"169.254.169.254:80":            {},
		"[::ffff:169.254.169.254]:80":   {},
		"168.63.129.16:80":              {},
		"172.31.255.255:443":            {},
		"192.0.0.192:80":                {},
		"192.168.1.1:443":               {},
		"198.18.0.1:443":                {},
		"224.0.0.1:443":                 {},
		"255.255.255.255:443":           {},
		"[::]:443":                      {},
		"[::1]:443":                     {},
		"[::127.0.0.1]:443":             {},
		"[::ffff:0:127.0.0.1]:443":      {},
		"[fe80::1]:443":                 {},
		"[fe80::1%lo]:443":              {},
		"[fec0::1]:443":                 {},
		"[fc00::1]:443":                 {},
		"[fd00:ec2::254]:80":            {},
		"[fd20:ce::254]:80":             {},
		"[ff02::1]:443":                 {},
		"[100::1]:443":                  {},
		"[2001::1]:443":                 {},
		"[2001:db8::1]:443":             {},
		"[2002:7f00:1::]:443":           {},
		"[3fff::1]:443":                 {},
		"example.com:443":               {},
		"/run/socket":                   {},
	}
	for address, want := range tests {
		t.Run(address, func(t *testing.T) {
			for kind, check := range map[string]struct {
				control
				want bool
			}{"over TLS": {checkTLSAddress(allow), want.tls}, "in clear": {checkPlainAddress(allow), want.clear}} {
				err := check.control(t.Context(), "tcp", address, nil)
				if (err == nil) != check.want || (err != nil && !errors.Is(err, ErrAddress)) {
					t.Errorf("%s: got %v, want it dialled: %t", kind, err, check.want)
				}
			}
		})
	}
}

func TestNonPublicNetworksHaveExactBoundaries(t *testing.T) {
	for _, p := range notPublic4 {
		if before := p.Addr().Prev(); before.IsValid() && !isPublic(before) && !within(before, notPublic4) {
			t.Errorf("%s, the address before %s, counts as non-public, want public", before, p)
		}
		if isPublic(p.Addr()) {
			t.Errorf("%s, the first address of %s, counts as public, want non-public", p.Addr(), p)
		}
	}
	for _, addr := range []string{
		"9.255.255.255", "11.0.0.0", "100.63.255.255", "100.128.0.0", "126.255.255.255", "128.0.0.0", "168.63.129.15",
		"168.63.129.17", "172.15.255.255", "172.32.0.0", "192.167.255.255", "192.169.0.0", "198.17.255.255", "198.20.0.0", "223.255.255.255",
	} {
		if !isPublic(netip.MustParseAddr(addr)) {
			t.Errorf("isPublic(%s) = false, want true", addr)
		}
	}
}
