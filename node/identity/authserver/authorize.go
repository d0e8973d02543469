package authserver

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// codeLifetime is the lifetime of an authorization code. It allows for a browser that asks the user before opening an app.
const codeLifetime = 5 * time.Minute

// Request is a validated authorization request (RFC 6749 section 4.1.1, RFC 7636, RFC 8707).
type Request struct {
	// ClientID is either the URL of a metadata document, whose host identifies the client, or the id of an anonymous registration.
	ClientID string
	// ClientName and ClientURI come from the client and are not verified.
	ClientName, ClientURI string
	RedirectURI           string
	State                 string
	Challenge             string // the PKCE code challenge, with the method S256
	Resource              string
	Scopes                []string
	// Agent is the agent that the client will act as.
	Agent string

	issuer   string
	unstored *raftfsm.Client // see client.unstored
}

// ClientHost returns the host of the client's metadata document, or "" for a registered client.
func (r *Request) ClientHost() string {
	u, err := url.Parse(r.ClientID)
	if err != nil {
		return ""
	}
	return u.Host
}

// Authorize validates the query of an authorization request. A refusal is an *Error, to be shown to the user or sent to the client.
func (s *Server) Authorize(ctx context.Context, query url.Values) (*Request, error) {
	view := s.store.Read()
	base, ok := issuer(view)
	if !ok {
		return nil, refuse(
			unavailable,
			"Sign-in is not set up on this gateway: an operator must set publicURL in the Cluster resource and apply an IdentityProvider",
		)
	}
	r, err := s.resolveRequester(ctx, view, query)
	if err != nil {
		return nil, err
	}
	r.issuer = base
	if err := r.readParameters(view, query); err != nil {
		return nil, r.redirectError(err)
	}
	if err := checkAgentAdmitted(view, r.ClientID); err != nil {
		return nil, r.redirectError(err)
	}
	return r, nil
}

// resolveRequester resolves the client and validates its redirect URI. Its errors must not be sent to that URI.
func (s *Server) resolveRequester(ctx context.Context, view raftfsm.View, query url.Values) (*Request, error) {
	if len(query["client_id"]) != 1 || len(query["redirect_uri"]) > 1 {
		return nil, refuse(invalidRequest, "The authorization request must have one client_id and one redirect_uri")
	}
	if err := checkDocumentsAllowed(view, query.Get("client_id")); err != nil {
		return nil, err
	}
	c, err := s.client(ctx, view, query.Get("client_id"))
	if err != nil {
		return nil, err
	}
	uri := query.Get("redirect_uri")
	if uri == "" && len(c.redirects) == 1 {
		uri = c.redirects[0]
	}
	if !matchRedirectURI(c.redirects, uri) {
		return nil, refuse(
			invalidRequest, "The app has not registered this redirect_uri. If someone sent you this link, do not use it",
		)
	}
	return &Request{
		ClientID: c.id, ClientName: c.name, ClientURI: webAddress(c.uri), RedirectURI: uri, Agent: c.agent, unstored: c.unstored,
	}, nil
}

// checkDocumentsAllowed refuses a sign-in with a metadata document if the settings say so, before the document is fetched. Clients that
// users have already authorized keep refreshing their tokens.
func checkDocumentsAllowed(view raftfsm.View, clientID string) error {
	settings, ok := view.Settings()
	if !ok || !settings.NoClientDocuments || !isDocumentID(clientID) || clientID == settings.PublicURL+PathConnector {
		return nil
	}
	return refuse(invalidClient, "This gateway does not accept apps that identify themselves by a metadata document: "+
		"connect through `sallyport connect`, or ask an administrator to set clientDocuments in the Cluster resource")
}

// readParameters validates the remaining parameters and stores them in r.
func (r *Request) readParameters(view raftfsm.View, query url.Values) (err error) {
	if len(query["state"]) == 1 {
		r.State = query.Get("state")
	}
	for _, values := range query {
		if len(values) > 1 {
			return refuse(invalidRequest, "A parameter is repeated: send each one once")
		}
	}
	switch {
	case query.Get("response_type") != "code":
		return refuse(unsupportedResponse, "The response_type must be code")
	case query.Get("response_mode") != "" && query.Get("response_mode") != "query":
		return refuse(invalidRequest, "The response_mode must be query, or omitted")
	case query.Has("request") || query.Has("request_uri"):
		return refuse(invalidRequest, "Request objects are not supported: send the parameters in the query")
	case query.Get("code_challenge_method") != "S256" || !isChallenge(query.Get("code_challenge")):
		return refuse(invalidRequest, "PKCE is required: send a code_challenge, and S256 as the code_challenge_method (RFC 7636)")
	}
	r.Challenge = query.Get("code_challenge")
	r.Scopes = scopesOf(query.Get("scope"))
	r.Resource, err = resourceOf(view, r.issuer, query.Get("resource"))
	return err
}

// isChallenge reports whether text has the form of an S256 code challenge.
func isChallenge(text string) bool {
	sum, err := base64.RawURLEncoding.Strict().DecodeString(text)
	return err == nil && len(sum) == sha256.Size
}

// Approve issues an authorization code after the user has consented, and returns the redirect URL. session is the user's session at the
// identity provider (raftfsm.Session.Provider). A refusal is an *Error.
func (s *Server) Approve(ctx context.Context, r *Request, user, session string) (redirect string, err error) {
	if r.unstored != nil {
		if err := s.storeClient(ctx, r.unstored); err != nil {
			return "", err
		}
	}
	code := randomText()
	now := s.now()
	record := raftfsm.Code{
		ID: codeID(code), RedirectURI: r.RedirectURI, Challenge: r.Challenge, ExpireTime: now.Add(codeLifetime).UnixMilli(),
		Authorization: raftfsm.Authorization{
			ID:     AuthorizationPrefix + strings.ToLower(rand.Text()[:16]),
			Client: r.ClientID, ClientName: r.ClientName, Agent: r.Agent, User: user,
			Session:  session,
			Resource: r.Resource, Scopes: r.Scopes,
		},
	}
	_, err = s.store.Apply(ctx, &raftfsm.PutCode{Time: now.UnixMilli(), Code: record})
	switch {
	case errors.Is(err, raftfsm.ErrNotFound) || errors.Is(err, raftfsm.ErrRevoked):
		return "", r.redirectError(refuse(accessDenied, "The user no longer has access to this gateway").withCause(err))
	case err != nil:
		return "", fmt.Errorf("authorize client %q for user %q: %w", r.ClientID, user, err)
	}
	s.log.Info("a user authorized a client", "user", user, "client", r.ClientID, "agent", r.Agent, "authorization", record.Authorization.ID)
	return r.redirectWith(url.Values{"code": {code}}), nil
}

// Deny returns the redirect URL that tells the client that the user declined.
func (s *Server) Deny(r *Request) (redirect string) {
	return r.redirectWith(url.Values{"error": {accessDenied}, "error_description": {"The user denied the request"}})
}

// redirectWith returns the redirect URL of an authorization response, with state and iss (RFC 9207) added to query.
func (r *Request) redirectWith(query url.Values) string {
	if r.State != "" {
		query.Set("state", r.State)
	}
	query.Set("iss", r.issuer)
	return withQuery(r.RedirectURI, query)
}

// redirectError sets the Redirect of an *Error, so that the client receives it.
func (r *Request) redirectError(err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		e.Redirect = r.redirectWith(url.Values{"error": {e.Code}, "error_description": {e.Description}})
	}
	return err
}

// codeID returns the hash under which an authorization code is stored.
func codeID(code string) string {
	sum := sha256.Sum256([]byte(code))
	return hex.EncodeToString(sum[:])
}
