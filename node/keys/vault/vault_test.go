package vault

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type env map[string]string

func (e env) get(name string) string { return e[name] }

func write(t *testing.T, file, text string) string {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// serve starts a TLS server, and returns a client that trusts it through VAULT_CACERT.
func serve(t *testing.T, e env, handler http.HandlerFunc) *Client {
	t.Helper()
	s := httptest.NewTLSServer(handler)
	t.Cleanup(s.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	e["VAULT_ADDR"], e["VAULT_CACERT"] = s.URL, write(t, filepath.Join(t.TempDir(), "ca"), string(ca))
	return New(e.get)
}

func TestInvalidConfigurationIsRefused(t *testing.T) {
	const local = "http://127.0.0.1:8200"
	for want, e := range map[string]env{
		"VAULT_ADDR is not set": {},
		"not a URL":             {"VAULT_ADDR": "vault:8200"},
		"unencrypted":           {"VAULT_ADDR": "http://vault.example"},
		"set exactly one":       {"VAULT_ADDR": local},
		"exactly one of":        {"VAULT_ADDR": local, "VAULT_TOKEN": "t", "VAULT_TOKEN_FILE": "f"},
		"not a mount path":      {"VAULT_ADDR": local, "VAULT_KUBERNETES_ROLE": "r", "VAULT_KUBERNETES_MOUNT": "../x"},
		"no PEM certificate":    {"VAULT_ADDR": local, "VAULT_TOKEN": "t", "VAULT_CACERT": os.DevNull},
	} {
		if err := New(e.get).Err(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", e, err, want)
		}
	}
}

func TestReadParsesBothKVVersionsAndReportsErrors(t *testing.T) {
	for name, c := range map[string]struct {
		status           int
		body, value, err string
	}{
		"version 2":      {200, `{"data":{"data":{"k":"canary"},"metadata":{"version":2}}}`, "canary", ""},
		"version 1":      {200, `{"data":{"k":"canary","data":"x"},"lease_duration":3600}`, "canary", ""},
		"not a string":   {200, `{"data":{"k":1}}`, "", ""},
		"missing":        {404, `{"errors":[]}`, "", ""},
		"deleted":        {404, `{"data":{"data":null,"metadata":{"version":2}}}`, "", ""},
		"404 of a proxy": {404, `default backend`, "", "answered 404"},
		"200 of a proxy": {200, `{"canary":1}`, "", "check VAULT_ADDR"},
		"denied":         {403, `{"errors":["permission denied"]}`, "", ErrDenied.Error()},
		"invalid token":  {403, `{"errors":["2 errors occurred:\n\t* permission denied\n\t* invalid token\n"]}`, "", "* invalid token"},
		"no engine":      {404, `{"errors":["no handler for route \"kv/data/crm\"."]}`, "", "no handler for route"},
		"without data/":  {404, `{"data":null,"warnings":["Invalid path for a versioned K/V secrets engine."]}`, "", "write data/ after"},
		"sealed":         {503, `{"errors":["Vault is sealed"]}`, "", "Vault is sealed"},
		"redirect":       {307, ``, "", "answered 307"},
		"dynamic":        {200, `{"lease_id":"db/creds/1","data":{"k":"canary"}}`, "", "dynamic secret"},
	} {
		values, err := serve(t, env{"VAULT_TOKEN": "t", "VAULT_NAMESPACE": "team"}, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/v1/kv/data/crm" || r.Header.Get("X-Vault-Token") != "t" || r.Header.Get("X-Vault-Namespace") != "team" {
				t.Errorf("%s: request for %s with %v, want the KV path with the token and namespace", name, r.URL, r.Header)
			}
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		}).Read(t.Context(), "kv/data/crm")
		got, text := values["k"].ExposeString(), fmt.Sprint(err)
		if got != c.value || (err == nil) != (c.err == "") || !strings.Contains(text, c.err) || strings.Contains(text, "canary") {
			t.Errorf("%s: Read = %q, %v, want %q and error %q, without secrets", name, got, err, c.value, c.err)
		}
	}
}

func TestSecretPathsAreResolvedAsInTheVaultCLI(t *testing.T) {
	for _, c := range []struct{ path, mount, version, want string }{
		{"kv/crm", "kv/", "2", "kv/data/crm"},
		{"kv/data/crm", "kv/", "2", "kv/data/crm"},
		{"kv/app/data/crm", "kv/", "2", "kv/data/app/data/crm"},
		{"team/kv/crm", "team/kv/", "2", "team/kv/data/crm"},
		{"team/kv/data/crm", "team/kv/", "2", "team/kv/data/crm"},
		{"namespace/kv/crm", "kv/", "2", "namespace/kv/data/crm"},
		{"old/crm", "old/", "1", "old/crm"},
		{"hidden/crm", "", "", "hidden/crm"},
	} {
		values, err := serve(t, env{"VAULT_TOKEN": "t"}, func(w http.ResponseWriter, r *http.Request) {
			switch at := strings.TrimPrefix(r.URL.Path, "/v1/"); {
			case at != "sys/internal/ui/mounts/"+c.path:
				fmt.Fprintf(w, `{"data":{"at":%q}}`, at)
			case c.mount == "":
				http.Error(w, `{"errors":["permission denied"]}`, http.StatusForbidden)
			default:
				fmt.Fprintf(w, `{"data":{"path":%q,"options":{"version":%q}}}`, c.mount, c.version)
			}
		}).Read(t.Context(), c.path)
		if got := values["at"].ExposeString(); got != c.want || err != nil {
			t.Errorf("%s was read at %q (error %v), want %q", c.path, got, err, c.want)
		}
	}
}

func echoToken(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(w, `{"data":{"token":%q}}`, r.Header.Get("X-Vault-Token"))
}

func wantToken(t *testing.T, c *Client, want string) {
	t.Helper()
	if values, err := c.Read(t.Context(), "kv/x"); err != nil || values["token"].ExposeString() != want {
		t.Errorf("got token %q, %v; want %q", values["token"].ExposeString(), err, want)
	}
}

func TestChangedTokenFileIsUsedForTheNextRequest(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	c := serve(t, env{"VAULT_TOKEN_FILE": file}, echoToken)
	for _, token := range []string{"first", "second"} {
		write(t, file, token+"\n")
		wantToken(t, c, token)
	}
}

func TestKubernetesLoginIsRepeatedAfterADenialUnlessTheTokenIsNew(t *testing.T) {
	var logins atomic.Int32
	jwt := write(t, filepath.Join(t.TempDir(), "jwt"), "a.b.c")
	c := serve(t, env{"VAULT_KUBERNETES_ROLE": "voter", "VAULT_KUBERNETES_TOKEN_FILE": jwt}, func(w http.ResponseWriter, r *http.Request) {
		var in map[string]string
		_ = json.NewDecoder(r.Body).Decode(&in)
		switch {
		case r.URL.Path == "/v1/auth/kubernetes/login" && in["role"] == "voter" && in["jwt"] == "a.b.c":
			fmt.Fprintf(w, `{"auth":{"client_token":"t%d","lease_duration":3600}}`, logins.Add(1))
		case r.URL.Path == "/v1/kv/x":
			echoToken(w, r)
		case r.URL.Path == "/v1/kv/denied":
			http.Error(w, `{"errors":["permission denied"]}`, http.StatusForbidden)
		default:
			http.Error(w, `{"errors":[]}`, http.StatusNotFound)
		}
	})
	wantToken(t, c, "t1")
	c.auth.obtained = c.auth.obtained.Add(-2 * reloginAfter)
	wantToken(t, c, "t1")
	// The first read that Vault denies must cause a new login. The second must not, because the client's Vault token is then still new.
	for range 2 {
		if _, err := c.Read(t.Context(), "kv/denied"); !errors.Is(err, ErrDenied) {
			t.Errorf("got %v, want a denial", err)
		}
		wantToken(t, c, "t2")
	}
	c.auth.lifetime, c.auth.mount = 0, "gone"
	if _, err := c.Read(t.Context(), "kv/x"); err == nil {
		t.Error("Read succeeded although the login failed, want an error so that the secret does not count as deleted")
	}
}

func FuzzValidPath(f *testing.F) {
	for _, seed := range []string{"kv/data/crm", "kv/../sys", "kv/%2e%2e/x", "kv//x", "kv/x?version=1", "kv/x#", "kv/", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if u, err := url.Parse("/v1/" + text); raftfsm.ValidVaultPath(text) && (err != nil || path.Clean(u.Path) != "/v1/"+text) {
			t.Errorf("ValidPath accepts %q, which resolves to another path", text)
		}
	})
}

func FuzzParseResponse(f *testing.F) {
	f.Add(200, []byte(`{"data":{"data":{"k":"v"},"metadata":{}}}`))
	f.Add(404, []byte(`{"errors":["a\nb"],"data":{"k":"v"}}`))
	f.Fuzz(func(t *testing.T, status int, body []byte) {
		r, err := parseResponse(status, body)
		values, _ := r.values()
		if (err == nil && status != http.StatusOK) || (err != nil && (len(values) > 0 || strings.Contains(err.Error(), "\n"))) {
			t.Errorf("status %d gives %d values and %v, want success only for 200, and otherwise a one-line error without values",
				status, len(values), err)
		}
	})
}
