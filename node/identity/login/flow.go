package login

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	flowLifetime     = 10 * time.Minute
	maxCallbackBytes = 16 << 10
	maxStateBytes    = 512
)

// Begin starts a sign-in at an identity provider and returns the URL to which the browser must be redirected. returnTo is the gateway's
// page to show afterwards. prompt and claims are optional request parameters (OpenID Connect Core sections 3.1.2.1 and 5.5). Without them,
// the provider may sign in a known user without any interaction. A failure that can be explained to the user is an *Error.
func (l *Login) Begin(w http.ResponseWriter, r *http.Request, idp, returnTo, prompt, claims string) (authorizeURL string, err error) {
	returnTo, err = returnPath(returnTo)
	if err != nil {
		return "", err
	}
	return l.begin(w, r, request{idp: idp, returnTo: returnTo, prompt: prompt, claims: claims})
}

// request holds the arguments of Begin.
type request struct {
	idp, returnTo, prompt, claims string
	isOfflineRefused              bool
}

func (l *Login) begin(w http.ResponseWriter, r *http.Request, asked request) (authorizeURL string, err error) {
	view := l.store.Read()
	base, err := publicURL(view)
	if err != nil {
		return "", err
	}
	record, ok := view.IdentityProvider(asked.idp)
	if !ok {
		return "", failed(OutcomeNoProvider, "sign in: there is no such identity provider")
	}
	p, err := l.provider(r.Context(), record)
	if err != nil {
		return "", err
	}
	state := randomText()
	t := &ticket{
		IdP: asked.idp, Issuer: record.Issuer, IssuerSent: p.issuerSent, ClientID: record.ClientID, RedirectURI: base + "/callback",
		Return: asked.returnTo, Verifier: oauth2.GenerateVerifier(), Nonce: randomText(), ExpireTime: l.now().Add(flowLifetime).UnixMilli(),
	}
	if !asked.isOfflineRefused && defaultsToOffline(record, p) {
		t.AddsOffline = true
		t.Prompt, t.Claims = asked.prompt, asked.claims
	}
	if err := l.setTicket(w, r, state, t); err != nil {
		return "", fmt.Errorf("sign in at %s: %w", asked.idp, err)
	}
	conf := oauth2.Config{ClientID: record.ClientID, Endpoint: p.Endpoint(), RedirectURL: t.RedirectURI, Scopes: scopesOf(record)}
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(t.Verifier), oidc.Nonce(t.Nonce)}
	switch {
	case t.AddsOffline && record.IsGoogle():
		options = append(options, oauth2.AccessTypeOffline)
	case t.AddsOffline:
		conf.Scopes = append(conf.Scopes, raftfsm.ScopeOffline)
	}
	for name, value := range record.AuthorizeParams {
		options = append(options, oauth2.SetAuthURLParam(name, value))
	}
	if prompt := l.prompt(record, p, t.AddsOffline || record.RequestsOfflineAccess(), asked.prompt); prompt != "" {
		options = append(options, oauth2.SetAuthURLParam("prompt", prompt))
	}
	if asked.claims != "" {
		options = append(options, oauth2.SetAuthURLParam("claims", asked.claims))
	}
	return conf.AuthCodeURL(state, options...), nil
}

// prompt returns the prompt parameter. It combines the requested prompt with the one in spec.authorizeParams or, if that is not set, the
// one that offline access needs.
func (l *Login) prompt(record *raftfsm.IdentityProvider, p *provider, isOffline bool, asked string) string {
	prompt, configured := record.AuthorizeParams["prompt"]
	if !configured && isOffline { // Google too issues a refresh token only when it asks for consent
		prompt = l.profile(record.Issuer, p.Endpoint().TokenURL).Prompt([]string{raftfsm.ScopeOffline})
	}
	if asked != "" {
		asked = p.supportedPrompt(asked)
	}
	if slices.Contains(strings.Fields(prompt), asked) {
		return prompt
	}
	return strings.TrimSpace(asked + " " + prompt)
}

// stateID returns the id under which a state parameter is stored.
func stateID(state string) string {
	sum := hashOf(state)
	return hex.EncodeToString(sum[:])
}

func scopesOf(record *raftfsm.IdentityProvider) []string {
	scopes := []string{oidc.ScopeOpenID}
	for _, s := range record.Scopes {
		if !slices.Contains(scopes, s) {
			scopes = append(scopes, s)
		}
	}
	return scopes
}

// TakeConnectFlow handles the redirect from an upstream's authorization server, when a user connects an account. It consumes the stored
// record of that
// OAuth flow, and checks that this browser started the flow and that the response comes from the expected server. A failure that can be
// explained to the user is an *Error. After most errors the flow is consumed too, and is returned only so that the page can lead back.
func (l *Login) TakeConnectFlow(ctx context.Context, r *http.Request) (*raftfsm.Flow, url.Values, error) {
	callback, err := parseCallback(r.URL.RawQuery)
	if err != nil {
		return nil, nil, err
	}
	id := stateID(callback.Get("state"))
	// Check locally that the flow exists before proposing TakeFlow, which checks it too: anyone can invent a state parameter, and every Raft
	// command is written to the disks of all nodes.
	f, ok := l.store.Read().Flow(id)
	switch {
	case !ok:
		return nil, nil, failed(OutcomeUnknown, "the state parameter of the callback is unknown")
	case f.Kind == raftfsm.FlowLogin:
		return nil, nil, failed(OutcomeUsed, "the callback from %q has already been used for a sign-in", f.Issuer)
	}
	take := &raftfsm.TakeFlow{Time: l.now().UnixMilli(), ID: id, Attempt: raftfsm.Attempt{ID: newAttemptID(), Node: l.node}}
	_, err = l.store.Apply(ctx, take)
	if errors.Is(err, cluster.ErrUnknownOutcome) && l.store.CatchUp(ctx) == nil {
		err = nil // the state now shows whether the command was committed
	}
	flow, ok := l.store.Read().Flow(id)
	switch {
	case ok && errors.Is(err, raftfsm.ErrUsed) && l.isUnfinishedAtAnotherNode(flow):
		return f, nil, failed(OutcomeInterrupted, "the callback from %q went to node %s, a former leader", flow.Issuer, flow.Attempt.Node)
	case ok && err == nil && flow.Attempt == nil:
		return nil, nil, fmt.Errorf("consume the flow of a callback: %w", cluster.ErrNotLeader)
	case errors.Is(err, raftfsm.ErrNotFound):
		return nil, nil, failed(OutcomeUnknown, "the flow of the callback has just been deleted")
	case errors.Is(err, raftfsm.ErrUsed):
		return f, nil, failed(OutcomeUsed, "the callback has already been used")
	case errors.Is(err, raftfsm.ErrExpired):
		return f, nil, failed(OutcomeExpired, "the flow of the callback has expired")
	case err != nil:
		return nil, nil, fmt.Errorf("consume the flow of a callback: %w", err)
	}
	if !ok || flow.Attempt.ID != take.Attempt.ID {
		return nil, nil, failed(OutcomeUsed, "the flow of the callback was deleted, or consumed by another request")
	}
	if text, ok := cookieOf(r, flowCookie); !ok || hashOf(text) != flow.Browser {
		return f, nil, failed(OutcomeOtherBrowser, "the callback from %q belongs to a flow that another browser started", flow.Issuer)
	}
	issuer := flow.Issuer
	if issuer == flow.TokenURL { // the endpoints were given by hand, so the flow has no issuer: credential.Manager.Finish checks iss
		issuer = callback.Get("iss")
	}
	return flow, callback, checkIssuer(r, flow.RedirectURI, issuer, flow.IssuerSent, callback)
}

func (l *Login) isUnfinishedAtAnotherNode(flow *raftfsm.Flow) bool {
	return !flow.Done && flow.Attempt != nil && flow.Attempt.Node != l.node
}

// newAttemptID returns a random id for one redemption of an authorization code. Package outbox, which journals it, requires 16 bytes in
// hex.
func newAttemptID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails (crypto/rand)
	return hex.EncodeToString(id[:])
}

// parseCallback parses the query of a callback. No parameter may occur twice (RFC 6749 section 3.1).
func parseCallback(query string) (url.Values, error) {
	if len(query) > maxCallbackBytes {
		return nil, failed(OutcomeMalformed, "the query of the callback has more than %d bytes", maxCallbackBytes)
	}
	callback, err := url.ParseQuery(query)
	if err != nil {
		return nil, failed(OutcomeMalformed, "the query of the callback cannot be parsed")
	}
	for _, values := range callback {
		if len(values) > 1 {
			return nil, failed(OutcomeMalformed, "a parameter occurs twice in the callback")
		}
	}
	if n := len(callback.Get("state")); n == 0 || n > maxStateBytes {
		return nil, failed(OutcomeMalformed, "the state parameter of the callback is missing or too long")
	}
	return callback, nil
}

// checkIssuer defends against mix-up attacks. The iss parameter must name the expected issuer, and must be present if the server
// advertises it (RFC 9207 section 2.4). Many servers do not send it, so the callback must also arrive at that server's own redirect URI
// (RFC 9700 section 4.4.2.2).
func checkIssuer(r *http.Request, redirectURI, asked string, sent bool, callback url.Values) error {
	switch {
	case !strings.HasSuffix(redirectURI, r.URL.Path):
		return failed(OutcomeWrongIssuer, "the callback from %q arrived at the redirect URI of another server", asked)
	case !callback.Has("iss") && sent:
		return failed(OutcomeWrongIssuer, "the callback from %q lacks the iss parameter that the server advertises", asked)
	case callback.Has("iss") && callback.Get("iss") != asked:
		return failed(OutcomeWrongIssuer, "the iss parameter of the callback is not %q", asked)
	}
	return nil
}

// authorizationError returns an error if the callback carries an error or lacks a code (RFC 6749 section 4.1.2.1, OpenID Connect Core
// section 3.1.2.6).
func authorizationError(callback url.Values) error {
	switch reason := oauthmeta.RedirectReason(callback); callback.Get("error") {
	case "":
		if strings.TrimSpace(callback.Get("code")) == "" {
			return failed(OutcomeServer, "the authorization endpoint returned neither a code nor an error")
		}
		return nil
	case "access_denied", "login_required", "interaction_required", "consent_required", "account_selection_required":
		return failed(OutcomeRefused, "the authorization endpoint returned %s", reason)
	case "invalid_scope":
		return failed(OutcomeServer, "the authorization endpoint returned %s: change spec.scopes, or allow those scopes for the client", reason)
	default:
		return failed(OutcomeServer, "the authorization endpoint returned %s", reason)
	}
}
