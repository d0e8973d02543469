package bridge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// believer is a fake signature verifier. It accepts the record of every node except the one named "liar".
type believer struct{}

func (believer) VerifyDescriptor(d crypto.Descriptor, _ []byte) error {
	if d.Node == "liar" {
		return errors.New("a lie")
	}
	return nil
}

// addresses returns the URLs of the discovered nodes. It skips the first node, which the user configured.
func (n *nodes) addresses() []string {
	var list []string
	for _, one := range n.list[1:] {
		list = append(list, one.URL)
	}
	return list
}

func oneNode(t *testing.T) *nodes {
	t.Helper()
	n := find(t, Node{URL: "https://given.example:8443/mcp/u", Transport: refusing{}, Token: crypto.SecretString(canary)})
	t.Cleanup(n.close)
	return believing(n)
}

// believing replaces the relay's signature check for discovered nodes with a fake, so that tests need not sign their node lists.
func believing(n *nodes) *nodes {
	first := n.list[0]
	first.directory = &directory{configured: first, pinned: true, verifier: believer{}, transport: first.Transport}
	return n
}

func TestNodeDiscoveryIgnoresInvalidAndOutdatedRecords(t *testing.T) {
	at := func(id string, index uint64, url string) nodeRecord {
		return nodeRecord{ID: id, URL: url, Index: index}
	}
	cases := map[string]struct {
		lists [][]nodeRecord
		want  []string
	}{
		"new nodes": {
			[][]nodeRecord{{at("a", 1, "https://a.example:8443"), at("b", 2, "https://b.example/")}},
			[]string{"https://a.example:8443/mcp/u", "https://b.example/mcp/u"},
		},
		"known already": {
			[][]nodeRecord{{at("a", 1, "https://a.example")}, {at("a", 1, "https://a.example")}}, []string{"https://a.example/mcp/u"},
		},
		"default port": {
			[][]nodeRecord{{at("a", 1, "https://a.example")}, {at("a", 2, "https://A.example:443")}}, []string{"https://a.example/mcp/u"},
		},
		"the one given":             {[][]nodeRecord{{at("g", 1, "https://given.example:8443")}}, nil},
		"ignoring an invalid entry": {[][]nodeRecord{{at("liar", 1, "https://a.example")}}, nil},
		"not https":                 {[][]nodeRecord{{at("a", 1, "http://a.example")}}, nil},
		"no host":                   {[][]nodeRecord{{at("a", 1, "https://:8443")}}, nil},
		"a path":                    {[][]nodeRecord{{at("a", 1, "https://a.example/x")}}, nil},
		"a query":                   {[][]nodeRecord{{at("a", 1, "https://a.example?x=1")}}, nil},
		"a user":                    {[][]nodeRecord{{at("a", 1, "https://u@a.example")}}, nil},
		"no URL":                    {[][]nodeRecord{{at("a", 1, "://")}}, nil},
		"moved": {
			[][]nodeRecord{{at("a", 1, "https://a.example")}, {at("a", 2, "https://a2.example")}}, []string{"https://a2.example/mcp/u"},
		},
		"an older record": {
			[][]nodeRecord{{at("a", 2, "https://a2.example")}, {at("a", 1, "https://a.example")}}, []string{"https://a2.example/mcp/u"},
		},
		"older in one list": {
			[][]nodeRecord{{at("a", 2, "https://a2.example"), at("a", 1, "https://a.example")}}, []string{"https://a2.example/mcp/u"},
		},
		"missing for a while": {[][]nodeRecord{{at("a", 1, "https://a.example")}, {}, {}}, []string{"https://a.example/mcp/u"}},
		"back again": {
			[][]nodeRecord{{at("a", 1, "https://a.example")}, {}, {}, {at("a", 1, "https://a.example")}, {}, {}},
			[]string{"https://a.example/mcp/u"},
		},
		"removed":              {[][]nodeRecord{{at("a", 1, "https://a.example")}, {}, {}, {}}, nil},
		"removed, then a copy": {[][]nodeRecord{{at("a", 2, "https://a.example")}, {}, {}, {}, {at("a", 1, "https://a.example")}}, nil},
		"took over an address": {
			[][]nodeRecord{
				{at("a", 1, "https://a.example")},
				{at("b", 2, "https://a.example")},
				{at("b", 2, "https://a.example")},
				{at("b", 2, "https://a.example")},
			},
			[]string{"https://a.example/mcp/u"},
		},
		"a thousand":            {[][]nodeRecord{many(1000), many(1000)}, urlsOf(1000)},
		"more than are allowed": {[][]nodeRecord{many(maxNodes)}, urlsOf(maxNodes - 1)},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			n := oneNode(t)
			for _, items := range c.lists {
				n.merge(n.list[0], nodeList{Cluster: testCluster, Items: items})
			}
			if got := n.addresses(); !slices.Equal(got, c.want) {
				t.Errorf("discovered nodes = %q, want %q", got, c.want)
			}
			for _, discovered := range n.list[1:] {
				if discovered.Token.ExposeString() != canary || discovered.Transport != (refusing{}) {
					t.Error("the discovered node does not inherit the token and transport of its source")
				}
			}
		})
	}
}

func many(count int) (records []nodeRecord) {
	for i := range count {
		records = append(records, nodeRecord{ID: fmt.Sprintf("n%d", i), URL: fmt.Sprintf("https://n%d.example", i)})
	}
	return records
}

func urlsOf(count int) (urls []string) {
	for _, r := range many(count) {
		urls = append(urls, r.URL+"/mcp/u")
	}
	return urls
}

// A node that disappears from the cluster's list must be kept for as long as the relay uses it.
func TestRelayRemembersANodeThatIsNoLongerListedWhileItIsInUse(t *testing.T) {
	n := oneNode(t)
	n.merge(n.list[0], nodeList{Items: many(2)})
	n.current = n.list[1]
	n.list[2].flights[&flight{}] = struct{}{}
	for range maxMissed {
		n.merge(n.list[0], nodeList{})
	}
	if got := n.addresses(); !slices.Equal(got, urlsOf(2)) {
		t.Errorf("discovered nodes = %q, want only node 2", got)
	}
}

func TestParseNodeListRejectsInvalidAndOversizedLists(t *testing.T) {
	tooMany, err := json.Marshal(nodeList{Items: many(maxNodes + 1)})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ body, part string }{
		"good": {
			`{"cluster":"c","items":[{"id":"a","url":"https://a.example","role":"voter","leader":true,"healthy":true,"index":17,` +
				`"signature":"AAAA"}]}`, "",
		},
		"empty":        {``, "not valid JSON"},
		"no signature": {`{"items":[{"id":"a","signature":"%%"}]}`, "not valid JSON"},
		"bad index":    {`{"items":[{"id":"a","index":-1}]}`, "not valid JSON"},
		"too many":     {string(tooMany), "more than 2048"},
	} {
		_, err := parseNodeList([]byte(c.body))
		if (c.part == "" && err != nil) || (c.part != "" && (err == nil || !strings.Contains(err.Error(), c.part))) {
			t.Errorf("%s: %v, want %q", name, err, c.part)
		}
	}
}

func FuzzNodeList(f *testing.F) {
	f.Add(
		[]byte(`{"cluster":"c","items":[{"id":"a","region":"eu","url":"https://a.example:8443","role":"voter","index":17,"signature":"AAAA"}]}`),
	)
	f.Add([]byte(`{"items":[{"url":"https://a.example/"},{"id":"liar","url":"https://b.example"},{"url":"http://c.example"}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		_, _ = parseCachedList(body, time.Now())
		list, err := parseNodeList(body)
		if err != nil {
			return
		}
		n := believing(find(t, Node{URL: "https://given.example/mcp/u?x=1", Transport: refusing{}}))
		defer n.close()
		n.merge(n.list[0], list)
		for _, one := range n.list {
			if one.url.Scheme != "https" || one.url.Hostname() == "" || one.url.User != nil || one.url.Path != "/mcp/u" ||
				one.url.RawQuery != "x=1" {
				t.Errorf("a token would be sent to the unsafe URL %s", one.URL)
			}
			if one.id == "liar" {
				t.Error("a forged node record was accepted, want it ignored")
			}
		}
	})
}

// The node sends a node list that never ends, so the relay must stop reading at its size limit.
func TestOversizedNodeListIsRejected(t *testing.T) {
	n := oneNode(t)
	n.list[0].Transport = endless{}
	if _, err := n.discoverFrom(context.Background(), n.list[0]); err == nil || !strings.Contains(err.Error(), "longer than") {
		t.Errorf("discoverFrom = %v, want an error that the list is too long", err)
	}
}

func TestDiscoveredNodeMustBeSignedByAClusterCAFromTheCABundle(t *testing.T) {
	authority, err := crypto.NewAuthority(testCluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	stranger, err := crypto.NewAuthority(testCluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	d := crypto.Descriptor{Cluster: testCluster, Node: "a", Role: "voter", URL: "https://a.example"}
	signature, err := authority.SignDescriptor(d)
	if err != nil {
		t.Fatal(err)
	}
	// Issue a server certificate, to test CA bundles that contain something other than a cluster's CA.
	leaf, err := authority.IssueServer([]string{"a.example"}, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	other := pemOf(leaf.Certificate[0])
	for name, c := range map[string]struct {
		bundle []byte
		cas    int
		good   bool
	}{
		"CA":              {authority.CertPEM(), 1, true},
		"CA among others": {slices.Concat(other, stranger.CertPEM(), authority.CertPEM()), 2, true},
		"another CA":      {stranger.CertPEM(), 1, false},
		"no CA":           {other, 0, false},
		"no certificate":  {[]byte("hello"), 0, false},
	} {
		found := clusterCAs(c.bundle)
		if err := found.VerifyDescriptor(d, signature); len(found) != c.cas || (err == nil) != c.good {
			t.Errorf("%s: found %d CAs and VerifyDescriptor = %v, want %d CAs and success: %t", name, len(found), err, c.cas, c.good)
		}
	}
}
