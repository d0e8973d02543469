//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// giteaSettings is a template of Gitea's configuration. Its arguments are whether the tests run as root, the port, and the lifetime of
// access tokens. With INVALIDATE_REFRESH_TOKENS, Gitea refuses a refresh token that is sent twice. The template avoids Gitea's default RSA
// signing key, which would take seconds to generate.
const giteaSettings = `
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = %t
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = %[2]s
ROOT_URL = http://127.0.0.1:%[2]s/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = 30000
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[oauth2]
ACCESS_TOKEN_EXPIRATION_TIME = %d
INVALIDATE_REFRESH_TOKENS = true
JWT_SIGNING_ALGORITHM = ES256
`

const (
	giteaAdmin     = "operator"
	giteaLoginPath = "/user/login"
)

// gitea is a running Gitea, which is also an OpenID provider.
type gitea struct{ url string }

func startGitea(t *testing.T) *gitea {
	t.Helper()
	program, address := condaProgram(t, "gitea", "gitea"), testnode.FreeAddr()
	_, port, _ := strings.Cut(address, ":")
	settings := writeTemp(t, "app.ini", fmt.Sprintf(giteaSettings, os.Geteuid() == 0, port, tokenSeconds))
	env := []string{"GITEA_WORK_DIR=" + filepath.Dir(settings)}
	background(t, env, program, "--config", settings, "web").awaitListener(t, address)
	_, err := run(t, env, program, "--config", settings,
		"admin", "user", "create", "--admin", "--username", giteaAdmin, "--password", password, "--email", giteaAdmin+"@corp.example")
	if err != nil {
		t.Fatal(err)
	}
	return &gitea{url: "http://" + address}
}

// administer sends a request to Gitea's API as its administrator, and returns the body of the response.
func (g *gitea) administer(t *testing.T, method, path, body string) []byte {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, g.url+"/api/v1"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth(giteaAdmin, password)
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	response, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s %s got %s with %s (err %v), want success", method, path, resp.Status, response, err)
	}
	return response
}

func (g *gitea) addApplication(t *testing.T, name, redirectURI string) (id, secret string) {
	t.Helper()
	var client struct {
		ID     string `json:"client_id"`
		Secret string `json:"client_secret"`
	}
	body := fmt.Sprintf(`{"name":%q,"redirect_uris":[%q],"confidential_client":true}`, name, redirectURI)
	if err := json.Unmarshal(g.administer(t, http.MethodPost, "/user/applications/oauth2", body), &client); err != nil {
		t.Fatal(err)
	}
	return client.ID, client.Secret
}

// addUser creates a user at Gitea, and returns the numeric user id, which Gitea uses as the subject of tokens.
func (g *gitea) addUser(t *testing.T, login string) (subject string) {
	t.Helper()
	var user struct{ ID json.Number }
	body := fmt.Sprintf(`{"username":%q,"email":"%[1]s@corp.example","password":%q,"must_change_password":false}`, login, password)
	if err := json.Unmarshal(g.administer(t, http.MethodPost, "/admin/users", body), &user); err != nil {
		t.Fatal(err)
	}
	return user.ID.String()
}

func (g *gitea) deleteUser(t *testing.T, login string) {
	t.Helper()
	g.administer(t, http.MethodDelete, "/admin/users/"+login, "")
}

// revoke withdraws the signed-in user's authorization of an OAuth application, by pressing "Revoke" on Gitea's settings page.
func (g *gitea) revoke(t *testing.T, b *browser, application string) {
	t.Helper()
	settings, err := b.open(t.Context(), g.url+"/user/settings/applications")
	if err != nil {
		t.Fatal(err)
	}
	button := regexp.MustCompile(`(?s)>` + application + `<.*?data-url="([^"]+/revoke/\d+)"`).FindStringSubmatch(settings.body)
	if button == nil {
		t.Fatalf("%s cannot be revoked on %s", application, settings)
	}
	// The revocation needs a CSRF token, so the test borrows another form from the same page and changes its action.
	f, err := settings.form("/user/settings/applications")
	if err != nil {
		t.Fatal(err)
	}
	f.Action = button[1]
	if response, err := b.send(t.Context(), settings, f, url.Values{}); err != nil || response.status != http.StatusOK {
		t.Fatalf("the revocation got %v, %v; want status 200", response, err)
	}
}

// agreeAtGitea signs in if Gitea asks for that, and authorizes the application.
func (p *person) agreeAtGitea(ctx context.Context, at *page) (_ *page, err error) {
	if at.at.Path == giteaLoginPath {
		if at, err = p.browser.submit(ctx, at, giteaLoginPath, url.Values{"user_name": {p.login}, "password": {password}}); err != nil {
			return nil, err
		}
	}
	return p.browser.submit(ctx, at, "/login/oauth/grant", url.Values{"granted": {"true"}})
}
