package authserver

import (
	"context"
	"fmt"
	"strings"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxTradedBytes is the size above which a traded access token is shortened. It leaves room below the 8 KiB to which proxies commonly
// limit a header.
const maxTradedBytes = 7 << 10

// ProviderToken is the identity provider's access token that was traded for one of the gateway. The new token embeds it for the upstreams
// with spec.credential.presentedToken.
type ProviderToken struct {
	Issued *jwt.NumericDate `json:"iat"`
	// Sealed is empty if the token was too large. Those upstreams then refuse the call, instead of using the user's stored sign-in.
	Sealed []byte `json:"sealed,omitempty"`
}

// providerToken returns what the token for a resource embeds of its subject token, or nil.
func (s *Server) providerToken(r *tokenRequest, subject Subject, resource string) (*ProviderToken, error) {
	if subject.ProviderToken == nil || !subject.IsProviderToken {
		return subject.ProviderToken, nil
	}
	path := strings.TrimPrefix(resource, r.issuer)
	sealed, err := s.conf.SealSubject(r.view, path, subject.User, crypto.SecretString(r.form.Get("subject_token")))
	if err != nil {
		return nil, fmt.Errorf("seal the subject token: %w", err)
	}
	if sealed == nil {
		return nil, nil
	}
	return &ProviderToken{Issued: subject.ProviderToken.Issued, Sealed: sealed}, nil
}

// signWithinLimit is sign for a token that may be too large. It then shortens the traded claims, replaces the provider's token with a
// marker, or does both.
func (s *Server) signWithinLimit(ctx context.Context, view raftfsm.View, t AccessToken) (string, error) {
	traded := t.Traded
	embeddings := []*ProviderToken{t.ProviderToken}
	if t.ProviderToken != nil {
		embeddings = append(embeddings, &ProviderToken{Issued: t.ProviderToken.Issued})
	}
	for _, embedding := range embeddings {
		for _, form := range traded.Forms() {
			t.ProviderToken, t.Traded = embedding, form
			if text, err := s.sign(ctx, view, &t); err != nil || len(text) <= maxTradedBytes {
				return text, err
			}
		}
	}
	t.Traded = traded.Shortest()
	return s.sign(ctx, view, &t)
}
