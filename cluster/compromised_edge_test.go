package cluster

import (
	"crypto/x509"
	"slices"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// In these tests, a compromised edge node attempts actions that docs/review/security.md promises it cannot perform.
// node/server/compromised_edge_test.go lists the tests for each of those promises.

func TestEdgeCannotChangeItsNameOrURLByARenewal(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(1, 1)
		leader, edge := voters[0], edges[0]
		claim := edge.self
		claim.URL = leader.self.URL
		renew := func(node, role string) (pki.Issued, error) {
			request, err := edge.identity.Key.Request(crypto.Identity{Cluster: leader.record().ID, Node: node, Role: role})
			checkErr(t, err, "")
			in := certificateRequest{Request: request, Self: claim, Hosts: []string{"gateway.example", "*.example"}}
			return ask[pki.Issued](t.Context(), edge.peer, leader.id, pathCertificate, in)
		}
		for _, as := range [][2]string{{leader.id, "voter"}, {leader.id, "edge"}, {edge.id, "voter"}} {
			_, err := renew(as[0], as[1])
			checkErr(t, err, "but its role is edge")
		}
		issued, err := renew(edge.id, "edge")
		checkErr(t, err, "")
		web, err := x509.ParseCertificate(issued.Web)
		checkErr(t, err, "")
		if want := []string{"localhost", "e1.example"}; !slices.Equal(web.DNSNames, want) || web.IsCA {
			t.Errorf("the edge got a certificate for %q (a CA: %v), want one for %q", web.DNSNames, web.IsCA, want)
		}

		edge.Node.self.Store(&claim)
		s.remains("the edge's signed URL stays", 2*recordUpdateInterval, func() bool {
			m, _ := leader.Read().Node(edge.id)
			return m.URL == edge.self.URL && isSignedBy(leader.record().CACert, leader.record().ID, m)
		})
		m, _ := leader.Read().Node(edge.id)
		forged := *m
		forged.URL = "https://elsewhere.example"
		if _, _, err := edge.openCA(); err == nil || isSignedBy(leader.record().CACert, leader.record().ID, &forged) {
			t.Error("the edge can sign an entry of /v1/nodes, or reuse its signature for another URL")
		}
	})
}

func TestEdgeCannotForgeARevocation(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(1, 2)
		leader, edge := voters[0], edges[0]
		s.mustPut("A", "B")
		r := raftfsm.Revocation{ID: "rv-1", Kind: raftfsm.RevokeAgent, Subject: "B", Origin: leader.id, OriginIndex: leader.state.Applied()}
		genuine, err := revocation.Sign(r, time.Now().UnixMilli(), leader.identity.Key, leader.identity.Chain())
		checkErr(t, err, "")
		altered := genuine
		altered.Revocation.Subject = "A"
		own := altered
		own.Revocation.Origin, own.Chain = edge.id, edge.identity.Chain()
		encoding, err := cbor.CoreDetEncOptions().EncMode()
		checkErr(t, err, "")
		content, err := encoding.Marshal(map[int]any{1: leader.record().ID, 2: own.Revocation, 3: own.Time})
		checkErr(t, err, "")
		own.Signature, err = edge.identity.Key.Sign("sallyport revocation v1", content)
		checkErr(t, err, "")
		// Check that the edge's own signature is valid, so that the refusals below can only be due to the signer being an edge.
		checkErr(t, own.Verify(func([]*x509.Certificate) (string, error) { return edge.id, nil }), "")

		for _, forged := range []revocation.Event{altered, own} {
			_, err := edge.revocationPeers.Submit(t.Context(), forged)
			checkErr(t, err, revocation.ErrForged.Error())
			for _, to := range []*simNode{leader, edges[1]} {
				checkErr(t, edge.revocationPeers.Push(t.Context(), to.id, forged), revocation.ErrForged.Error())
				if to.Read().Revoked(raftfsm.RevokeAgent, "A", 0) {
					t.Errorf("%s enforces a forged revocation", to.id)
				}
			}
		}
		checkErr(t, edge.revocationPeers.Push(t.Context(), edges[1].id, genuine), "")
	})
}

func TestEdgeCannotAdmitANodeButCanLeave(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		leader := s.bootstrap("v1")
		edge := s.add("e1", "eu")
		token := s.token(raftfsm.RoleEdge)
		checkErr(t, edge.join(token, leader), "")
		checkErr(t, s.add("again", "eu").join(token, leader), "by another node")
		checkErr(t, s.add("through", "eu").join(s.token(raftfsm.RoleEdge), edge), "voter")
		_, err := ask[JoinAnswer](t.Context(), edge.peer, leader.id, pathJoin, JoinRequest{TokenID: token.ID, Node: "relayed"})
		checkErr(t, err, "only voters")

		edge.doomed = true
		s.until("the edge is fresh", time.Minute, edge.fresh)
		checkErr(t, edge.Leave(testContext(t)), "")
		if members := leader.Members(); len(members) != 1 || members[0].Record.ID != leader.id {
			t.Errorf("the cluster has %d members, want only the voter", len(members))
		}
	})
}

func TestEdgeThatClaimsToLagCannotStopAKeyRotation(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(1, 1)
		leader, edge := voters[0], edges[0]
		certificate, err := edge.identity.PeerCertificate()
		checkErr(t, err, "")
		lie := edge.reporter.report()
		lie.Applied = 0
		edge.stop()
		client := s.socket(edge, certificate).Client(protocolPeer)
		oldKey, oldGossip := sessionKeys(leader)[0].ID, leader.record().GossipKeys[0].Generation
		s.until("the old keys are out of use", 5*time.Minute, func() bool {
			_, err := ask[indexResponse](t.Context(), client, leader.id, pathIndex, lie)
			checkErr(t, err, "")
			if len(sessionKeys(leader)) == 1 && sessionKeys(leader)[0].ID == oldKey {
				checkErr(t, leader.RotateKeys(t.Context()), "")
			}
			time.Sleep(time.Second)
			isOldPrimary := func(k keyrings.KeyStatus) bool { return k.ID == oldKey && k.Primary }
			return !slices.ContainsFunc(sessionKeys(leader), isOldPrimary) && leader.record().GossipKeys[0].Generation != oldGossip
		})
	})
}

func sessionKeys(n *simNode) []keyrings.KeyStatus {
	all := n.KeyringStatus()
	return all[slices.IndexFunc(all, func(k keyrings.KeyringStatus) bool { return k.Name == raftfsm.KeyringSession })].Keys
}
