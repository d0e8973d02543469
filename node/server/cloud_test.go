package server

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The mocks in this file are written from the documentation of AWS and Google, and do not use their SDKs.

var sigV4Header = regexp.MustCompile(`^AWS4-HMAC-SHA256 Credential=(\w+)/(\d{8}/eu-west-1/(\S+)/aws4_request), SignedHeaders=(\S+), ` +
	`Signature=(\w+)$`)

// signedBy verifies a request's AWS signature. It returns the access key id and the signed headers, or empty strings if the signature is
// invalid. In these tests, a key's secret is "secret-of-" followed by its id.
func signedBy(r *http.Request, body, service string) (id string, signedHeaders string) {
	m := sigV4Header.FindStringSubmatch(r.Header.Get("Authorization"))
	if m == nil || m[3] != service {
		return "", ""
	}
	var headers strings.Builder
	for name := range strings.SplitSeq(m[4], ";") {
		value := r.Header.Get(name)
		if name == "host" {
			value = r.Host
		}
		headers.WriteString(name + ":" + value + "\n")
	}
	// AWS signatures cover the path URL-encoded twice, for every service but S3.
	path := strings.ReplaceAll(r.URL.EscapedPath(), "%", "%25")
	canonical := fmt.Sprintf("%s\n%s\n%s\n%s\n%s\n%x", r.Method, path, r.URL.Query().Encode(), &headers, m[4], sha256.Sum256([]byte(body)))
	toSign := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", r.Header.Get("X-Amz-Date"), m[2], sha256.Sum256([]byte(canonical)))
	key := []byte("AWS4secret-of-" + m[1])
	for _, part := range append(strings.Split(m[2], "/"), toSign) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	if fmt.Sprintf("%x", key) != m[5] {
		return "", ""
	}
	return m[1], m[4]
}

// isTrusted verifies a JWT from the gateway as a cloud provider's identity federation would. The JWT must identify
// the upstream "federated".
func (f *fixture) isTrusted(raw, audience string) bool {
	var keys jose.JSONWebKeySet
	var claims jwt.Claims
	published, err := f.tryAdmin(http.MethodGet, raftfsm.AssertionPath+"/jwks.json", "")
	token, parseErr := jwt.ParseSigned(raw, []jose.SignatureAlgorithm{jose.ES256})
	expected := jwt.Expected{Issuer: f.URL() + raftfsm.AssertionPath, Subject: "sallyport:upstream:federated", AnyAudience: []string{audience}}
	return err == nil && parseErr == nil && json.Unmarshal([]byte(published.body), &keys) == nil && token.Claims(&keys, &claims) == nil &&
		claims.Validate(expected) == nil
}

func launchWithPublicURL(t *testing.T) *fixture {
	f := launch(t)
	f.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: f.URL()}})
	return f
}

// echoHeader answers a call with the value of one of its headers.
func echoHeader(w http.ResponseWriter, s *upstreamRequest, name string) {
	if s.Method != "tools/call" {
		serveSuccess(w, s)
		return
	}
	reply(w, s, `{"resultType":"complete","content":[{"type":"text","text":"got `+s.Header.Get(name)+`"}]}`)
}

func TestRequestsToAWSAreSigned_Long(t *testing.T) {
	t.Parallel()
	const role, storedKey = "arn:aws:iam::123456789012:role/mcp", "AKIASTOREDKEYEXAMPLE"
	f := launchWithPublicURL(t)
	var sessions atomic.Int64
	var isShortLived atomic.Bool
	var refused sync.Map // maps an AWS access key id to the error type with which the upstream refuses it
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		form, _ := url.ParseQuery(string(body))
		action, hasRole := form.Get("Action"), form.Get("RoleArn") == role && form.Get("RoleSessionName") != ""
		id, _ := signedBy(r, string(body), "sts")
		if form.Get("Version") != "2011-06-15" || !map[string]bool{
			"GetSessionToken": id == storedKey, "AssumeRole": id == storedKey && hasRole,
			"AssumeRoleWithWebIdentity": hasRole && f.isTrusted(form.Get("WebIdentityToken"), "sts.amazonaws.com"),
		}[action] {
			http.Error(w, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>Not authorized</Message></Error></ErrorResponse>",
				http.StatusForbidden)
			return
		}
		lifetime := time.Hour
		if isShortLived.Load() {
			lifetime = 2 * time.Second
		}
		fmt.Fprintf(w, `<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials>
			<AccessKeyId>ASIA%[2]d</AccessKeyId><SecretAccessKey>secret-of-ASIA%[2]d</SecretAccessKey>
			<SessionToken>IQoJb3JpZ2luX2Vj/ASIA%[2]d</SessionToken><Expiration>%[3]s</Expiration>
			</Credentials></%[1]sResult><ResponseMetadata><RequestId>1</RequestId></ResponseMetadata></%[1]sResponse>`,
			action, sessions.Add(1), time.Now().Add(lifetime).UTC().Format(time.RFC3339))
	}))
	t.Cleanup(sts.Close)
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		// While the upstream fails, the gateway may probe its health. A probe is unsigned, so it skips the signature checks below.
		if _, isFailing := refused.Load("ASIA5"); isFailing && s.Header.Get("Authorization") == "" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		id, signed := signedBy(s.Request, s.Body, "bedrock-agentcore")
		if s.Header.Get("X-Amz-Security-Token") != "IQoJb3JpZ2luX2Vj/"+id || !strings.Contains(signed, "sallyport-assertion") {
			t.Errorf("%s %s is signed by %q over %q, want a session key and the assertion", s.Request.Method, s.Method, id, signed)
		}
		if strings.Contains(signed, "accept") || strings.Contains(signed, "content-length") {
			t.Errorf("the signature covers %q, want no header that proxies rewrite", signed)
		}
		if errorType, ok := refused.Load(id); ok {
			w.Header().Set("X-Amzn-ErrorType", errorType.(string)+":http://internal.amazon.com/coral/")
			writeJSON(w, http.StatusForbidden, `{"message":"No."}`)
			return
		}
		// Refuse the first temporary key, to check that the gateway signs its retry with a new one.
		if id == "ASIA1" && s.Method == "tools/call" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		echoHeader(w, s, "X-Amz-Security-Token")
	})
	put := func(name, role, key string) {
		f.assertAdmin(f.put("upstreams/"+name,
			fmt.Sprintf(`{"url":"%s/runtimes/arn%%3Aaws%%2Fmcp/invocations?qualifier=DEFAULT&a=b","credential":{
			"grant":"aws_sigv4","tokenURL":"%s/",%s"assertion":{},"aws":{"region":"eu-west-1","service":"bedrock-agentcore","role":%q}}}`,
				u.URL, sts.URL, key, role)), http.StatusCreated, `"region":"eu-west-1"`)
	}
	key := fmt.Sprintf(`"clientID":%q,"clientSecret":"secret-of-%[1]s",`, storedKey)
	put("federated", role, "")
	put("key", "", key)
	put("key-and-role", role, key)
	put("untrusted", role, "")
	rt := f.protocols()["HTTP/2.0"]
	for _, name := range []string{"federated", "key", "key-and-role", "federated"} {
		_, body := f.do(rt, f.modern(name, "1", "t", "{}"))
		assertThat(t, name+": a result with the session token masked",
			strings.Contains(body, "got ****") && !strings.Contains(body, "IQoJ"), body)
	}
	assertThat(t, "a session for each upstream, and one for the retry", sessions.Load() == 4, sessions.Load())

	_, body := f.do(rt, f.modern("untrusted", "1", "t", "{}"))
	assertThat(t, "the code of the refusal, without its text",
		strings.Contains(body, "AccessDenied") && !strings.Contains(body, "Not auth"), body)
	assertThat(t, "the subject to trust in the log", strings.Contains(f.logs.String(), "trusts the subject sallyport:upstream:untrusted"))

	f.assertAdmin(f.admin(http.MethodPost, "/v1/credentials/key:gateway/refresh", ""), http.StatusOK, `"outcome":"renewed"`)
	assertThat(t, "a new session at an operator's request", sessions.Load() == 5, sessions.Load())
	callWhileRefused := func(errorType string) string {
		refused.Store("ASIA5", errorType)
		_, body := f.do(rt, f.modern("key", "1", "t", "{}"))
		return body
	}
	body = callWhileRefused("ExpiredTokenException")
	assertThat(t, "the error type, and no replacement yet", strings.Contains(body, "ExpiredTokenException") && sessions.Load() == 5, body)
	f.waitFor("a call with a new session", func() bool {
		return strings.Contains(callWhileRefused("UnrecognizedClientException"), "got ****")
	})
	assertThat(t, "one replacement", sessions.Load() == 6, sessions.Load())

	isShortLived.Store(true)
	put("short", "", key)
	f.do(rt, f.modern("short", "1", "t", "{}"))
	before := sessions.Load()
	f.waitFor("a renewal without a call", func() bool { return sessions.Load() > before })
}

func TestRequestsToGoogleCloudCarryAnIDToken(t *testing.T) {
	t.Parallel()
	const account, provider = "mcp@p.iam.gserviceaccount.com", "projects/1/locations/global/workloadIdentityPools/pool/providers/sallyport"
	f := launchWithPublicURL(t)
	// One RSA key serves as both the service account's key and the fake Google's signing key.
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	signer, _ := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: key}, nil)
	idToken := func(audience string) string {
		claims := jwt.Claims{Audience: []string{audience}, Expiry: jwt.NewNumericDate(time.Now().Add(time.Hour))}
		token, _ := jwt.Signed(signer).Claims(claims).Serialize()
		return token
	}
	verify := func(raw string, expected jwt.Expected) (target string, ok bool) {
		var claims struct {
			jwt.Claims
			Target string `json:"target_audience"`
		}
		token, err := jwt.ParseSigned(raw, []jose.SignatureAlgorithm{jose.RS256})
		ok = err == nil && token.Claims(&key.PublicKey, &claims) == nil && claims.Validate(expected) == nil
		return claims.Target, ok
	}
	google := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		grant, audience := strings.TrimPrefix(r.PostFormValue("grant_type"), "urn:ietf:params:oauth:grant-type:"), r.FormValue("audience")
		target, isSigned := verify(r.FormValue("assertion"), jwt.Expected{
			Issuer: account, AnyAudience: []string{"https://oauth2.googleapis.com/token"},
		})
		var generate struct{ Audience string }
		switch {
		case grant == "jwt-bearer" && isSigned:
			fmt.Fprintf(w, `{"id_token":%q}`, idToken(target))
		case grant == "token-exchange" && audience == "//iam.googleapis.com/"+provider && f.isTrusted(r.FormValue("subject_token"), audience):
			fmt.Fprint(w, `{"access_token":"ya29.federated","token_type":"Bearer","expires_in":3600}`)
		case r.URL.Path == "/v1/projects/-/serviceAccounts/"+account+":generateIdToken" &&
			r.Header.Get("Authorization") == "Bearer ya29.federated" && json.NewDecoder(r.Body).Decode(&generate) == nil:
			fmt.Fprintf(w, `{"token":%q}`, idToken(generate.Audience))
		default:
			writeJSON(w, http.StatusBadRequest, `{"error":"invalid_grant","error_description":"Invalid JWT."}`)
		}
	}))
	t.Cleanup(google.Close)
	private := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	rt := f.protocols()["HTTP/2.0"]
	for name, c := range map[string]struct{ fields, header string }{
		"federated": {fmt.Sprintf(`"google":{"serviceAccount":%q,"provider":%q,"iamURL":%q}`, account, provider, google.URL), "Authorization"},
		"key": {
			fmt.Sprintf(`"google":{"serviceAccount":%q},"privateKey":%q,"tokenHeader":{"name":"X-Serverless-Authorization","scheme":"Bearer"}`,
				account, private), "X-Serverless-Authorization",
		},
	} {
		u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
			raw := strings.TrimPrefix(s.Header.Get(c.header), "Bearer ")
			if _, ok := verify(raw, jwt.Expected{AnyAudience: []string{"http://" + s.Host}}); !ok {
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			echoHeader(w, s, c.header)
		})
		spec := fmt.Sprintf(`{"url":"%s/mcp","credential":{"grant":"google_id_token","tokenURL":%q,%s}}`, u.URL, google.URL, c.fields)
		f.assertAdmin(f.put("upstreams/"+name, spec), http.StatusCreated, account)
		stored := f.admin(http.MethodGet, "/v1/upstreams/"+name, "")
		f.assertAdmin(f.admin(http.MethodPut, "/v1/upstreams/"+name, stored.body), http.StatusOK, account)
		_, body := f.do(rt, f.modern(name, "1", "t", "{}"))
		assertThat(t, name+": a result with the ID token masked", strings.Contains(body, "got Bearer ****"), body)
	}
}
