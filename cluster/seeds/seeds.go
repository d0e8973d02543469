// Package seeds resolves seeds, the addresses given with --join at which a node looks for its cluster. A seed is an IP address or host name
// with an optional port, or the name of SRV records (RFC 2782), which begins with an underscore. A name may resolve to several nodes.
package seeds

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	defaultPort   = "7443"
	lookupTimeout = 5 * time.Second
)

// Resolver is the subset of net.Resolver that Resolve uses.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

// Resolve returns the distinct ip:port addresses, in the same order on every node. On an error it still returns those that it found.
func Resolve(ctx context.Context, r Resolver, seeds []string) (addresses []string, err error) {
	return resolveAll(seeds, func(seed string) ([]string, error) {
		found, err := resolve(ctx, r, seed)
		if err != nil {
			err = fmt.Errorf("%s cannot be reached: %w", seed, err)
		}
		return found, err
	})
}

// resolveAll resolves names concurrently, so that a slow one does not use up the time of the others. It returns the distinct addresses in
// the order of the names, and the first error.
func resolveAll[Name any](names []Name, resolve func(Name) ([]string, error)) (addresses []string, err error) {
	found, failures := make([][]string, len(names)), make([]error, len(names))
	var running task.WaitGroup
	for i, name := range names {
		running.Go(func() { found[i], failures[i] = resolve(name) })
	}
	running.Wait()
	for _, address := range slices.Concat(found...) {
		if !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	return addresses, cmp.Or(failures...)
}

func resolve(ctx context.Context, r Resolver, seed string) ([]string, error) {
	if !strings.HasPrefix(seed, "_") {
		host, port, err := net.SplitHostPort(seed)
		if err != nil {
			host, port = strings.Trim(seed, "[]"), defaultPort
		}
		return lookup(ctx, r, host, port)
	}
	limited, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	_, records, err := r.LookupSRV(limited, "", "", seed)
	if len(records) == 0 {
		return nil, cmp.Or(err, errors.New("no SRV records"))
	}
	slices.SortFunc(records, func(a, b *net.SRV) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), cmp.Compare(a.Target, b.Target), cmp.Compare(a.Port, b.Port))
	})
	addresses, failure := resolveAll(records, func(record *net.SRV) ([]string, error) {
		return lookup(ctx, r, record.Target, strconv.Itoa(int(record.Port)))
	})
	return addresses, cmp.Or(err, failure)
}

// lookup omits IPv6 addresses if a name also has IPv4 ones, as nodes do when dialing, since both reach the same machines.
func lookup(ctx context.Context, r Resolver, host, port string) (addresses []string, err error) {
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{net.JoinHostPort(host, port)}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := r.LookupNetIP(ctx, "ip", host)
	for i := range ips {
		ips[i] = ips[i].Unmap()
	}
	slices.SortFunc(ips, netip.Addr.Compare)
	for _, ip := range ips {
		if ip.Is4() == ips[0].Is4() {
			addresses = append(addresses, net.JoinHostPort(ip.String(), port))
		}
	}
	return addresses, err
}
