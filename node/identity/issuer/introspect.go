package issuer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/keys/clientassertion"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Introspect asks an identity provider whether an access token is active (RFC 7662), authenticating as the gateway's client. It caches no
// results. An error is ctx's error, or wraps ErrUnavailable or, if the token is too long, ErrToken.
func (i *Issuers) Introspect(
	ctx context.Context, p *raftfsm.IdentityProvider, clientSecret crypto.Secret, raw string,
) (active bool, err error) {
	if err := CheckSize(raw); err != nil {
		return false, err
	}
	s, err := i.source(p, p.Issuer)
	if err != nil {
		return false, err
	}
	metadata, err := s.get(ctx, "introspection_endpoint", func(metadata *issuerMetadata) bool { return metadata.introspection != "" })
	if errors.Is(err, errMissing) {
		return false, fmt.Errorf("%w: identity provider %s has no introspection_endpoint: remove spec.introspect", ErrUnavailable, p.Name)
	}
	if err != nil {
		return false, err
	}
	proof := clientSecret
	if p.ClientKey != nil {
		assertion, err := clientassertion.ForProvider(p, clientSecret).Sign(metadata.introspection, time.Now())
		if err != nil {
			return false, fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		proof = crypto.SecretString(assertion)
	}
	r, err := newIntrospectionRequest(ctx, p, metadata, proof, raw)
	if err != nil {
		return false, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	var answer struct {
		Active bool `json:"active"`
	}
	secrets := []string{raw, proof.ExposeString(), r.Header.Get("Authorization")}
	if err = (oauthmeta.Reader{Client: s.client}).Do(r, &answer, secrets...); err != nil && ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	recheck := func(ctx context.Context) { _, _ = i.Introspect(ctx, p, clientSecret, Invented) }
	i.health.Report(p, PartIntrospection, ClientFailure(err), recheck)
	if err != nil {
		i.onError(p, fmt.Errorf("introspect a token: %w", err))
		return false, fmt.Errorf("%w: introspect a token at identity provider %s: %w", ErrUnavailable, p.Name, err)
	}
	return answer.Active, nil
}

// newIntrospectionRequest builds the request of RFC 7662 section 2.1, with the client authentication of RFC 6749 section 2.3.1. For
// private_key_jwt, secret is the signed assertion.
func newIntrospectionRequest(
	ctx context.Context, p *raftfsm.IdentityProvider, metadata *issuerMetadata, secret crypto.Secret, raw string,
) (*http.Request, error) {
	if err := checkURL(metadata.introspection, p.Issuer); err != nil {
		return nil, err
	}
	form := url.Values{"token": {raw}, "token_type_hint": {"access_token"}}
	supports := func(a raftfsm.ClientAuth) bool { return slices.Contains(metadata.clientAuths, string(a)) }
	basic := false
	auth := p.ClientAuth
	if auth == "" && supports(raftfsm.ClientSecretPost) && !supports(raftfsm.ClientSecretBasic) {
		auth = raftfsm.ClientSecretPost
	}
	switch {
	case secret.Empty() || auth == raftfsm.ClientAuthNone:
		form.Set("client_id", p.ClientID)
	case auth == raftfsm.PrivateKeyJWT:
		form.Set("client_id", p.ClientID)
		form.Set("client_assertion_type", clientassertion.Type)
		form.Set("client_assertion", secret.ExposeString())
	case auth == raftfsm.ClientSecretPost:
		form.Set("client_id", p.ClientID)
		form.Set("client_secret", secret.ExposeString())
	case auth == "" || auth == raftfsm.ClientSecretBasic:
		basic = true
	default:
		return nil, fmt.Errorf("the client authentication method %q is not supported: set spec.clientAuth", auth)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, metadata.introspection, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, errors.New("the introspection_endpoint is not a URL")
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Accept", "application/json")
	if basic {
		r.SetBasicAuth(url.QueryEscape(p.ClientID), url.QueryEscape(secret.ExposeString()))
	}
	return r, nil
}
