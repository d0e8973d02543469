package kms

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const gcpKeyName = "projects/p/locations/global/keyRings/r/cryptoKeys/k"

// cloud fakes the key management services and token endpoints of AWS, Google Cloud and Azure. It "encrypts" by reversing the bytes.
type cloud struct {
	*httptest.Server
	status atomic.Int32 // the HTTP status with which the key services fail, or 0 if they work
}

// RoundTrip sends every request to the fake, whichever host it names.
func (c *cloud) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme, r.URL.Host = "http", c.Listener.Addr().String()
	return c.Client().Transport.RoundTrip(r)
}

func newCloud(t *testing.T) *cloud {
	c, mux := new(cloud), http.NewServeMux()
	mux.HandleFunc("POST /google-token", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"access_token":"google","token_type":"Bearer","expires_in":3600}`)
	})
	mux.HandleFunc("GET /azure-token", func(w http.ResponseWriter, r *http.Request) {
		const token = `{"access_token":%q,"resource":%[1]q,"token_type":"Bearer","expires_on":"%d"}`
		fmt.Fprintf(w, token, r.FormValue("resource"), time.Now().Add(time.Hour).Unix())
	})
	mux.Handle("POST /{$}", c.service("AWS4-HMAC-SHA256 Credential=test/", awsService))
	mux.Handle("POST cloudkms.googleapis.com/v1/", c.service("Bearer google", gcpService))
	mux.Handle("POST v.vault.azure.net/keys/", c.service("Bearer https://vault.azure.net", azureService))
	c.Server = httptest.NewServer(mux)
	t.Cleanup(c.Close)
	// Set fake credentials, so that the cloud SDKs neither contact instance metadata services nor use the developer's own accounts.
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_ENDPOINT_URL": c.URL,
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_PROFILE": "", "AWS_REGION": "", "AWS_DEFAULT_REGION": "",
		"GOOGLE_APPLICATION_CREDENTIALS": serviceAccount(t, c.URL+"/google-token"), "GCE_METADATA_HOST": c.Listener.Addr().String(),
		"AZURE_TOKEN_CREDENTIALS": "ManagedIdentityCredential", "IDENTITY_ENDPOINT": c.URL + "/azure-token", "IDENTITY_HEADER": "test",
	} {
		t.Setenv(name, value)
	}
	return c
}

func serviceAccount(t *testing.T, tokenURL string) string {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	private := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	text := fmt.Appendf(nil, `{"type":"service_account","client_email":"n@p.example","private_key":%q,"token_uri":%q}`, private, tokenURL)
	path := filepath.Join(t.TempDir(), "account.json")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

type message = map[string]any

// service returns the handler of a fake key management service. The function operate computes the response, or returns nil for status 400.
func (c *cloud) service(authorization string, operate func(*http.Request, message) message) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in message
		_ = json.NewDecoder(r.Body).Decode(&in)
		switch out, status := operate(r, in), int(c.status.Load()); {
		case status == http.StatusTooManyRequests && r.Header.Get("X-Amz-Target") != "":
			http.Error(w, `{"__type":"ThrottlingException","message":"on purpose"}`, http.StatusBadRequest)
		case status != 0:
			http.Error(w, `{"message":"on purpose","error":{"message":"on\npurpose"}}`, status)
		case !strings.HasPrefix(r.Header.Get("Authorization"), authorization):
			w.WriteHeader(http.StatusUnauthorized)
		case out == nil:
			w.WriteHeader(http.StatusBadRequest)
		default:
			_ = json.NewEncoder(w).Encode(out)
		}
	}
}

func reversed(encoding *base64.Encoding, value any) string {
	raw, _ := encoding.DecodeString(fmt.Sprint(value))
	slices.Reverse(raw)
	return encoding.EncodeToString(raw)
}

func awsService(r *http.Request, in message) message {
	switch {
	case !strings.HasSuffix(fmt.Sprint(in["KeyId"]), "alias/k"), fmt.Sprint(in["EncryptionContext"]) != "map[role:voter]",
		!strings.Contains(r.Header.Get("Authorization"), "/eu-west-2/kms/"):
		return nil
	case r.Header.Get("X-Amz-Target") == "TrentService.Encrypt":
		return message{"CiphertextBlob": reversed(base64.StdEncoding, in["Plaintext"])}
	}
	return message{"Plaintext": reversed(base64.StdEncoding, in["CiphertextBlob"])}
}

func gcpService(r *http.Request, in message) message {
	switch {
	case in["additionalAuthenticatedData"] != "YWFk":
	case r.URL.Path == "/v1/"+gcpKeyName+":encrypt":
		return message{"name": gcpKeyName + "/cryptoKeyVersions/1", "ciphertext": reversed(base64.StdEncoding, in["plaintext"])}
	case r.URL.Path == "/v1/"+gcpKeyName+":decrypt":
		return message{"plaintext": reversed(base64.StdEncoding, in["ciphertext"]), "usedPrimary": true}
	}
	return nil
}

// azureService fakes Azure Key Vault. It decrypts only if the request names the key's version, as is necessary after a rotation.
func azureService(r *http.Request, in message) message {
	paths := []string{"/keys/k/encrypt", "/keys/k/0a1/encrypt", "/keys/k/0a1/decrypt"}
	if in["alg"] != "RSA-OAEP-256" || r.FormValue("api-version") == "" || !slices.Contains(paths, r.URL.Path) {
		return nil
	}
	return message{"kid": "https://v.vault.azure.net/keys/k/0a1", "value": reversed(base64.RawURLEncoding, in["value"])}
}
