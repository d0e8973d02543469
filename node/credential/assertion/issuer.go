// Package assertion issues identity assertions: short, signed JWTs with which the gateway tells an upstream who is calling.
//
// Only voters can sign. The node that serves a call asks its Cache, which asks a voter's Issuer and renews the result while the caller is
// active. The Issuer believes nothing that an edge says about the caller's identity: it verifies the caller's own token.
package assertion

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/keys/signing"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// Header carries the assertion if it is not the bearer token.
	Header = "Sallyport-Assertion"
	// PathIssue is the path of a Request between nodes.
	PathIssue = "/assertions/issue"

	lifetime = signing.AssertionLifetime
	// backdating lets an upstream with a slow clock accept a new assertion. PyJWT refuses an iat in its future, and by default allows no
	// leeway (https://github.com/jpadilla/pyjwt/issues/824).
	backdating = 30 * time.Second
	// largeClaims is the size at which an encoded assertion nears 8 KiB, the default limit of nginx for one header
	// (https://nginx.org/en/docs/http/ngx_http_core_module.html#large_client_header_buffers).
	largeClaims = 5 << 10

	// adminSubject is no caller's: an agent's name has no colon, and a user's id has a number sign.
	adminSubject = "sallyport:admin"
)

// ErrNoIssuer means that assertions cannot be issued because their issuer has no URL.
var ErrNoIssuer = errors.New("identity assertions need spec.publicURL of the Cluster resource, which is not set")

// Recipient is the server for which an assertion is made.
type Recipient struct {
	Audience string
	Claims   raftfsm.Assertion
}

// RecipientOf returns an upstream as a Recipient. Its audience is always an http or https URL.
func RecipientOf(u *raftfsm.Upstream) Recipient {
	audience, _, _ := strings.Cut(u.URL, "?")
	return Recipient{audience, u.Assertion}
}

// checkAudience precedes a check's name. It is no URL, so no upstream can receive an assertion that a check's service would accept.
const checkAudience = "sallyport:check:"

// RecipientOfCheck returns the service of an external check as a Recipient.
func RecipientOfCheck(c *raftfsm.Check) Recipient {
	return Recipient{checkAudience + c.Name, raftfsm.Assertion{Enabled: true}}
}

// findRecipient returns the server with that audience, if it may learn who calls u. The answer comes from the replicated state alone, so
// that no edge can choose an audience or claims.
func findRecipient(view raftfsm.View, u *raftfsm.Upstream, audience string) (Recipient, bool) {
	if name, isCheck := strings.CutPrefix(audience, checkAudience); isCheck {
		c, exists := view.Check(name)
		if !exists || (len(c.Upstreams) > 0 && !slices.Contains(c.Upstreams, u.Name)) {
			return Recipient{}, false
		}
		return RecipientOfCheck(c), true
	}
	r := RecipientOf(u)
	return r, r.Claims.Enabled && r.Audience == audience
}

// Request asks a voter for an assertion.
type Request struct {
	Call     identity.ForwardedCall `json:"call"`
	Audience string                 `json:"audience"`
	// Index is the Raft index of the asking node's state.
	Index uint64 `json:"index"`
}

// Response carries an assertion from a voter.
type Response struct {
	JWT string `json:"jwt"`
}

// Issuer signs assertions on a voter.
type Issuer struct {
	Keys *Keys
	// CheckFresh fails unless the node's state is within --max-staleness. No allowance applies.
	CheckFresh   func() error
	Authenticate func(ctx context.Context, h http.Header, path string, grace time.Duration) (identity.Caller, error)
	// CallGrace is how long a running call may outlive its token.
	CallGrace time.Duration
	// MayUse reports whether the token, the policies and emergency stops let the caller use anything of the upstream.
	MayUse func(identity.Caller, *raftfsm.Upstream, identity.ForwardedCall) bool
}

// claims are the claims of an assertion.
type claims struct {
	jwt.Claims
	Actor *actor `json:"act,omitempty"`
	// AgentCreated tells the calling agent from a deleted one of the same name, in Unix milliseconds.
	AgentCreated int64 `json:"agent_created,omitempty"`
	// Workload is PROVIDER#SUB if the agent has called with a workload's token.
	Workload string   `json:"workload,omitempty"`
	Email    string   `json:"email,omitempty"`
	Groups   []string `json:"groups,omitzero"` // absent if they are unknown, and empty if the user has none
}

// actor is the act claim (RFC 8693 section 4.1). A nested actor has delegated to the outer one.
type actor struct {
	Subject string `json:"sub"`
	Actor   *actor `json:"act,omitempty"`
}

func claimsOf(caller identity.Caller, wanted raftfsm.Assertion) claims {
	c := claims{Claims: jwt.Claims{Subject: caller.Agent.Name}, AgentCreated: creationOf(caller.Agent)}
	for _, name := range slices.Backward(caller.Act) {
		c.Actor = &actor{name, c.Actor}
	}
	if c.Actor == nil {
		c.Actor = &actor{Subject: caller.Agent.Name}
	}
	if caller.User == nil {
		c.Workload = caller.DistinctWorkload().ID() // an older node would cache the assertion for the whole agent
		return c
	}
	c.Subject = caller.User.ID
	if wanted.Email {
		c.Email = caller.Email
	}
	if wanted.Groups && caller.GroupsUnknown == "" {
		c.Groups = []string{}
		for _, group := range caller.Groups {
			matches := func(pattern string) bool { return toolname.Match(pattern, group) }
			if len(wanted.OnlyGroups) == 0 || slices.ContainsFunc(wanted.OnlyGroups, matches) {
				c.Groups = append(c.Groups, group)
			}
		}
	}
	return c
}

// creationOf returns when an agent was created. Unlike a log index, that time survives a restore. It is 0 for the built-in agent, which
// stays the same whether or not it has a record.
func creationOf(agent *raftfsm.Agent) int64 {
	if agent.Name == raftfsm.AgentInteractive {
		return 0
	}
	return agent.CreateTime
}

// HasTooManyGroups reports whether the caller's groups make an assertion so large that common servers refuse its header.
func HasTooManyGroups(caller identity.Caller, wanted raftfsm.Assertion) bool {
	return wanted.Groups && caller.User != nil && len(strings.Join(claimsOf(caller, wanted).Groups, `","`)) > largeClaims
}

// Issue answers a Request of the node from. A refusal wraps cluster.ErrRefused.
func (i *Issuer) Issue(ctx context.Context, from cluster.Peer, r Request) (Response, error) {
	// The result of a call that has outlived its token must still be checked. An assertion for an upstream gets no grace, because an edge
	// could begin new calls with it.
	var grace time.Duration
	if strings.HasPrefix(r.Audience, checkAudience) {
		grace = i.CallGrace
	}
	u, caller, err := i.verifyWithin(ctx, from, r.Call, r.Index, grace)
	if err != nil {
		return Response{}, err
	}
	recipient, ok := findRecipient(i.Keys.Store.Read(), u, r.Audience)
	if !ok {
		return Response{}, fmt.Errorf("%w: the configuration of server %s has no assertion for this audience", cluster.ErrRefused, u.Name)
	}
	c := claims{Claims: jwt.Claims{Subject: adminSubject}}
	if !r.Call.Admin {
		c = claimsOf(caller, recipient.Claims)
	}
	token, err := i.Keys.sign(ctx, r.Audience, c)
	return Response{token.ExposeString()}, err
}

// Verify authenticates and authorizes a call again that the node from serves, whose state has the given Raft index. The caller is zero
// for an administrator's call. A refusal wraps cluster.ErrRefused.
func (i *Issuer) Verify(
	ctx context.Context, from cluster.Peer, call identity.ForwardedCall, index uint64,
) (*raftfsm.Upstream, identity.Caller, error) {
	return i.verifyWithin(ctx, from, call, index, 0)
}

func (i *Issuer) verifyWithin(
	ctx context.Context, from cluster.Peer, call identity.ForwardedCall, index uint64, grace time.Duration,
) (*raftfsm.Upstream, identity.Caller, error) {
	if i.Keys.Store.Read().Index() < index { // the token, or the policy that permits the call, may be new
		if err := i.Keys.CatchUp(ctx); err != nil {
			return nil, identity.Caller{}, fmt.Errorf("%w: %w", cluster.ErrStale, err)
		}
	}
	if err := i.CheckFresh(); err != nil {
		return nil, identity.Caller{}, err
	}
	u, ok := i.Keys.Store.Read().Upstream(call.Upstream)
	if !ok {
		return nil, identity.Caller{}, fmt.Errorf("%w: server %s no longer exists", cluster.ErrRefused, call.Upstream)
	}
	caller, err := i.authorize(ctx, from, u, call, grace)
	if err != nil && !errors.Is(err, identity.ErrUnavailable) {
		err = fmt.Errorf("%w: %w", cluster.ErrRefused, err)
	}
	return u, caller, err
}

func (i *Issuer) authorize(
	ctx context.Context, from cluster.Peer, u *raftfsm.Upstream, call identity.ForwardedCall, grace time.Duration,
) (identity.Caller, error) {
	view := i.Keys.Store.Read()
	if _, isStopped := view.Stopped(u.Name); isStopped {
		return identity.Caller{}, fmt.Errorf("an operator has stopped the use of server %s", u.Name)
	}
	if !from.MayServe(view, u) || (call.Admin && !from.IsVoter()) {
		return identity.Caller{}, fmt.Errorf("edge %s may not make this request to server %s", from.ID, u.Name)
	}
	if !from.IsVoter() {
		call.RemoteAddr = "" // as in a call that an edge forwards, the policies see an unknown address
	}
	if call.Admin {
		return identity.Caller{}, nil
	}
	path := "/mcp/" + u.Name
	if set, ok := view.Toolset(call.Toolset); ok && toolset.Covers(set, u) {
		path = "/mcp/sets/" + set.Name
	}
	caller, err := i.Authenticate(ctx, call.Header, path, grace)
	if err != nil {
		return identity.Caller{}, err
	}
	if err := caller.CheckSuspension(i.Keys.Store.Read()); err != nil {
		return identity.Caller{}, err
	}
	if caller.Paused || !i.MayUse(caller, u, call) {
		return identity.Caller{}, fmt.Errorf("%s may not use server %s", caller.Agent.Name, u.Name)
	}
	return caller, nil
}

// sign completes the claims and signs them.
func (k *Keys) sign(ctx context.Context, audience string, c claims) (crypto.Secret, error) {
	c.Issuer = k.Store.Read().AssertionIssuer()
	if c.Issuer == "" {
		return crypto.Secret{}, ErrNoIssuer
	}
	now := time.Now()
	c.Audience, c.ID = jwt.Audience{audience}, rand.Text()
	c.IssuedAt, c.Expiry = jwt.NewNumericDate(now.Add(-backdating)), jwt.NewNumericDate(now.Add(lifetime))
	payload, err := json.Marshal(c)
	if err != nil {
		return crypto.Secret{}, err
	}
	text, err := k.Sign(ctx, "JWT", payload)
	return crypto.SecretString(text), err
}

// AssertUpstream returns an assertion whose subject is an upstream instead of a caller. The leader presents it to a cloud's token service.
func (k *Keys) AssertUpstream(ctx context.Context, u *raftfsm.Upstream, audience string) (crypto.Secret, error) {
	return k.sign(ctx, audience, claims{Claims: jwt.Claims{Subject: u.AssertedSubject()}})
}
