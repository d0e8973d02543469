package acme

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Responder answers ACME challenges on any node, since a load balancer may send the ACME server's request to any of them.
type Responder struct {
	Node  string
	State Replica
	// CatchUp brings State up to date. Unauthenticated requests trigger it, so it must limit its own cost.
	CatchUp func(context.Context) error
}

// GetCertificate returns the certificate that answers a TLS-ALPN-01 challenge (RFC 8737).
func (r Responder) GetCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	c := r.find(hello.Context(), func(c *raftfsm.ACMEChallenge) bool { return strings.EqualFold(c.Name, hello.ServerName) })
	if c == nil {
		return nil, fmt.Errorf("no ACME challenge is open for %.80q", hello.ServerName)
	}
	return acmez.TLSALPN01ChallengeCert(acme.Challenge{
		Identifier: acme.Identifier{Type: "dns", Value: c.Name}, KeyAuthorization: c.KeyAuthorization,
	})
}

// ServeHTTP answers HTTP-01 challenges. It does not redirect other requests to HTTPS: a client that sends its token in clear should fail.
func (r Responder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	w.Header().Set("Connection", "close")
	if token, ok := strings.CutPrefix(req.URL.Path, "/.well-known/acme-challenge/"); ok {
		if c := r.find(req.Context(), func(c *raftfsm.ACMEChallenge) bool { return c.Token == token }); c != nil {
			w.Header().Set("Content-Type", "application/octet-stream")
			_, _ = io.WriteString(w, c.KeyAuthorization)
			return
		}
	}
	http.Error(w, "this port only answers open ACME challenges: use https", http.StatusNotFound)
}

// find returns the open ACME challenge that matches. If this node's state may be behind, it waits for the challenge, because the leader may
// have died right after committing it.
func (r Responder) find(ctx context.Context, matches func(*raftfsm.ACMEChallenge) bool) *raftfsm.ACMEChallenge {
	const election = 8 * time.Second
	ctx, cancel := context.WithTimeout(ctx, election)
	defer cancel()
	current := r.CatchUp(ctx) == nil
	for {
		view := r.State.Read()
		if c := r.lookup(view, matches); c != nil || current || view.WatchACMEOrders().Wait(ctx) != nil {
			return c
		}
	}
}

func (r Responder) lookup(view raftfsm.View, matches func(*raftfsm.ACMEChallenge) bool) (found *raftfsm.ACMEChallenge) {
	var newest uint64
	for o := range view.ACMEOrders() {
		if o.Challenge == nil || o.ModifyIndex < newest || !matches(o.Challenge) {
			continue
		}
		// The challenge of a non-voting node (an edge) is answered only by that node. An edge chooses its own name, so it could otherwise get a
		// certificate for any name that routes to another node. The exceptions are the names that owners have given to many nodes.
		m, ok := view.Node(o.Node)
		if !ok {
			continue
		}
		if m.Role == raftfsm.RoleVoter || o.Node == r.Node || m.SharesName || o.Challenge.Name == view.MCPHost() {
			found, newest = o.Challenge, o.ModifyIndex
		}
	}
	return found
}
