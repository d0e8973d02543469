package cloud

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const assertion = "header.claims-of-the-assertion.signature"

type reply struct {
	status int
	body   string
}

// scripted is an http.RoundTripper that returns prepared replies in order, and records the requested URLs.
type scripted struct {
	replies []reply
	urls    []string
}

func (s *scripted) RoundTrip(r *http.Request) (*http.Response, error) {
	w, next := httptest.NewRecorder(), s.replies[len(s.urls)]
	s.urls = append(s.urls, r.URL.String())
	w.WriteHeader(next.status)
	_, _ = w.WriteString(next.body)
	return w.Result(), nil
}

func exchangeWith(grant raftfsm.Grant, s *scripted) Exchange {
	return Exchange{
		Upstream: &raftfsm.Upstream{
			Name: "u", URL: "https://u.example/mcp", Grant: grant, Cloud: raftfsm.Cloud{Role: "mcp@p.example", Region: "eu-west-1"},
		},
		Transport: s, BeforeSend: func() error { return nil },
		Assert: func(context.Context, *raftfsm.Upstream, string) (crypto.Secret, error) {
			return crypto.SecretString(assertion), nil
		},
	}
}

func awsError(status int, code, message string) []reply {
	return []reply{{status, `<ErrorResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><Error><Type>Sender</Type><Code>` + code +
		`</Code><Message>` + message + `</Message></Error><RequestId>1</RequestId></ErrorResponse>`}}
}

func TestCloudTokenServiceErrorsAreClassifiedAndRevealNoSecret(t *testing.T) {
	const aws, google = raftfsm.GrantAWSSigV4, raftfsm.GrantGoogleIDToken
	federated := reply{200, `{"access_token":"ya29.federated-token","token_type":"Bearer","expires_in":3600}`}
	for _, c := range []struct {
		grant       raftfsm.Grant
		replies     []reply
		want        string
		isTemporary bool
	}{
		{aws, awsError(403, "AccessDenied", "Not authorized to perform sts:AssumeRoleWithWebIdentity"), "403, AccessDenied: \"Not auth", false},
		{aws, awsError(400, "InvalidIdentityToken", "Could not verify "+assertion), "refused: status 400, InvalidIdentityToken", false},
		{aws, awsError(400, "ExpiredTokenException", "Token expired"), "ExpiredTokenException", false},
		{aws, awsError(403, "RegionDisabledException", "STS is not activated in this region"), "RegionDisabledException", false},
		{aws, awsError(400, "IDPCommunicationError", "Could not reach the provider"), "IDPCommunicationError", true},
		{aws, awsError(400, "Throttling", "Rate exceeded"), "Throttling", true},
		{aws, awsError(503, "ServiceUnavailable", ""), "ServiceUnavailable", true},
		{aws, awsError(400, assertion, ""), "without an error code", false},
		{aws, []reply{{302, ""}}, "status 302", false},
		{aws, []reply{{200, "<html>" + assertion + "</html>"}}, "has no credentials", false},
		{google, []reply{{400, `{"error":"invalid_grant","error_description":"Bad token ` + assertion + `"}`}}, "invalid_grant: \"Bad", false},
		{google, []reply{{400, `{"error":"invalid_target","error_description":"The pool is disabled."}`}}, "invalid_target", false},
		{google, []reply{{200, `{}`}}, "has no access token", false},
		{google, []reply{{502, `<html></html>`}}, "status 502", false},
		{
			google,
			[]reply{federated, {403, `{"error":{"code":403,"message":"ya29.federated-token denied","status":"PERMISSION_DENIED"}}`}},
			"PERMISSION_DENIED", false,
		},
		{google, []reply{federated, {429, `{"error":{"code":429,"message":"Quota","status":"RESOURCE_EXHAUSTED"}}`}}, "EXHAUSTED", true},
		{google, []reply{federated, {200, `{"token":"opaque"}`}}, "no ID token", false},
	} {
		_, err := exchangeWith(c.grant, &scripted{replies: c.replies}).Token(t.Context())
		failed, ok := errors.AsType[*tokenclient.Error](err)
		if !ok || !strings.Contains(err.Error(), c.want) || failed.Temporary() != c.isTemporary {
			t.Errorf("%v: got %v, want %q (temporary: %t)", c.replies, err, c.want, c.isTemporary)
		} else if strings.Contains(err.Error(), assertion) || strings.Contains(err.Error(), "ya29") {
			t.Errorf("the error reveals a secret: %v", err)
		}
	}
}

func TestTokenRequestsGoToAWSAndGoogleOnlyAfterAnAuditRecordIsWritten(t *testing.T) {
	for grant, want := range map[raftfsm.Grant][]string{
		raftfsm.GrantAWSSigV4: {"https://sts.eu-west-1.amazonaws.com/"},
		raftfsm.GrantGoogleIDToken: {
			"https://sts.googleapis.com/v1/token",
			"https://iamcredentials.googleapis.com/v1/projects/-/serviceAccounts/mcp@p.example:generateIdToken",
		},
	} {
		s := &scripted{replies: []reply{{200, `{"access_token":"t"}`}, {200, `{}`}}}
		x, full := exchangeWith(grant, s), errors.New("the disk is full")
		if _, _ = x.Token(t.Context()); !slices.Equal(s.urls, want) {
			t.Errorf("%s: requests went to %v, want %v", grant, s.urls, want)
		}
		s.urls, x.BeforeSend = nil, func() error { return full }
		if _, err := x.Token(t.Context()); !errors.Is(err, full) || len(s.urls) > 0 {
			t.Errorf("%s: without a record, got %v after %d requests, want %v after none", grant, err, len(s.urls), full)
		}
	}
}

func FuzzResponses(f *testing.F) {
	f.Add([]byte(`<R><Result><Credentials><AccessKeyId>a</AccessKeyId><SecretAccessKey>b</SecretAccessKey><SessionToken>c</SessionToken>` +
		`<Expiration>2030-01-01T00:00:00Z</Expiration></Credentials></Result></R>`))
	f.Add([]byte(`{"id_token":"eyJhbGciOiJSUzI1NiJ9.eyJleHAiOjF9.c2ln"}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		readAWSError(body)
		readGoogleError(body)
		if got, err := readAWSSession(body); err == nil {
			if _, err := ParseAWSKey(got.AccessToken); err != nil {
				t.Errorf("credentials that were accepted cannot be read back: %v", err)
			}
		}
		if got, err := readGoogleIDToken(body); err == nil && !isToken(got.AccessToken.ExposeString()) {
			t.Error("an ID token that no header can carry was accepted")
		}
	})
}
