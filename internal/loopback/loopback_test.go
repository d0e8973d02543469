package loopback

import (
	"net"
	"net/url"
	"testing"
)

func TestOnlyLocalhostAndLoopbackAddressesAreLocalHosts(t *testing.T) {
	for host, want := range map[string]bool{
		"localhost":         true,
		"127.0.0.1":         true,
		"127.255.0.2":       true,
		"::1":               true,
		"0:0:0:0:0:0:0:1":   true,
		"::ffff:127.0.0.1":  true,
		"":                  false,
		"app.localhost":     false,
		"localhost.":        false,
		"LOCALHOST":         false,
		"localhost.example": false,
		"127.0.0.1.example": false,
		"127.1":             false,
		"2130706433":        false,
		"0.0.0.0":           false,
		"::":                false,
		"::1%eth0":          false,
		"192.0.2.1":         false,
	} {
		if got := IsHost(host); got != want {
			t.Errorf("IsHost(%q) = %t, want %t", host, got, want)
		}
		address := url.URL{Scheme: "http", Host: net.JoinHostPort(host, "8080"), Path: "/mcp"}
		if got := IsURL(address.String()); got != want {
			t.Errorf("IsURL(%q) = %t, want %t", &address, got, want)
		}
	}
}

func TestOnlyTheHostOfAURLDecidesWhetherItIsLoopback(t *testing.T) {
	for _, address := range []string{"http://localhost@mcp.example", "http://mcp.example/localhost", "localhost", "http://[::1"} {
		if IsURL(address) {
			t.Errorf("IsURL(%q) = true, want false", address)
		}
	}
}

func TestSubdomainsOfLocalhostCountAsReservedForLoopback(t *testing.T) {
	for host, want := range map[string]bool{
		"localhost":             true,
		"app.localhost":         true,
		"mcp.app.localhost":     true,
		"127.0.0.1":             true,
		"::1":                   true,
		"::1%lo":                true,
		"::ffff:127.0.0.1":      true,
		"":                      false,
		"notlocalhost":          false,
		"app.localhost.example": false,
		"2001:db8::%.localhost": false,
		"192.0.2.1":             false,
	} {
		if got := IsReserved(host); got != want {
			t.Errorf("IsReserved(%q) = %t, want %t", host, got, want)
		}
	}
}
