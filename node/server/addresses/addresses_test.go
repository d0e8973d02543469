package addresses

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/node/config"
)

// machine returns a fake host named "a". It has the given IP addresses, and sends from the first. Its name resolves to the addresses in
// dns. Both lists are separated by spaces.
func machine(addresses, dns string) Machine {
	return Machine{
		Name:        "a",
		Addresses:   func() []string { return strings.Fields(addresses) },
		RouteSource: func(string) string { return strings.Split(addresses, " ")[0] },
		LookupHost: func(_ context.Context, name string) ([]string, error) {
			if dns == "" || name != "a" {
				return nil, errors.New("no such host")
			}
			return strings.Fields(dns), nil
		},
		ResolveSeeds: func(_ context.Context, list []string) ([]string, error) { return list, nil },
	}
}

func TestNodeChoosesBetweenItsHostNameAndIPAddressToAdvertiseToPeers(t *testing.T) {
	for name, test := range map[string]struct{ recorded, addresses, dns, want string }{
		"new, the name resolves to the address":     {"", "192.0.2.1", "2001:db8::1 192.0.2.1", "a"},
		"new, the name does not resolve":            {"", "192.0.2.1", "", "192.0.2.1"},
		"new, the name also resolves to loopback":   {"", "192.0.2.1", "127.0.1.1 192.0.2.1", "192.0.2.1"},
		"new, the name is another machine's":        {"", "192.0.2.1", "192.0.2.2", "192.0.2.1"},
		"new, no network":                           {"", "", "", "127.0.0.1"},
		"the recorded address is a second one":      {"192.0.2.1", "198.51.100.1 192.0.2.1", "", "192.0.2.1"},
		"the recorded address is not there yet":     {"192.0.2.1", "", "", "192.0.2.1"},
		"the recorded address was replaced":         {"192.0.2.1", "192.0.2.2", "192.0.2.2", "192.0.2.2"},
		"loopback is recorded":                      {"127.0.0.1", "192.0.2.1", "", "192.0.2.1"},
		"the name is recorded, DNS is down":         {"a", "192.0.2.1", "", "a"},
		"the name is recorded, no network":          {"a", "", "192.0.2.1", "a"},
		"the recorded name leads to an old lease":   {"a", "192.0.2.2", "192.0.2.1", "192.0.2.2"},
		"the recorded name is no longer this one's": {"b", "192.0.2.1", "192.0.2.1", "a"},
	} {
		t.Run(name, func(t *testing.T) {
			f := Finder{
				Cluster: Listener{Bound: "[::]:7443"}, Gossip: Listener{Bound: ":7444", Advertised: "nat:1"},
				Machine: machine(test.addresses, test.dns),
			}
			cluster, gossip := f.Find(t.Context(), directory.Recorded{ClusterAddr: test.recorded + ":1", Voters: []string{"192.0.2.9:7443"}})
			if cluster != test.want+":7443" || gossip != "nat:1" {
				t.Errorf("got %s and %s, want %s:7443 and nat:1", cluster, gossip, test.want)
			}
		})
	}
}

func TestJoiningNodeWaitsForARouteToItsSeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := Finder{Cluster: Listener{Bound: ":7443"}, Seeds: []string{"192.0.2.9:7443"}, Machine: machine("", "")}
		up := time.Now().Add(3 * time.Second)
		f.Machine.RouteSource = func(string) string {
			if time.Now().Before(up) {
				return ""
			}
			return "192.0.2.1"
		}
		f.AwaitRoute(t.Context(), slog.New(slog.DiscardHandler))
		if got, _ := f.Find(t.Context(), directory.Recorded{}); got != "192.0.2.1:7443" {
			t.Errorf("got the address %s, want 192.0.2.1:7443", got)
		}
	})
}

func TestNodeURLReplacesWildcardAddresses(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		listen, advertise, want string
	}{
		"every address":      {":8443", "", "https://machine:8443"},
		"every IPv4 address": {"0.0.0.0:8443", "", "https://machine:8443"},
		"every IPv6 address": {"[::]:8443", "", "https://machine:8443"},
		"loopback":           {"127.0.0.1:8443", "", "https://127.0.0.1:8443"},
		"a name":             {"a.example:8443", "", "https://a.example:8443"},
		"advertised":         {":8443", "https://gateway.example/", "https://gateway.example"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := NodeURL(config.Node{Listen: test.listen, Advertise: test.advertise}, &net.TCPAddr{Port: 8443}, "machine"); got != test.want {
				t.Errorf("got the URL %s, want %s", got, test.want)
			}
		})
	}
}
