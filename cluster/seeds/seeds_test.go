package seeds

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type zone map[string]string

func (z zone) LookupNetIP(ctx context.Context, _, host string) (ips []netip.Addr, err error) {
	if strings.HasSuffix(host, "slow") {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	for text := range strings.FieldsSeq(z[host]) {
		ips = append(ips, netip.MustParseAddr(text))
	}
	if ips == nil {
		return nil, errors.New("no such host")
	}
	return ips, nil
}

func (z zone) LookupSRV(_ context.Context, _, _, name string) (_ string, records []*net.SRV, _ error) {
	for target := range strings.FieldsSeq(z[name]) {
		records = append(records, &net.SRV{Target: target, Port: 9})
	}
	return name, records, nil
}

func testZone() zone {
	return zone{"a": "::1 ::ffff:127.0.0.1", "b": "127.0.0.2", "all": "127.0.0.2 127.0.0.1", "_s._udp": "b a", "_half._udp": "b gone"}
}

func TestResolveExpandsHostNamesAndSRVRecordsToAddresses(t *testing.T) {
	for _, c := range []struct {
		seeds, want string
		fails       bool
	}{
		{"b a:1", "127.0.0.2:7443 127.0.0.1:1", false},
		{"all a", "127.0.0.1:7443 127.0.0.2:7443", false},
		{"::1 [::1] [::1]:2", "[::1]:7443 [::1]:2", false},
		{"_s._udp", "127.0.0.1:9 127.0.0.2:9", false},
		{"_half._udp", "127.0.0.2:9", true},
		{"_none._udp", "", true},
		{"gone b", "127.0.0.2:7443", true},
	} {
		got, err := Resolve(t.Context(), testZone(), strings.Fields(c.seeds))
		if strings.Join(got, " ") != c.want || (err != nil) != c.fails {
			t.Errorf("Resolve(%s) = %q, %v, want %q (error: %t)", c.seeds, got, err, c.want, c.fails)
		}
	}
}

func TestSlowDNSLookupsDoNotPreventOtherSeedsFromResolving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z, began := zone{"_s._udp": "a-slow b-slow c", "c": "127.0.0.3", "d": "127.0.0.4"}, time.Now()
		got, err := Resolve(t.Context(), z, []string{"slow", "_s._udp", "d"})
		if want := "127.0.0.3:9 127.0.0.4:7443"; strings.Join(got, " ") != want || err == nil || time.Since(began) != lookupTimeout {
			t.Errorf("got %q, %v after %s; want %q and an error after %s", got, err, time.Since(began), want, lookupTimeout)
		}
	})
}

// FuzzResolve checks that every seed address yields an IP address or an error. If one were skipped silently, a node could overlook an
// existing cluster and bootstrap a second one.
func FuzzResolve(f *testing.F) {
	f.Add("_s._udp")
	f.Add("[a]:")
	f.Fuzz(func(t *testing.T, seed string) {
		z := zone{"a": "127.0.0.1"}
		if got, err := Resolve(t.Context(), z, []string{seed}); len(got) == 0 && err == nil {
			t.Error("Resolve returned neither an address nor an error")
		}
	})
}
