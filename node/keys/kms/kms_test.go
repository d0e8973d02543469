package kms

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/transport"
)

func TestEachCloudKMSEncryptsDecryptsAndReportsOutages(t *testing.T) {
	c := newCloud(t)
	secret := crypto.SecretString("\xff\xfe\xfd differs between the base64 alphabets")
	for name, url := range map[string]string{
		"AWS alias":     "awskms://alias/k?region=eu-west-2&context_role=voter&endpoint=" + c.URL,
		"AWS ARN":       "awskms:///arn:aws:kms:eu-west-2:111122223333:alias/k?context_role=voter&endpoint=" + c.URL,
		"Google":        "gcpkms://" + gcpKeyName + "?additional_authenticated_data=YWFk",
		"Azure":         "azurekeyvault://v.vault.azure.net/keys/k",
		"Azure version": "azurekeyvault://v.vault.azure.net/keys/k/0a1?algorithm=RSA-OAEP-256",
	} {
		t.Run(name, func(t *testing.T) {
			c.status.Store(0)
			key, err := parse(url, c)
			if err != nil {
				t.Fatal(err)
			}
			ciphertext, err := key.Encrypt(t.Context(), secret)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := key.Decrypt(t.Context(), ciphertext, ""); err != nil || !got.Plaintext.Equal(secret) {
				t.Fatalf("Decrypt = %q, %v, want the secret", got.Plaintext.Expose(), err)
			}
			for status, outage := range map[int32]bool{400: false, 403: false, 404: false, 429: true, 500: true, 503: true} {
				c.status.Store(status)
				_, err := key.Decrypt(t.Context(), ciphertext, "")
				if err == nil || errors.Is(err, ErrUnavailable) != outage || !strings.Contains(err.Error(), "on purpose") {
					t.Errorf("status %d: got %v, want outage %t", status, err, outage)
				}
			}
		})
	}
}

func TestUnreachableKMSIsAnOutageButLocalErrorsAreNot(t *testing.T) {
	c := newCloud(t)
	c.Close()
	for url, outage := range map[string]bool{
		"awskms://alias/k?region=eu-west-2&endpoint=" + c.URL: true,
		// This AWS key URL lacks a region, which is a configuration error and not an outage.
		"awskms://alias/k?endpoint=" + c.URL: false,
		"gcpkms://" + gcpKeyName:             true,
		// The test's ciphertext is not in Azure's format, so decryption fails locally, which is not an outage.
		"azurekeyvault://v.vault.azure.net/keys/k": false,
	} {
		key, err := parse(url, c)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := key.Decrypt(t.Context(), []byte("../other:x"), ""); err == nil || errors.Is(err, ErrUnavailable) != outage {
			t.Errorf("%s: got %v, want outage %t", url, err, outage)
		}
	}
}

func TestKMSConfigurationErrorsAreNotReportedAsOutages(t *testing.T) {
	cloud := newCloud(t)
	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") }))
	defer page.Close()
	redirect := httptest.NewServer(http.RedirectHandler("/elsewhere", http.StatusTemporaryRedirect))
	defer redirect.Close()
	const transit = "hashivault://k"
	aws := "awskms://alias/k?region=eu-west-2&endpoint="
	for name, c := range map[string]struct {
		url, want string
		env       map[string]string
		mayPass   bool
	}{
		"another server":   {transit, "check VAULT_ADDR", map[string]string{"VAULT_ADDR": page.URL}, false},
		"redirect":         {transit, "redirects are not followed", map[string]string{"VAULT_ADDR": redirect.URL}, false},
		"https for http":   {transit, "HTTP", map[string]string{"VAULT_ADDR": strings.Replace(page.URL, "http", "https", 1)}, false},
		"no token file":    {transit, "no such file", map[string]string{"VAULT_TOKEN": "", "VAULT_TOKEN_FILE": t.TempDir() + "/none"}, true},
		"malformed region": {"awskms://alias/k?region=eu_west", "not a region", nil, false},
		"not AWS":          {aws + page.URL, "deserialization", nil, true},
		"no credentials":   {aws + cloud.URL, "no credentials", map[string]string{"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}, true},
	} {
		t.Run(name, func(t *testing.T) {
			for _, name := range []string{
				"VAULT_TOKEN_FILE", "VAULT_KUBERNETES_ROLE", "VAULT_CACERT", "AWS_WEB_IDENTITY_TOKEN_FILE",
				"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI",
			} {
				t.Setenv(name, "")
			}
			t.Setenv("VAULT_ADDR", page.URL)
			t.Setenv("VAULT_TOKEN", "t")
			for name, value := range c.env {
				t.Setenv(name, value)
			}
			key, err := parse(c.url, cloud)
			if err != nil {
				t.Fatal(err)
			}
			_, err = key.Encrypt(t.Context(), crypto.SecretString("x"))
			if err == nil || errors.Is(err, ErrUnavailable) || errors.Is(err, ErrMisconfigured) != c.mayPass ||
				!strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want a mistake with %q that may pass: %t", err, c.want, c.mayPass)
			}
		})
	}
}

func TestKMSNetworkErrorsAreClassifiedAsOutagesOrMisconfigurations(t *testing.T) {
	for _, c := range []struct{ cause, want error }{
		{&net.DNSError{IsNotFound: true}, ErrMisconfigured},
		{&net.DNSError{IsTimeout: true}, ErrUnavailable},
		{&transport.ProxyError{Status: http.StatusBadGateway}, ErrUnavailable},
		{&transport.ProxyError{Status: http.StatusProxyAuthRequired}, nil},
	} {
		err := new(Key).failure("decrypt", c.cause)
		if errors.Is(err, ErrMisconfigured) != (c.want == ErrMisconfigured) || errors.Is(err, ErrUnavailable) != (c.want == ErrUnavailable) {
			t.Errorf("%#v: got %v, want %v", c.cause, err, c.want)
		}
	}
}

func TestParseRefusesInvalidKeyURLs(t *testing.T) {
	t.Setenv("VAULT_ADDR", "")
	for url, want := range map[string]string{
		"vault://k":                            "scheme is not supported",
		"awskms://":                            "write awskms://KEY_ID",
		"awskms://arn:aws:kms:r:1:key/k":       "awskms:///ARN",
		"awskms://k?regoin=x":                  `"regoin" is not supported`,
		"awskms://k?endpoint=localhost:8080":   "endpoint is not a URL",
		"gcpkms://projects/p":                  "write gcpkms://projects/PROJECT",
		"azurekeyvault://other.example/keys/k": "write azurekeyvault://",
		"hashivault://transit/k":               "?engine=MOUNT",
		"hashivault://k?engine=../sys":         "?engine=MOUNT",
		"hashivault://user:canary@k":           "without credentials",
		"hashivault://k":                       "VAULT_ADDR is not set",

		"azurekeyvault://v.vault.azure.net/keys/k?algorithm=RSA1_5": "use RSA-OAEP-256",
	} {
		if _, err := Parse(url); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s: got %v, want %q", url, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{"awskms://alias/k?context_a=b", "gcpkms://" + gcpKeyName, "awskms:/k", "file:///k", "./a://b"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if key, err := Parse(text); err == nil && (key.driver == nil || !IsURL(text)) {
			t.Errorf("Parse accepted %q, which names no service", text)
		}
	})
}
