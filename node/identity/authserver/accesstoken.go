package authserver

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/node/keys/signing"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	accessType          = "at+jwt"
	maxAccessTokenBytes = 8 << 10
)

// ErrToken means that a string is not a valid access token issued by this gateway.
var ErrToken = errors.New("not a valid access token of this gateway")

// ErrUnknownKey means that this node does not have the token's signing key. The key may not have been replicated yet.
var ErrUnknownKey = fmt.Errorf("%w: the signing key is unknown", ErrToken)

// AccessToken holds the claims of an access token that this gateway issued (RFC 9068).
type AccessToken struct {
	ID string
	// Agent is the caller. User is the user it acts for, or empty.
	Agent, User string
	// Client is the id of the OAuth client. In a parsed token, it may be the result of shortClientID.
	Client string
	// Authorization, GatewayToken and Session are the ids of the records that the token derives from, if any. Revoking one of them revokes the
	// token. The restrictions of the gateway token apply too.
	Authorization, GatewayToken, Session string
	// Origins are the ids of the authorizations and gateway tokens behind the token that was exchanged for this one (RFC 8693). Revoking any
	// of them revokes this token.
	Origins []string
	// Index is the Raft index at which the token was issued. Revocations with a later index apply to it.
	Index uint64
	// Audience is the URL that the token is valid for. The gateway's public URL stands for all of its MCP endpoints.
	Audience string
	Scopes   []string
	// Act is the chain of agents in a delegation, the most recent first.
	Act             []string
	Issued, Expires time.Time
	// GrantExpires is the expiry of the token that was exchanged for this one, or zero. No allowance extends the token beyond it.
	GrantExpires time.Time
	// ProviderToken is nil unless the token embeds the identity provider's token that was traded for it.
	ProviderToken *ProviderToken
	// Traded holds the claims of the traded token, so that policies judge both tokens alike.
	Traded person.Traded
	// IsLocal is set if this node issued the token while it was cut off: see localtoken.go.
	IsLocal bool

	key string // the id of the key that verified the token
}

// HasValidKey reports whether the key of a parsed token still exists, and whether the gateway can have signed the token with it. That
// limits the token's expiry and not the time of its use, because an allowance lets tokens outlive their expiry.
func (t *AccessToken) HasValidKey(view raftfsm.View) bool {
	if t.IsLocal { // the key is not in the state
		return true
	}
	key := signing.AccessTokens.Find(view, t.key)
	return key != nil && !t.Expires.After(signing.AccessTokens.End(view, key))
}

// accessClaims is the JWT payload of an AccessToken.
type accessClaims struct {
	jwt.Claims
	Client string      `json:"client_id"`
	Scope  string      `json:"scope"`
	Act    *actorClaim `json:"act,omitempty"`
	privateClaims
}

// privateClaims has one of two forms of the claims that only the gateway reads.
type privateClaims struct {
	Own     ownClaims      `json:"sallyport,omitzero"`
	Compact *compactClaims `json:"authz,omitempty"`
}

// compactClaims replace ownClaims in the token of an authorization, whose subject is its user. Desktop clients keep their id and tokens
// in one Windows credential, which holds 1,280 characters.
type compactClaims struct {
	Authorization string `json:"id"`
	Agent         string `json:"agent"`
	Session       string `json:"sid,omitempty"`
	Index         uint64 `json:"idx"`
}

// expand returns the claims of either form. subject is the token's sub claim.
func (p privateClaims) expand(subject string) ownClaims {
	if c := p.Compact; c != nil {
		return ownClaims{Agent: c.Agent, User: subject, Authorization: c.Authorization, Session: c.Session, Index: c.Index}
	}
	return p.Own
}

// actorClaim is the "act" claim (RFC 8693 section 4.1).
type actorClaim struct {
	Subject string      `json:"sub"`
	Act     *actorClaim `json:"act,omitempty"`
}

type ownClaims struct {
	Agent         string           `json:"agent"`
	User          string           `json:"user,omitempty"`
	Authorization string           `json:"authorization,omitempty"`
	GatewayToken  string           `json:"gateway_token,omitempty"`
	Session       string           `json:"session,omitempty"`
	Origins       []string         `json:"origins,omitempty"`
	Index         uint64           `json:"index"`
	GrantExpires  *jwt.NumericDate `json:"grant_exp,omitempty"`
	ProviderToken *ProviderToken   `json:"provider_token,omitempty"`
	person.Traded
}

// sign encodes an access token as a signed JWT.
func (s *Server) sign(ctx context.Context, view raftfsm.View, t *AccessToken) (string, error) {
	base, _ := issuer(view)
	subject := cmp.Or(t.User, t.Agent)
	var act *actorClaim
	for _, agent := range slices.Backward(t.Act) {
		act = &actorClaim{Subject: agent, Act: act}
	}
	claims := accessClaims{
		Claims: jwt.Claims{
			Issuer: base, Subject: subject, Audience: jwt.Audience{t.Audience}, ID: rand.Text(),
			Expiry: jwt.NewNumericDate(t.Expires), IssuedAt: jwt.NewNumericDate(t.Issued),
		},
		Client: t.Client, Scope: strings.Join(t.Scopes, " "), Act: act,
	}
	claims.Own = ownClaims{
		Agent: t.Agent, User: t.User, Authorization: t.Authorization, GatewayToken: t.GatewayToken, Session: t.Session, Origins: t.Origins,
		Index: t.Index, GrantExpires: jwt.NewNumericDate(t.GrantExpires), ProviderToken: t.ProviderToken, Traded: t.Traded,
	}
	// The comparison keeps the compact form from dropping a claim, also one that is added later.
	compact := privateClaims{Compact: &compactClaims{Authorization: t.Authorization, Agent: t.Agent, Session: t.Session, Index: t.Index}}
	if t.Authorization != "" && reflect.DeepEqual(compact.expand(subject), claims.Own) {
		claims.privateClaims = compact
		claims.Client = shortClientID(t.Client)
	}
	payload, err := json.Marshal(claims)
	if err != nil {
		return "", fmt.Errorf("encode an access token: %w", err)
	}
	if !t.IsLocal {
		return s.keys.Sign(ctx, accessType, payload)
	}
	key, err := s.localKey.current(s.now(), s.conf.IsCutOffSince)
	if err != nil {
		return "", err
	}
	return signing.Sign(key, accessType, payload)
}

// publicKey returns the key that verifies the access tokens with a key id.
func (s *Server) publicKey(view raftfsm.View, id string) (key jose.JSONWebKey, err error) {
	if strings.HasPrefix(id, localKeyPrefix) {
		return s.localKey.public(id)
	}
	record := signing.AccessTokens.Find(view, id)
	if record == nil {
		return key, ErrUnknownKey
	}
	if err := key.UnmarshalJSON(record.Public); err != nil {
		return key, fmt.Errorf("read signing key %s: %w", id, err)
	}
	return key, nil
}

// Verify is like Parse, but also refuses a token that has expired.
func (s *Server) Verify(raw string) (*AccessToken, error) {
	t, err := s.Parse(raw)
	if err == nil && !s.now().Before(t.Expires) {
		return nil, fmt.Errorf("%w: the token has expired", ErrToken)
	}
	return t, err
}

// Parse checks the signature and issuer of an access token. It works on any node, using the replicated public keys, except for a local
// token. The caller must check the expiry and revocations. The error wraps ErrToken.
func (s *Server) Parse(raw string) (*AccessToken, error) {
	view := s.store.Read()
	base, ok := issuer(view)
	if !ok || len(raw) > maxAccessTokenBytes {
		return nil, ErrToken
	}
	signed, err := jose.ParseSignedCompact(raw, []jose.SignatureAlgorithm{jose.ES256})
	if err != nil {
		return nil, fmt.Errorf("%w: expected a JWT signed with ES256", ErrToken)
	}
	header := signed.Signatures[0].Protected
	if typ, _ := header.ExtraHeaders[jose.HeaderType].(string); mediaType(typ) != accessType {
		return nil, fmt.Errorf("%w: the typ header is not %s", ErrToken, accessType)
	}
	key, err := s.publicKey(view, header.KeyID)
	if err != nil {
		return nil, err
	}
	payload, err := signed.Verify(key)
	if err != nil {
		return nil, fmt.Errorf("%w: the signature is invalid", ErrToken)
	}
	var c accessClaims
	if err := json.Unmarshal(payload, &c); err != nil {
		return nil, fmt.Errorf("%w: a claim has the wrong type", ErrToken)
	}
	if c.Issuer != base || len(c.Audience) != 1 {
		return nil, fmt.Errorf("%w: the issuer does not match, possibly because publicURL has changed", ErrToken)
	}
	own := c.expand(c.Subject)
	t := &AccessToken{
		ID: c.ID, Agent: own.Agent, User: own.User, Client: c.Client,
		Authorization: own.Authorization, GatewayToken: own.GatewayToken, Session: own.Session, Origins: own.Origins, Index: own.Index,
		Audience: c.Audience[0], Scopes: strings.Fields(c.Scope), Issued: c.IssuedAt.Time(), Expires: c.Expiry.Time(),
		GrantExpires: own.GrantExpires.Time(), ProviderToken: own.ProviderToken, Traded: own.Traded,
		IsLocal: strings.HasPrefix(header.KeyID, localKeyPrefix), key: header.KeyID,
	}
	if !t.HasValidKey(view) {
		return nil, fmt.Errorf("%w: the signing key has been replaced", ErrToken)
	}
	for act := c.Act; act != nil; act = act.Act {
		t.Act = append(t.Act, act.Subject)
	}
	return t, nil
}
