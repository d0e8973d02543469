package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/node/credential/presented"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	issuers "github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/node/identity/login"
	"github.com/sallyport-gateway/sallyport/node/identity/tokenuse"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newAuthentication builds the authenticator and the authorization server together, because each verifies tokens for the other.
func newAuthentication(
	c *cluster.Node, providers identity.Providers, policies *policy.Engine, uses *tokenuse.Uses, revoke *revoker.Revoker,
	auditLog *audit.Log, metrics prometheus.Registerer, log *slog.Logger,
) (auth *identity.Authenticator, authServer *authserver.Server) {
	partition := access.Partition{State: c, Freshness: c.Freshness()}
	auth = identity.New(identity.Config{
		State: c, Providers: providers, Used: uses.Note, IsCutOffSince: partition.IsCutOffSince,
		Own: func(raw string) (*identity.Issued, error) { return verifyOwnToken(authServer, raw) }, NamesGroup: policies.NamesGroup,
	})
	authServer = authserver.New(authserver.Config{
		Store: c, Control: c.Keys().Named(raftfsm.KeyringControl),
		IsCutOffSince: partition.IsCutOffSince, RecordLocalToken: auditLocalToken(auditLog),
		MustSignIn: func(view raftfsm.View, a *raftfsm.Authorization) bool {
			return needsFreshGroups(view, policies, a, time.Now())
		},
		Subject: func(ctx context.Context, token string) (authserver.Subject, error) {
			return toSubject(auth.Subject(ctx, token))
		},
		SealSubject: func(view raftfsm.View, path, user string, token crypto.Secret) ([]byte, error) {
			return presented.SealSubject(view, c.Keys(), path, user, token)
		},
		Assertion: func(ctx context.Context, token string) (authserver.Subject, error) {
			return toSubject(auth.Assertion(ctx, token))
		},
		Agent: func(_ context.Context, token string) (agent, id, user string, err error) {
			caller, err := auth.AuthenticateAgent(token)
			if err != nil {
				return "", "", "", err
			}
			return caller.Agent.Name, caller.Token, caller.UserID(), nil
		},
		Transport: func() http.RoundTripper { return guardedTransport(c.Read()) }, End: revoke.Authorization, Metrics: metrics, Logger: log,
	})
	return auth, authServer
}

func toSubject(s identity.Subject, err error) (authserver.Subject, error) {
	if errors.Is(err, identity.ErrTooLarge) {
		return authserver.Subject{}, fmt.Errorf("%w: %w", authserver.ErrSubjectTooLarge, err)
	}
	subject := authserver.Subject{
		User: s.User, Session: s.Session, Expires: s.Expires, Act: s.Act, Client: s.Client, ID: s.ID, Type: s.Type, Resource: s.Resource,
		Scope: s.Scope, Origins: s.Origins, Agent: s.Agent, Traded: s.Traded,
	}
	if p := s.Presented; p != nil {
		subject.ProviderToken = &authserver.ProviderToken{Issued: jwt.NewNumericDate(p.Issued), Sealed: p.Sealed}
		subject.IsProviderToken = !p.IsTraded
	}
	return subject, err
}

// guardedTransport fetches URLs that unauthenticated clients supply. It connects only to public addresses and to the networks that the
// settings allow.
func guardedTransport(view raftfsm.View) http.RoundTripper {
	var allow []netip.Prefix
	if s, ok := view.Settings(); ok {
		for _, text := range s.Networks {
			if p, err := netip.ParsePrefix(text); err == nil {
				allow = append(allow, p)
			}
		}
	}
	return discovery.New(discovery.Config{Allow: allow}).Transport()
}

// verifyOwnToken verifies an access token that this gateway issued, except for its expiry.
func verifyOwnToken(authServer *authserver.Server, raw string) (*identity.Issued, error) {
	t, err := authServer.Parse(raw)
	if errors.Is(err, authserver.ErrUnknownKey) {
		return nil, fmt.Errorf("%w: the signing key is unknown", identity.ErrUnknown)
	}
	if err != nil {
		return nil, err
	}
	out := &identity.Issued{
		ID: t.ID, Agent: t.Agent, User: t.User, Session: t.Session, Index: t.Index, Audience: t.Audience, Scopes: t.Scopes, Act: t.Act,
		Issued: t.Issued, Expires: t.Expires, GrantExpires: t.GrantExpires, HasValidKey: t.HasValidKey, Traded: t.Traded, IsLocal: t.IsLocal,
	}
	if p := t.ProviderToken; p != nil {
		out.Presented = &identity.PresentedToken{Issued: p.Issued.Time(), Sealed: p.Sealed}
	}
	for _, id := range append([]string{t.Authorization, t.GatewayToken}, t.Origins...) {
		if id != "" {
			out.Origins = append(out.Origins, id)
		}
	}
	return out, nil
}

func newSignIn(
	node string, c *cluster.Node, creds *credential.Manager, onError func(*raftfsm.IdentityProvider, error),
	onRefusal func(ctx context.Context, user, reason string), providers *issuers.Health, log *slog.Logger,
) *login.Login {
	return login.New(login.Config{
		Store: c, Control: c.Keys().Named(raftfsm.KeyringControl), Node: node, Health: providers, Logger: log,
		OnError: onError, OnRefusal: onRefusal,
		Keep:    func(g login.Granted) (*login.SealedTokens, error) { return sealSignIn(creds, g) },
		Profile: func(issuerURL, tokenURL string) login.Profile { return provider.For(issuerURL, tokenURL) },
	})
}

// sealSignIn seals the tokens of a sign-in, for on-behalf-of grants and the hourly check of the user.
func sealSignIn(creds *credential.Manager, g login.Granted) (*login.SealedTokens, error) {
	c, err := creds.Identity(credential.SignIn{
		User: g.User, Provider: g.Provider, TokenURL: g.TokenURL, RevocationURL: g.RevocationURL,
		Tokens:  credential.IdentityTokens{Access: g.Access, ID: g.ID},
		Refresh: g.Refresh, Expires: g.Expires, RefreshExpires: g.RefreshExpires, Scope: g.Scope, AddedOffline: g.AddedOffline,
	})
	if c == nil || err != nil {
		return nil, err
	}
	return &login.SealedTokens{Credential: &c.Credential, Tokens: c.Tokens, RefreshToken: c.RefreshToken}, nil
}
