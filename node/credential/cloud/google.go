package cloud

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
)

const (
	googleTokenURL = "https://oauth2.googleapis.com/token"
	googleSTSURL   = "https://sts.googleapis.com/v1/token"
	googleIAMURL   = "https://iamcredentials.googleapis.com"

	googleGrantLifetime = 5 * time.Minute
)

// googleIDToken gets an ID token of a service account. Its audience is by default the upstream's origin, as Cloud Run expects.
func (x Exchange) googleIDToken(ctx context.Context) (tokenclient.Response, error) {
	target, err := url.Parse(x.Upstream.URL)
	if err != nil {
		return tokenclient.Response{}, fmt.Errorf("the URL of server %s is malformed", x.Upstream.Name)
	}
	build := x.googleKeyRequest
	if x.Key.Empty() {
		build = x.googleFederatedRequest
	}
	r, err := build(ctx, cmp.Or(x.Upstream.Audience, target.Scheme+"://"+target.Host))
	if err != nil {
		return tokenclient.Response{}, err
	}
	body, err := x.post(ctx, r)
	if err != nil {
		return tokenclient.Response{}, err
	}
	return readGoogleIDToken(body)
}

// googleKeyRequest builds a JWT bearer grant (RFC 7523) with the service account's key. Google responds with an ID token if the grant has a
// target_audience.
func (x Exchange) googleKeyRequest(_ context.Context, audience string) (request, error) {
	u := x.Upstream
	now := time.Now()
	endpoint := cmp.Or(u.TokenURL, googleTokenURL)
	private, err := pemfile.PrivateKey(x.Key.Expose())
	if err != nil {
		return request{}, fmt.Errorf("the private key %w", err)
	}
	key := jose.SigningKey{Algorithm: jose.RS256, Key: jose.JSONWebKey{Key: private, KeyID: u.KeyID}}
	signer, err := jose.NewSigner(key, new(jose.SignerOptions).WithType("JWT"))
	if err != nil {
		return request{}, fmt.Errorf("sign with the service account's key: %w", err)
	}
	grant, err := jwt.Signed(signer).Claims(struct {
		jwt.Claims
		Target string `json:"target_audience"`
	}{jwt.Claims{
		Issuer: u.Cloud.Role, Subject: u.Cloud.Role, Audience: jwt.Audience{googleTokenURL},
		IssuedAt: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(now.Add(googleGrantLifetime)),
	}, audience}).Serialize()
	if err != nil {
		return request{}, fmt.Errorf("sign with the service account's key: %w", err)
	}
	form := url.Values{"grant_type": {"urn:ietf:params:oauth:grant-type:jwt-bearer"}, "assertion": {grant}}
	return googleForm(endpoint, form, crypto.SecretString(grant)), nil
}

// googleFederatedRequest exchanges an identity assertion for a federated token (RFC 8693), and builds the generateIdToken request with it.
func (x Exchange) googleFederatedRequest(ctx context.Context, audience string) (request, error) {
	u := x.Upstream
	provider := "//iam.googleapis.com/" + u.Cloud.Provider // without a scheme, so that it is no upstream's audience
	assertion, err := x.Assert(ctx, u, provider)
	if err != nil {
		return request{}, err
	}
	body, err := x.post(ctx, googleForm(cmp.Or(u.TokenURL, googleSTSURL), url.Values{
		"grant_type": {"urn:ietf:params:oauth:grant-type:token-exchange"}, "audience": {provider},
		"scope": {"https://www.googleapis.com/auth/cloud-platform"}, "requested_token_type": {tokenclient.TypeAccessToken},
		"subject_token": {assertion.ExposeString()}, "subject_token_type": {"urn:ietf:params:oauth:token-type:jwt"},
	}, assertion))
	if err != nil {
		return request{}, err
	}
	var federated struct {
		Token string `json:"access_token"`
	}
	if json.Unmarshal(body, &federated) != nil || !isToken(federated.Token) {
		return request{}, unusable("the response of Google's STS has no access token")
	}
	body, err = json.Marshal(struct {
		Audience     string `json:"audience"`
		IncludeEmail bool   `json:"includeEmail"`
	}{audience, true})
	origin := strings.TrimSuffix(cmp.Or(u.Cloud.IAMURL, googleIAMURL), "/")
	return request{
		url:    origin + "/v1/projects/-/serviceAccounts/" + url.PathEscape(u.Cloud.Role) + ":generateIdToken",
		header: http.Header{"Content-Type": {"application/json"}, "Authorization": {"Bearer " + federated.Token}},
		body:   body, secret: crypto.SecretString(federated.Token), readError: readGoogleError,
	}, err
}

func googleForm(endpoint string, form url.Values, secret crypto.Secret) request {
	return request{endpoint, http.Header{"Content-Type": {contentForm}}, []byte(form.Encode()), secret, readGoogleError}
}

// readGoogleIDToken reads the response of either endpoint. Only the token itself has the expiry. The upstream verifies the signature.
func readGoogleIDToken(body []byte) (tokenclient.Response, error) {
	var response struct {
		Token   string `json:"token"`
		IDToken string `json:"id_token"`
	}
	_ = json.Unmarshal(body, &response) // the token is then empty
	raw := cmp.Or(response.Token, response.IDToken)
	var claims jwt.Claims
	token, err := jwt.ParseSigned(raw, []jose.SignatureAlgorithm{jose.RS256, jose.ES256})
	if err != nil || !isToken(raw) || token.UnsafeClaimsWithoutVerification(&claims) != nil || claims.Expiry == nil {
		return tokenclient.Response{}, unusable("Google's response has no ID token with an expiry")
	}
	return tokenclient.Response{AccessToken: crypto.SecretString(raw), Expiry: claims.Expiry.Time()}, nil
}

// readGoogleError reads an OAuth error, or an error of a Google API (AIP-193).
func readGoogleError(body []byte) (code, message string) {
	var api struct {
		Error struct{ Status, Message string }
	}
	if json.Unmarshal(body, &api) == nil {
		return api.Error.Status, api.Error.Message
	}
	var oauth struct {
		Error       string
		Description string `json:"error_description"`
	}
	_ = json.Unmarshal(body, &oauth) // a proxy's page has no code
	return oauth.Error, oauth.Description
}
