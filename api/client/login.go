package client

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// NewVerifier returns a PKCE verifier (RFC 7636), which binds a sign-in to the client that began it.
func NewVerifier() crypto.Secret { return crypto.SecretString(rand.Text() + rand.Text()) }

// Login is an administrator's sign-in that has been started, and that the user has yet to confirm in a browser.
type Login struct {
	wire.LoginPage
	challenge string
}

// Issuer returns the cluster's public URL, which must match the iss parameter of the redirect.
func (l Login) Issuer() string { return strings.TrimSuffix(l.URL, wire.PathConfirm) }

// ConsoleCallback returns the console's redirect URL, the only one besides loopback that may receive the code.
func (l Login) ConsoleCallback() string { return l.Issuer() + wire.PathConsoleCallback }

// ConfirmURL returns the URL of a confirmation page that afterwards sends the browser to redirect, with the code and state.
func (l Login) ConfirmURL(redirect, state string) string {
	return l.URL + "?" + url.Values{"challenge": {l.challenge}, "redirect": {redirect}, "state": {state}}.Encode()
}

// BeginLogin fetches the URL at which the user signs in. It needs no token, and the node stores nothing.
func (c *Client) BeginLogin(ctx context.Context, verifier crypto.Secret) (Login, error) {
	challenge := crypto.PKCEChallenge(verifier)
	q := request{method: http.MethodGet, path: wire.PathLogin, query: url.Values{"challenge": {challenge}}}
	page, err := fetch[wire.LoginPage](ctx, c, q)
	return Login{page, challenge}, err
}

// FinishLogin exchanges a confirmed sign-in for an admin token with the given name and team. code is empty in the device flow, where the
// user types a code into the browser. See wire.LoginRequest for an empty team.
func (c *Client) FinishLogin(ctx context.Context, verifier, code crypto.Secret, name, team string) (wire.IssuedAdminToken, error) {
	r := wire.LoginRequest{Verifier: verifier.ExposeString(), Code: code.ExposeString(), Name: name, Team: team}
	return post[wire.IssuedAdminToken](ctx, c, wire.PathLogin, r)
}

// IsPending reports whether FinishLogin may succeed later: the user has not confirmed yet, or the cluster is electing a leader.
func IsPending(err error) bool {
	return hasStatus(err, http.StatusPreconditionRequired) || hasStatus(err, http.StatusServiceUnavailable)
}

// Self describes the client's admin token and its permissions.
func (c *Client) Self(ctx context.Context) (wire.Self, error) {
	return get[wire.Self](ctx, c, "/v1/self", nil)
}

// Logout revokes the client's own token, which must belong to a user or a workload.
func (c *Client) Logout(ctx context.Context) error {
	return c.sendNoContent(ctx, request{method: http.MethodDelete, path: "/v1/self"})
}
