package discovery

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

func TestChooseRegistrationPrefersAMetadataDocumentToDynamicRegistration(t *testing.T) {
	const document = "https://gateway.example/oauth/client"
	both := ServerMetadata{
		Issuer: "https://as.example", ClientIDMetadataDocumentSupported: true, RegistrationEndpoint: "https://as.example/register",
	}
	documentOnly := ServerMetadata{Issuer: "https://as.example", ClientIDMetadataDocumentSupported: true}
	dynamicOnly := ServerMetadata{Issuer: "https://as.example", RegistrationEndpoint: "https://as.example/register"}
	tests := map[string]struct {
		clientID, document string
		server             ServerMetadata
		want               RegistrationMethod
		advice             string // text that the error must contain
	}{
		"registered":             {"sallyport", document, both, PreRegistered, ""},
		"document first":         {"", document, both, MetadataDocument, ""},
		"no document":            {"", "", both, Dynamic, ""},
		"document not announced": {"", document, dynamicOnly, Dynamic, ""},
		"only document, no URL":  {"", "", documentOnly, "", "spec.publicURL"},
		"nothing":                {"", document, ServerMetadata{Issuer: "https://as.example"}, "", "spec.credential.clientID"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			got, err := ChooseRegistration(test.clientID, test.document, "", test.server)
			if got != test.want || (err == nil) != (test.advice == "") {
				t.Errorf("got %q, %v, want %q", got, err, test.want)
			}
			if err != nil && (!errors.Is(err, ErrRegistration) || !strings.Contains(err.Error(), test.advice)) {
				t.Errorf("got %v, want it to name %s", err, test.advice)
			}
		})
	}
}

func TestRegisterPostsTheMetadataAndReturnsTheNewClient(t *testing.T) {
	s := newSite(t)
	var got map[string]any
	s.answerBy(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost || r.Header.Get("Content-Type") != "application/json" {
			t.Errorf("registration request = %s with %s, want POST with application/json", r.Method, r.Header.Get("Content-Type"))
		}
		if err := jsonv2.UnmarshalRead(r.Body, &got); err != nil {
			t.Error(err)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusCreated)
		_, _ = io.WriteString(w, `{"client_id":"c1","client_secret":"s3cret","client_secret_expires_at":4102444800,
			"token_endpoint_auth_method":"client_secret_post","redirect_uris":["https://gateway.example/callback"],"client_id_issued_at":1}`)
	})
	registration, err := s.client.Register(t.Context(), s.URL+"/register", ClientMetadata{
		ClientName: "Sallyport", RedirectURIs: []string{"https://gateway.example/callback"},
		GrantTypes: []string{"authorization_code", "refresh_token"}, ResponseTypes: []string{"code"},
		TokenEndpointAuthMethod: AuthClientSecretBasic,
	})
	if err != nil {
		t.Fatal(err)
	}
	if registration.ClientID != "c1" || registration.ClientSecret.ExposeString() != "s3cret" ||
		registration.AuthMethod != AuthClientSecretPost ||
		!registration.SecretExpires.Equal(time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)) {
		t.Errorf("got %+v, want the client from the server's response", registration)
	}
	want := "map[application_type:web client_name:Sallyport grant_types:[authorization_code refresh_token] " +
		"redirect_uris:[https://gateway.example/callback] response_types:[code] token_endpoint_auth_method:client_secret_basic]"
	if fmt.Sprint(got) != want {
		t.Errorf("sent %v, want %s", got, want)
	}
}

func TestApplicationTypeIsNativeForALoopbackRedirect(t *testing.T) {
	for want, uri := range map[string]string{"web": "https://gateway.example/callback", "native": "http://127.0.0.1:8443/callback"} {
		if got := (ClientMetadata{RedirectURIs: []string{uri}}).applicationType(); got != want {
			t.Errorf("%s: got %s, want %s", uri, got, want)
		}
	}
}

func TestRegistrationResponsesAreValidated(t *testing.T) {
	asked := ClientMetadata{RedirectURIs: []string{"https://gateway.example/callback"}}
	tests := map[string]struct {
		method string // the requested authentication method
		answer string
		want   string // the resulting method, or empty if an error is expected
	}{
		"public":                {AuthNone, `{"client_id":"c"}`, AuthNone},
		"public, said":          {AuthNone, `{"client_id":"c","token_endpoint_auth_method":"none"}`, AuthNone},
		"public, got a secret":  {AuthNone, `{"client_id":"c","client_secret":"s"}`, AuthClientSecretBasic},
		"post, not said":        {AuthClientSecretPost, `{"client_id":"c","client_secret":"s"}`, AuthClientSecretPost},
		"nothing asked, secret": {"", `{"client_id":"c","client_secret":"s"}`, AuthClientSecretBasic},
		"secret asked, none":    {AuthClientSecretPost, `{"client_id":"c"}`, AuthNone},
		"secret said, none":     {AuthNone, `{"client_id":"c","token_endpoint_auth_method":"client_secret_basic"}`, ""},
		"key without a key":     {AuthNone, `{"client_id":"c","token_endpoint_auth_method":"private_key_jwt"}`, ""},
		"unknown method":        {AuthNone, `{"client_id":"c","client_secret":"s","token_endpoint_auth_method":"client_secret_jwt"}`, ""},
		"no id":                 {AuthNone, `{}`, ""},
		"odd id":                {AuthNone, `{"client_id":"c\n"}`, ""},
		"long id":               {AuthNone, `{"client_id":"` + strings.Repeat("c", maxClientIDBytes+1) + `"}`, ""},
		"odd secret":            {AuthNone, `{"client_id":"c","client_secret":"h\u00e9"}`, ""},
		"long secret":           {AuthNone, `{"client_id":"c","client_secret":"` + strings.Repeat("s", maxClientSecretBytes+1) + `"}`, ""},
		"never expires":         {AuthNone, `{"client_id":"c","client_secret":"s","client_secret_expires_at":0}`, AuthClientSecretBasic},
		"expires, as text": {
			AuthNone, `{"client_id":"c","client_secret":"s","client_secret_expires_at":"4102444800"}`, AuthClientSecretBasic,
		},
		"expires, null":          {AuthNone, `{"client_id":"c","client_secret":"s","client_secret_expires_at":null}`, AuthClientSecretBasic},
		"has expired":            {AuthNone, `{"client_id":"c","client_secret":"s","client_secret_expires_at":1}`, ""},
		"expires before 1970":    {AuthNone, `{"client_id":"c","client_secret":"s","client_secret_expires_at":-1}`, ""},
		"expires after all":      {AuthNone, `{"client_id":"c","client_secret":"s","client_secret_expires_at":1e300}`, ""},
		"expires in a far year":  {AuthNone, `{"client_id":"c","client_secret":"s","client_secret_expires_at":253402300800}`, ""},
		"expires never a number": {AuthNone, `{"client_id":"c","client_secret":"s","client_secret_expires_at":"NaN"}`, ""},
		"expires at an object":   {AuthNone, `{"client_id":"c","client_secret":"s","client_secret_expires_at":{}}`, ""},
		"redirects to us": {
			AuthNone, `{"client_id":"c","redirect_uris":["https://x.example","https://gateway.example/callback"]}`, AuthNone,
		},
		"redirects elsewhere":        {AuthNone, `{"client_id":"c","redirect_uris":["https://gateway.example/"]}`, ""},
		"id as a number":             {AuthNone, `{"client_id":1}`, ""},
		"HTML":                       {AuthNone, `<html>`, ""},
		"id twice":                   {AuthNone, `{"client_id":"c","client_id":"d"}`, ""},
		"more than can be read here": {AuthNone, `{"client_id":"c","x":"` + strings.Repeat("x", oauthmeta.MaxBytes) + `"}`, ""},
	}
	s := newSite(t)
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s.put("/register", test.answer)
			asked.TokenEndpointAuthMethod = test.method
			got, err := s.client.Register(t.Context(), s.URL+"/register", asked)
			if got.AuthMethod != test.want || (err == nil) != (test.want != "") {
				t.Errorf("got %+v, %v, want %q", got, err, test.want)
			}
			if withSecret := strings.HasPrefix(test.want, "client_secret"); withSecret == got.ClientSecret.Empty() {
				t.Errorf("the registration has a secret = %t, want the opposite", !withSecret)
			}
			if err != nil && (len(err.Error()) > 1024 || strings.Contains(err.Error(), "sss")) {
				t.Errorf("the error is too long or leaks the secret: %v", err)
			}
		})
	}
	keyed := ClientMetadata{TokenEndpointAuthMethod: AuthPrivateKeyJWT, JWKSURI: "https://gateway.example/oauth/jwks"}
	s.put("/register", `{"client_id":"c"}`)
	if got, err := s.client.Register(t.Context(), s.URL+"/register", keyed); err != nil || got.AuthMethod != AuthPrivateKeyJWT {
		t.Errorf("Register with a key = %+v, %v, want private_key_jwt", got, err)
	}
}

func TestRefusedRegistrationReportsStatusAndReason(t *testing.T) {
	s := newSite(t)
	tests := map[string]struct {
		status     int
		kind, body string
		want       oauthmeta.Reason
	}{
		"an OAuth error": {
			400, "application/json", `{"error":"invalid_redirect_uri","error_description":"Not \u001b that\none"}`,
			oauthmeta.Reason{Code: "invalid_redirect_uri", Description: "Not that one"},
		},
		"free text":    {403, "text/html", `<html>no</html>`, oauthmeta.Reason{}},
		"a redirect":   {307, "", ``, oauthmeta.Reason{}},
		"no such path": {404, "text/plain", `gone`, oauthmeta.Reason{}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s.answerBy(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", test.kind)
				w.Header().Set("Location", s.URL+"/trap")
				w.WriteHeader(test.status)
				_, _ = io.WriteString(w, test.body)
			})
			_, err := s.client.Register(t.Context(), s.URL+"/register", ClientMetadata{})
			var refusal *RegistrationError
			if !errors.As(err, &refusal) || refusal.Status != test.status || refusal.Reason != test.want {
				t.Errorf("got %v, want %+v", err, test.want)
			}
			if asked := s.requests(); len(asked) != 1 {
				t.Errorf("requests = %q, want exactly one", asked)
			}
		})
	}
}

func FuzzRegistered(f *testing.F) {
	f.Add(`{"client_id":"c","client_secret":"s","client_secret_expires_at":4102444800}`)
	f.Add(`{"client_id":"c","token_endpoint_auth_method":"none","redirect_uris":["https://a"]}`)
	asked := ClientMetadata{RedirectURIs: []string{"https://a"}, TokenEndpointAuthMethod: AuthNone}
	now := time.Unix(1e9, 0)
	f.Fuzz(func(t *testing.T, body string) {
		var r registrationResponse
		if err := jsonv2.Unmarshal([]byte(body), &r); err != nil {
			return
		}
		got, err := r.check(asked, now)
		if err != nil {
			return
		}
		if got.ClientID == "" || len(got.ClientID) > maxClientIDBytes || len(got.ClientSecret.Expose()) > maxClientSecretBytes {
			t.Errorf("accepted a registration with a missing or oversized id or secret: %q", body)
		}
		if needsSecret := got.AuthMethod != AuthNone; needsSecret && got.ClientSecret.Empty() {
			t.Errorf("accepted the method %s without a secret", got.AuthMethod)
		}
		if year := got.SecretExpires.Year(); (!got.SecretExpires.IsZero() && !got.SecretExpires.After(now)) || year > 10000 {
			t.Errorf("accepted the secret expiry %s, want a plausible future time", got.SecretExpires)
		}
	})
}
