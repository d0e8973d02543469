package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// restartWithCertificateFrom restarts the node with a certificate that was issued at the given time, so that a test can give it one that
// has expired or is not valid yet.
func (n *simNode) restartWithCertificateFrom(issued time.Time) {
	t := n.s.t
	t.Helper()
	ca, c, err := n.s.leader().issuer.openCA()
	if err != nil {
		t.Fatal(err)
	}
	m, _ := n.Read().Node(n.id)
	id := crypto.Identity{Cluster: c.ID, Node: n.id, Role: string(m.Role)}
	request, err := n.identity.Key.Request(id)
	if err != nil {
		t.Fatal(err)
	}
	_, key, err := crypto.ParseRequest(request)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := ca.IssueNode(id, key, issued, certificateValidity)
	if err != nil {
		t.Fatal(err)
	}
	identity := n.identity
	n.stop()
	if err := identity.Install(pki.Issued{Node: leaf, Web: leaf, CA: ca.CertDER()}); err != nil {
		t.Fatal(err)
	}
	n.start()
}

func TestCertificateThatIsNotValidYetIsRenewed(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(1, 1)
		for _, n := range []*simNode{edges[0], voters[0]} {
			n.restartWithCertificateFrom(time.Now().AddDate(0, 0, 100))
			s.until(n.id+" has a valid certificate", time.Minute, func() bool { return n.identity.Web().Leaf.NotBefore.Before(time.Now()) })
		}
	})
}

func TestEdgeReportsThatItsCertificateHasExpired(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		_, edges := s.form(1, 1)
		n := edges[0]
		n.restartWithCertificateFrom(time.Now().AddDate(0, 0, -100))
		s.until("a freshness check fails", time.Minute, func() bool { return n.Freshness().LastError() != nil })
		for _, got := range []string{n.Problems()[0], n.Freshness().LastError().Error()} {
			if !strings.Contains(got, "this node's certificate expired") || strings.Contains(got, "half of the voters") {
				t.Errorf("got %q, want the expired certificate as the only reason", got)
			}
		}
		if got := n.CertificateRemedy(); !strings.Contains(got, "join it again") {
			t.Errorf("the remedy is %q, want the advice to join again", got)
		}
	})
}

func TestCertificateRenewalBacksOffIfARequestedNameIsNeverIssued(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.change = func(c *Config) { c.Names = []string{"never-issued.example"} }
		s.bootstrap("v1")
		time.Sleep(30 * time.Second)
		if got := s.log.count("v1", "certificates were renewed"); got < 2 || got > 7 {
			t.Errorf("got %d renewals in 30 s, want 2 to 7", got)
		}
	})
}
