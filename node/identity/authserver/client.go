package authserver

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/jwks"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const maxNameBytes = 200

// client is an OAuth client of the gateway.
type client struct {
	id, name, uri string
	redirects     []string
	auth          []raftfsm.ClientAuth // permitted authentication methods
	secretHash    []byte
	keys          *jwks.Set
	keysURI       string
	// unstored is the registration that the client's id carries, if the replicated state does not have it yet.
	unstored *raftfsm.Client

	// agent is the agent that the client acts as.
	agent string
	// authenticated is set once the client has authenticated with a secret or a key.
	authenticated bool
	// gatewayToken is the id of the gateway token that an agent authenticated with. user is the user that the token is restricted to.
	gatewayToken, user string
}

// isDocumentID reports whether a client id is the URL of a metadata document.
func isDocumentID(id string) bool { return strings.HasPrefix(id, "https://") }

func (c *client) hasDocument() bool { return isDocumentID(c.id) }

// client resolves a client id to a registration or a metadata document.
func (s *Server) client(ctx context.Context, view raftfsm.View, id string) (*client, error) {
	found, err := s.lookUp(ctx, view, id)
	if errors.Is(err, errNotRegistered) && strings.HasPrefix(id, clientIDPrefix) {
		// Claude registers again only after status 401. Other clients show the description to a user, who must do it for them.
		return nil, &Error{
			Code: invalidClient, status: http.StatusUnauthorized, cause: err,
			Description: "The client is unknown, or its registration has ended: remove this server from the app and add it again",
		}
	}
	if err != nil && checkDocumentURL(id) == nil {
		// Anyone can choose the URL, so only the log says how its server responded.
		return nil, unknownClientError(err, "The gateway could not fetch a valid metadata document from the app's site: "+
			"try again in a minute, or ask an operator to look up the reason in the gateway's log")
	}
	if err != nil {
		return nil, unknownClientError(err, "The client is unknown: client_id must be the https URL of a metadata document, "+
			"the id of an unexpired registration, "+
			"or the name of an agent with one of its gateway tokens as the secret")
	}
	found.agent = agentOf(view, id)
	return found, nil
}

// unknownClientError returns invalid_client, unless the cause is temporary. Clients discard their tokens when they receive invalid_client.
func unknownClientError(cause error, description string) *Error {
	if errors.Is(cause, errUnavailable) {
		return &Error{
			Code: unavailable, Description: "The client's metadata cannot be fetched right now: try again in a moment",
			status: http.StatusServiceUnavailable, cause: cause,
		}
	}
	return refuse(invalidClient, description).withCause(cause)
}

func (s *Server) lookUp(ctx context.Context, view raftfsm.View, id string) (*client, error) {
	if base, ok := issuer(view); ok && id == base+PathConnector {
		return connector(base), nil
	}
	if isDocumentID(id) {
		if err := checkDocumentURL(id); err != nil {
			return nil, err
		}
		body, err := s.documents.get(ctx, view, documentKey{client: id})
		if err != nil {
			return nil, err
		}
		return readDocument(id, body)
	}
	if record, ok := view.Client(id); ok && record.ExpireTime > s.now().UnixMilli() {
		return registeredClient(record), nil
	}
	record, err := s.openClientID(view, id)
	if err != nil {
		return nil, err
	}
	found := registeredClient(record)
	found.unstored = record
	return found, nil
}

func registeredClient(record *raftfsm.Client) *client {
	return &client{
		id: record.ID, name: record.Name, uri: record.URI, redirects: record.RedirectURIs, secretHash: record.SecretHash,
		auth: []raftfsm.ClientAuth{cmp.Or(record.Auth, raftfsm.ClientAuthNone)},
	}
}

// inUse reports whether a user has authorized the client or an agent lists it. Such clients get their own cache and fetch slots, which
// anonymous requests cannot exhaust.
func inUse(view raftfsm.View, id string) bool {
	_, named := view.AgentOfClient(id)
	return named || view.Authorized(id)
}

// agentOf returns the agent that a client acts as.
func agentOf(view raftfsm.View, id string) string {
	if a, ok := view.AgentOfClient(id); ok {
		return a.Name
	}
	return raftfsm.AgentInteractive
}

// checkAgentAdmitted refuses the clients of a revoked agent until an operator admits it again. Otherwise they could simply obtain new
// tokens.
func checkAgentAdmitted(view raftfsm.View, id string) error {
	if agent, ok := view.AgentOfClient(id); ok && agent.IsBlocked() {
		return refuse(unauthorizedClient, "The agent has been revoked: an operator can readmit its clients with `sallyport admit agent NAME`")
	}
	return nil
}

// credentials are the client authentication parameters of a request (RFC 6749 section 2.3, RFC 7523 section 2.2).
type credentials struct {
	id        string
	secret    crypto.Secret
	assertion string
}

// authenticate identifies the client of a request. A client that has a secret or a key must use it.
func (s *Server) authenticate(ctx context.Context, view raftfsm.View, r *http.Request, form url.Values) (*client, error) {
	sent, err := readCredentials(r, form)
	if err != nil {
		return nil, err
	}
	if sent.assertion != "" {
		return s.authenticateAssertion(ctx, view, sent)
	}
	if kind, _, err := crypto.ParseToken(sent.secret.ExposeString()); err == nil && kind == crypto.GatewayToken {
		return s.authenticateGatewayToken(ctx, sent)
	}
	c, err := s.client(ctx, view, sent.id)
	if err != nil {
		return nil, err
	}
	switch {
	case slices.Contains(c.auth, raftfsm.ClientAuthNone):
		if !sent.secret.Empty() {
			return nil, refuse(invalidClient, "This client has no secret: omit client_secret")
		}
		return c, nil
	case len(c.secretHash) > 0:
		sum := sha256.Sum256(sent.secret.Expose())
		if subtle.ConstantTimeCompare(sum[:], c.secretHash) != 1 {
			return nil, refuse(invalidClient, "The client secret is wrong: register again if it is lost")
		}
		c.authenticated = true
		return c, nil
	default:
		return nil, refuse(invalidClient, "This client must authenticate with a client_assertion (private_key_jwt)")
	}
}

func readCredentials(r *http.Request, form url.Values) (credentials, error) {
	c := credentials{
		id: form.Get("client_id"), secret: crypto.SecretString(form.Get("client_secret")), assertion: form.Get("client_assertion"),
	}
	if len(r.Header["Authorization"]) > 0 {
		id, secret, err := readBasic(r)
		if err != nil {
			return credentials{}, err
		}
		if !c.secret.Empty() || c.assertion != "" || (c.id != "" && c.id != id) {
			return credentials{}, refuse(invalidRequest, "Authenticate the client in one way only")
		}
		c.id, c.secret = id, secret
	}
	switch {
	case c.assertion != "" && !c.secret.Empty():
		return credentials{}, refuse(invalidRequest, "Authenticate the client in one way only")
	case c.assertion != "" && form.Get("client_assertion_type") != assertionType:
		return credentials{}, refuse(invalidRequest, "The client_assertion_type must be "+assertionType)
	case c.assertion == "" && c.id == "":
		return credentials{}, refuse(invalidClient, "The client_id is missing")
	}
	return c, nil
}

// readBasic parses a client_secret_basic header, in which the id and the secret are form-encoded (RFC 6749 section 2.3.1).
func readBasic(r *http.Request) (id string, secret crypto.Secret, err error) {
	user, password, ok := r.BasicAuth()
	id, errID := url.QueryUnescape(user)
	text, errSecret := url.QueryUnescape(password)
	isFormEncoded := errID == nil && errSecret == nil
	if !ok || len(r.Header["Authorization"]) > 1 || !isFormEncoded || id == "" {
		return "", crypto.Secret{}, refuse(
			invalidClient, "The Authorization header must be Basic, with the client_id and the secret form-encoded",
		)
	}
	return id, crypto.SecretString(text), nil
}

// authenticateGatewayToken authenticates an agent that sends its name as client_id and a gateway token as the secret.
func (s *Server) authenticateGatewayToken(ctx context.Context, sent credentials) (*client, error) {
	agent, token, user, err := s.conf.Agent(ctx, sent.secret.ExposeString())
	if err == nil && agent != sent.id {
		err = fmt.Errorf("the gateway token %s belongs to agent %s", token, agent)
	}
	if err != nil {
		return nil, refuse(invalidClient, "The gateway token is not valid, or does not belong to the agent in client_id").withCause(err)
	}
	return &client{id: agent, agent: agent, authenticated: true, gatewayToken: token, user: user}, nil
}

// displayName returns a client's self-chosen name for display, or "" if it is too long or has unprintable characters.
func displayName(name string) string {
	if len(name) > maxNameBytes || strings.ContainsFunc(name, func(c rune) bool { return !unicode.IsGraphic(c) || c == utf8.RuneError }) {
		return ""
	}
	return strings.TrimSpace(name)
}
