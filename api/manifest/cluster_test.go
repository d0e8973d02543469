package manifest

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func settings(change func(*ClusterSpec)) *Cluster {
	c := &Cluster{
		Envelope: Envelope{APIVersion: APIVersion, Kind: KindCluster, Metadata: Metadata{Name: raftfsm.SettingsName}},
		Spec:     ClusterSpec{PublicURL: "https://gateway.example"},
	}
	change(&c.Spec)
	return c
}

func labelNames(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("l", i))
	}
	return names
}

func TestValidClusterSettingsAreAccepted(t *testing.T) {
	for name, change := range map[string]func(*ClusterSpec){
		"plain":    func(*ClusterSpec) {},
		"port":     func(s *ClusterSpec) { s.PublicURL = "https://gateway.example:8443" },
		"slash":    func(s *ClusterSpec) { s.PublicURL = "https://gateway.example/" },
		"loopback": func(s *ClusterSpec) { s.PublicURL = "http://127.0.0.1:8443" },
		"networks only": func(s *ClusterSpec) {
			*s = ClusterSpec{Networks: []string{"10.20.0.0/16", "fd00:20::/32", "10.1.2.3/32"}}
		},
		"protected labels": func(s *ClusterSpec) { s.ProtectedLabels = []string{"team", "example.com/tier"} },
		"all protected":    func(s *ClusterSpec) { s.ProtectedLabels = []string{"*"} },
	} {
		t.Run(name, func(t *testing.T) {
			if problems := settings(change).Validate(); len(problems) > 0 {
				t.Errorf("Validate = %v, want no problems", problems)
			}
		})
	}
}

func TestInvalidClusterSettingsAreRefused(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*ClusterSpec)
		want   string
	}{
		"plain http":  {func(s *ClusterSpec) { s.PublicURL = "http://gateway.example" }, "is not encrypted: use https"},
		"no scheme":   {func(s *ClusterSpec) { s.PublicURL = "gateway.example" }, "spec.publicURL: is not a URL with a host: begin it"},
		"query":       {func(s *ClusterSpec) { s.PublicURL = "https://gateway.example?a=b" }, "spec.publicURL: has a query"},
		"empty query": {func(s *ClusterSpec) { s.PublicURL = "https://gateway.example?" }, "spec.publicURL: has a query"},
		"fragment":    {func(s *ClusterSpec) { s.PublicURL = "https://gateway.example#a" }, "spec.publicURL: has a fragment"},
		"user":        {func(s *ClusterSpec) { s.PublicURL = "https://a@gateway.example" }, "spec.publicURL: contains a user name or password"},
		"path":        {func(s *ClusterSpec) { s.PublicURL = "https://gateway.example/mcp" }, "such as https://gateway.example"},
		"address":     {func(s *ClusterSpec) { s.Networks = []string{"10.0.0.1"} }, `spec.networks.0: "10.0.0.1" is not a CIDR range`},
		"host bits":   {func(s *ClusterSpec) { s.Networks = []string{"10.0.0.1/8"} }, "write 10.0.0.0/8"},
		"everything":  {func(s *ClusterSpec) { s.Networks = []string{"10.0.0.0/8", "::/0"} }, "spec.networks.1: \"::/0\" covers all addresses"},
		"mapped":      {func(s *ClusterSpec) { s.Networks = []string{"::ffff:10.0.0.0/104"} }, "write it as IPv4"},
		"zone":        {func(s *ClusterSpec) { s.Networks = []string{"fe80::%eth0/64"} }, "is not a CIDR range"},
		"twice": {
			func(s *ClusterSpec) { s.Networks = []string{"10.0.0.0/8", "10.0.0.0/8"} }, "spec.networks.1: \"10.0.0.0/8\" is listed twice",
		},
		"many": {func(s *ClusterSpec) {
			for i := range 65 {
				s.Networks = append(s.Networks, fmt.Sprintf("10.%d.0.0/16", i))
			}
		}, "spec.networks: has 65 items, more than 64"},
		"short tokens": {
			func(s *ClusterSpec) { s.AccessTokenLifetime = Duration(time.Second) }, "spec.accessTokenLifetime: 1s is not between 1m and 24h",
		},
		"long tokens":     {func(s *ClusterSpec) { s.AccessTokenLifetime = Duration(25 * time.Hour) }, "is not between 1m and 24h"},
		"no label":        {func(s *ClusterSpec) { s.ProtectedLabels = []string{"team=hr"} }, `spec.protectedLabels.0: "team=hr" is not a valid`},
		"same label":      {func(s *ClusterSpec) { s.ProtectedLabels = []string{"*", "*"} }, `spec.protectedLabels.1: "*" is listed twice`},
		"too many labels": {func(s *ClusterSpec) { s.ProtectedLabels = labelNames(65) }, "spec.protectedLabels: has 65 items, more than 64"},
	} {
		t.Run(name, func(t *testing.T) {
			if problems := settings(test.change).Validate(); len(problems) != 1 || !strings.Contains(problems.Error(), test.want) {
				t.Errorf("got %q, want %q", problems, test.want)
			}
		})
	}
}

func TestClusterRecordRoundTrips(t *testing.T) {
	c := settings(func(s *ClusterSpec) {
		s.Networks = []string{"10.0.0.0/8"}
		s.Registration = true
		s.ProtectedLabels = []string{"team"}
		s.ProtectedUsers = new(true)
		s.AccessTokenLifetime, s.ClientDocuments = Duration(time.Hour), new(bool)
	})
	c.Metadata.Labels = map[string]string{"a": "b"}
	r := c.Record()
	if again := ClusterOf(&r); !reflect.DeepEqual(again, c) {
		t.Errorf("got  %+v\nwant %+v", again, c)
	}
}

func TestPublicURLIsNormalised(t *testing.T) {
	for written, want := range map[string]string{
		"https://gateway.example/":      "https://gateway.example",
		"https://gateway.example:443":   "https://gateway.example",
		"HTTPS://Gateway.Example:8443/": "https://gateway.example:8443",
		"http://127.0.0.1:80":           "http://127.0.0.1",
		"https://gateway.example:80":    "https://gateway.example:80",
		"https://[2001:DB8::443]:443":   "https://[2001:db8::443]",
		"https://[2001:db8::443]":       "https://[2001:db8::443]",
		"":                              "",
	} {
		if r := settings(func(s *ClusterSpec) { s.PublicURL = written }).Record(); r.PublicURL != want {
			t.Errorf("%q becomes %q, want %q", written, r.PublicURL, want)
		}
	}
}

// Newer fields such as "protected" must be left out of the JSON when unset, because older nodes refuse fields that they do not know.
func TestFieldsUnknownToOlderNodesAreOmittedWhenUnset(t *testing.T) {
	role := &Role{Envelope: Envelope{APIVersion: APIVersion, Kind: KindRole, Metadata: Metadata{Name: "finance"}}}
	for _, r := range []Resource{role, settings(func(*ClusterSpec) {})} {
		if body, err := Reveal(r); err != nil || strings.Contains(string(body), "protected") || strings.Contains(string(body), "Lifetime") {
			t.Errorf("document = %s (err %v), want the unset protection fields omitted", body, err)
		}
	}
}
