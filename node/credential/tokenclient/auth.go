package tokenclient

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/keys/clientassertion"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ClientAuth is how the client authenticates (RFC 6749 section 2.3, RFC 7523 section 2.2).
type ClientAuth struct {
	// Method defaults to client_secret_basic, or to none if there is no secret.
	Method   raftfsm.ClientAuth
	ClientID string
	// Secret is the client secret or, for private_key_jwt, the private key in PEM.
	Secret crypto.Secret
	// KeyID, Certificate, Algorithm and Audience are as in clientassertion.Signer.
	KeyID       string
	Certificate []byte
	Algorithm   string
	Audience    string
	// IsAudienceConfigured is set if an operator has chosen Audience, which then overrides the provider's profile.
	IsAudienceConfigured bool
}

func (a ClientAuth) method() raftfsm.ClientAuth {
	switch {
	case a.Method != "":
		return a.Method
	case a.Secret.Empty():
		return raftfsm.ClientAuthNone
	default:
		return raftfsm.ClientSecretBasic
	}
}

// authenticate adds the client's credentials to the form or the header.
func (r Request) authenticate(form url.Values, header http.Header, now time.Time) error {
	for _, name := range []string{"client_id", "client_secret", "client_assertion", "client_assertion_type"} {
		form.Del(name)
	}
	auth := r.Auth
	switch method := auth.method(); method {
	case raftfsm.ClientSecretBasic:
		header.Set("Authorization", "Basic "+r.basic())
	case raftfsm.ClientAuthNone:
		setIfAny(form, "client_id", auth.ClientID)
	case raftfsm.ClientSecretPost:
		setIfAny(form, "client_id", auth.ClientID)
		form.Set("client_secret", auth.Secret.ExposeString())
	case raftfsm.PrivateKeyJWT:
		if r.Profile.EndpointAudience && !auth.IsAudienceConfigured {
			auth.Audience = ""
		}
		assertion, err := clientassertion.Signer{
			ClientID: auth.ClientID, Key: auth.Secret, KeyID: auth.KeyID, Certificate: auth.Certificate, Algorithm: auth.Algorithm,
			Audience: auth.Audience,
		}.Sign(r.Endpoint, now)
		if err != nil {
			return err
		}
		setIfAny(form, "client_id", auth.ClientID)
		form.Set("client_assertion_type", clientassertion.Type)
		form.Set("client_assertion", assertion)
	default:
		return fmt.Errorf("client authentication %q is unknown", method)
	}
	return nil
}

func setIfAny(form url.Values, name, value string) {
	if value != "" {
		form.Set(name, value)
	}
}

// basic encodes the credentials for HTTP Basic authentication. Both parts are form-encoded first (RFC 6749 section 2.3.1).
func (r Request) basic() string {
	user, password := url.QueryEscape(r.Auth.ClientID), url.QueryEscape(r.Auth.Secret.ExposeString())
	if r.Profile.PlainBasic {
		user, password = r.Auth.ClientID, r.Auth.Secret.ExposeString()
	}
	if r.Profile.SecretAsUser {
		user, password = password, ""
	}
	return base64.StdEncoding.EncodeToString([]byte(user + ":" + password))
}
