package gateway

import (
	"context"
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/upstream"
	"github.com/sallyport-gateway/sallyport/node/upstream/cloud"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (r *rig) useCredentials(source permit.Credentials) {
	r.config.Credentials = source
	r.reconfigure()
}

// reconfigure replaces the rig's gateway after a change of r.config.
func (r *rig) reconfigure() {
	r.gateway.Close()
	r.gateway = New(r.config)
	go r.gateway.Run(r.t.Context())
}

// renewingCredentials runs the hook meanwhile just before it replaces a credential that the upstream rejected.
type renewingCredentials struct {
	*rig
	meanwhile func()
}

func (c renewingCredentials) Rejected(
	ctx context.Context, u *raftfsm.Upstream, user string, _ upstream.Credential,
) (upstream.Credential, error) {
	c.meanwhile()
	c.generation.Add(1)
	return c.Credential(ctx, u, user)
}

// awsCredentials adds an AWS key to the rig's credential.
type awsCredentials struct{ *rig }

func (c awsCredentials) Credential(ctx context.Context, u *raftfsm.Upstream, user string) (upstream.Credential, error) {
	credential, err := c.rig.Credential(ctx, u, user)
	credential.AWS = &cloud.AWSKey{ID: "id", Secret: crypto.SecretString("secret"), Session: crypto.SecretString("session")}
	return credential, err
}

func (r *rig) moveUpstream() {
	r.edit(func(u *raftfsm.Upstream) { u.URL = "http://moved.example/mcp" })
}

// The credential that arrives is meant for the new URL, and the call would take it to the old one.
func TestCallIsRefusedIfItsUpstreamMovesWhileItWaitsForItsCredential(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.call("t").wants(`"result"`) // A warm-up call ensures that the next call is the first request to wait.
		c.credentialGate.lock()
		call := c.call("t")
		c.moveUpstream()
		c.credentialGate.unlock()
		call.wants("the configuration of upstream u has just changed", `!"result"`)
		wantCalls(t, s, 1)
	})
}

func TestCallIsNotRepeatedIfItsUpstreamMovesWhileItsCredentialIsRenewed(t *testing.T) {
	for _, moves := range []bool{false, true} {
		withRig(t, func(t *testing.T, r *rig) {
			s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
			r.storeCredential()
			r.useCredentials(renewingCredentials{r, func() {
				if moves {
					r.moveUpstream()
				}
			}})
			s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
				isFirstCall := m.Method == "tools/call" && s.count(m.Method) == 1
				if isFirstCall {
					w.WriteHeader(http.StatusUnauthorized)
				}
				return isFirstCall
			}
			if call := c.call("t"); moves {
				call.wants(`"error"`)
				wantCalls(t, s, 1)
			} else {
				call.wants(`"result"`)
				wantCalls(t, s, 2)
			}
		})
	}
}

func TestLosingAccessStopsACallBeforeItIsSignedForAWS(t *testing.T) {
	stale := ending{"node is stale", func(c caller) { c.stale.Store(true) }, "older than allowed"}
	for _, e := range append(endings(), stale) {
		t.Run(e.name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
				r.storeCredential()
				r.useCredentials(awsCredentials{r})
				c.call("t").wants(`"result"`)
				r.connectionGate.lock()
				call := c.call("t")
				e.end(c)
				r.connectionGate.unlock()
				call.wants(e.reason, `!"result"`, "!may have run")
				wantCalls(t, s, 1)
			})
		})
	}
}
