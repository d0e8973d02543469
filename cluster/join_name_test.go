package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/nodeid"
	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (n *simNode) publish(publicURL string) {
	settings := raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: publicURL, MCPURL: "https://mcp.example"}
	_, err := n.Apply(n.s.t.Context(), &raftfsm.PutSettings{Settings: settings})
	checkErr(n.s.t, err, "")
}

// An edge must not join with the host name of another node or of the public URL, unless its join token allows that name.
func TestEdgeJoinsOnlyUnderANameOfItsOwn(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.change = func(c *Config) { c.Hosts = []string{"admin.example", "192.0.2.1"} }
		voters, _ := s.form(1, 1)
		leader := voters[0]
		leader.publish("https://g\u00e4te.example")
		for i, c := range []struct{ host, sharedName, refusal string }{
			{"xn--gte-qla.example", "", "name of publicURL"},
			{"XN--GTE-QLA.example.:444", "", "name of publicURL"},
			{"v1.example", "", "also the name of node v1"},
			{"e1.example:1", "", "also the name of node e1"},
			{"admin.example", "", "a name of a voter"},
			{"[::ffff:192.0.2.1]", "", "a name of a voter"},
			{"*.example", "", "wildcard"},
			{"*.example", "*.example", "wildcard"},
			{"v1.example", "e1.example", "also the name of node v1"},
			{"v1.example", "V1.example", ""},
			{"xn--gte-qla.example", "g\u00e4te.example", ""},
			{"own.example", "", ""},
			{"mcp.example", "", ""},
			{"mcp.example", "", ""},
			{"localhost:1", "", ""},
			{"localhost:2", "", ""},
		} {
			text, _, _, err := leader.NewJoinToken(t.Context(), JoinTerms{Role: raftfsm.RoleEdge, TTL: time.Hour, SharedName: c.sharedName})
			checkErr(t, err, "")
			token, err := crypto.ParseJoinToken(text.ExposeString())
			checkErr(t, err, "")
			n := s.add(fmt.Sprint("n", i), "eu")
			n.self.URL = "https://" + c.host
			checkErr(t, n.join(token, leader), c.refusal)
			m, admitted := leader.Read().Node(n.id)
			if admitted != (c.refusal == "") {
				t.Fatalf("an edge at %s was admitted: %v, want the refusal %q", c.host, admitted, c.refusal)
			}
			if admitted && (!pki.CoversHost(n.identity.Web().Leaf, pki.HostOf(m.URL)) || m.SharesName != (c.sharedName != "")) {
				t.Errorf("the edge at %s has the names %q, and SharesName is %v", c.host, n.identity.Web().Leaf.DNSNames, m.SharesName)
			}
		}
	})
}

func TestEdgeCertificateKeepsItsHostNameAfterThePublicURLIsSetToThatHost(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		leader, edge := s.bootstrap("v1"), s.add("e1", "eu")
		checkErr(t, edge.join(s.token(raftfsm.RoleEdge), leader), "")
		leader.publish(edge.self.URL)
		s.until("the edge has renewed for mcpURL", time.Minute, func() bool { return pki.CoversHost(edge.identity.Web().Leaf, "mcp.example") })
		if !pki.CoversHost(edge.identity.Web().Leaf, "e1.example") {
			t.Errorf("the edge has the names %q, want e1.example among them", edge.identity.Web().Leaf.DNSNames)
		}
	})
}

func TestJoiningPodsNeedUniqueHostNamesExceptForTheConfiguredSharedName_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		p := newPlatform(s)
		s.change = func(c *Config) { c.Pods, c.PodSharedName = p, "gateway.example" }
		leader := s.bootstrap(nodeid.New("a"))
		leader.publish("https://gateway.example")
		join := func(pod, url, refusal string) *simNode {
			t.Helper()
			n := s.add(nodeid.New(pod), "eu")
			n.self.URL = url
			checkErr(t, n.seek(p.pod(pod+"/edge"), leader), refusal)
			return n
		}
		join("e", "https://gateway.example", "")
		join("f", "https://gateway.example", "")
		join("g", leader.self.URL, "--pod-shared-name")
		join("g", "https://g.example", "").crash()
		time.Sleep(time.Minute)
		join("g", "https://g.example", "") // Pod "g" has crashed, so its replacement may join with the same host name.

		byToken := s.add("h", "eu")
		byToken.self.URL = "https://gateway.example"
		checkErr(t, byToken.join(s.token(raftfsm.RoleEdge), leader), "token create --shared-name")
	})
}
