package gateway

import (
	"context"
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/cloud"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (r *rig) useCredentials(source permit.Credentials) {
	r.config.Credentials = source
	r.reconfigure()
}

// reconfigure replaces the test gateway with a new one, so that changes to r.config take effect.
func (r *rig) reconfigure() {
	r.gateway.Close()
	r.gateway = New(r.config)
	go r.gateway.Run(r.t.Context())
}

// renewingCredentials renews a credential that the upstream has rejected. It first calls its function meanwhile, so that a test can change
// something during the renewal.
type renewingCredentials struct {
	*rig
	meanwhile func()
}

func (c renewingCredentials) Rejected(
	ctx context.Context, u *raftfsm.Upstream, user string, _ credential.Credential,
) (credential.Credential, error) {
	c.meanwhile()
	c.generation.Add(1)
	return c.Credential(ctx, u, user)
}

// awsCredentials adds an AWS key to the test credential, so that the gateway signs its upstream requests for AWS.
type awsCredentials struct{ *rig }

func (c awsCredentials) Credential(ctx context.Context, u *raftfsm.Upstream, user string) (credential.Credential, error) {
	credential, err := c.rig.Credential(ctx, u, user)
	credential.AWS = &cloud.AWSKey{ID: "id", Secret: crypto.SecretString("secret"), Session: crypto.SecretString("session")}
	return credential, err
}

func (r *rig) moveUpstream() {
	r.edit(func(u *raftfsm.Upstream) { u.URL = "http://moved.example/mcp" })
}

// The upstream's URL changes while a call waits for its credential. If the call went on, it would send the new URL's
// credential to the old URL.
func TestCallIsRefusedIfTheUpstreamURLChangesWhileItWaitsForItsCredential(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		// A first call completes the gateway's handshake with the upstream, so that the request which the test pauses
		// next is the tool call itself.
		c.call("t").wants(`"result"`)
		c.credentialGate.lock()
		call := c.call("t")
		c.moveUpstream()
		c.credentialGate.unlock()
		call.wants("the configuration of server u has just changed", `!"result"`)
		wantCalls(t, s, 1)
	})
}

func TestCallIsNotRepeatedIfTheUpstreamURLChangesWhileItsCredentialIsRenewed(t *testing.T) {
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

// failingCredentials fails every lookup of a credential with err.
type failingCredentials struct {
	*rig
	err error
}

func (c failingCredentials) Credential(context.Context, *raftfsm.Upstream, string) (credential.Credential, error) {
	return credential.Credential{}, c.err
}

func TestCallWithoutACredentialIsAuditedWithTheCodeThatTheCallerGot(t *testing.T) {
	for code, failure := range map[string]error{"1002": cluster.ErrNoLeader, "1003": credential.ErrNoCredential} {
		withRig(t, func(t *testing.T, r *rig) {
			r.upstream("u", &server{modern: true})
			r.useCredentials(failingCredentials{r, failure})
			r.agent("A", "u").call("t").wants(`"code":` + code)
			if got := r.recorded(auditrecord.KindUse, "tools/call"); len(got) != 1 || got[0].Code != code {
				t.Errorf("%v: got the records %+v, want one with the code %s", failure, got, code)
			}
		})
	}
}
