package server

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestLeakSearchFindsCanarySecrets(t *testing.T) {
	t.Parallel()
	secret := "s3cr+t/%?value-of-some-length"
	c := canaries{"it": secret}
	for _, form := range []string{
		"x" + secret, url.QueryEscape(secret), hex.EncodeToString([]byte("a" + secret)),
		base64.StdEncoding.EncodeToString([]byte("user:" + secret)),
		base64.RawURLEncoding.EncodeToString([]byte("user" + secret + "behind")), strings.ToUpper(hex.EncodeToString([]byte(secret))),
	} {
		if _, _, found := c.find([]byte("{" + form + "}")); !found {
			t.Errorf("the leak search missed the secret in %s", form)
		}
	}
	if what, how, found := c.find([]byte("nothing of the kind")); found {
		t.Errorf("the leak search found %s (%s) in a text without secrets", what, how)
	}
}

// After successful and failed calls, the test searches for every secret in everything that the node wrote, sent to callers or would send
// to another node.
func TestSecretsDoNotLeak(t *testing.T) {
	t.Parallel()
	f := launch(t)
	const access, clientSecret, static = "access+canary/%41?token~one", "client+canary/%41?secret&one", "static+canary/%41?value=one"
	const second, parameter, inURL = "second+canary/%41?value=one", "parameter+canary/%41?value=one", "canary-in-the-url-0123456789"
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		if r.URL.Path == "/broken" {
			writeJSON(
				w, http.StatusBadRequest, `{"error":"`+password+`","error_description":"`+password+`","error_uri":"https://x.example/`+password+`"}`,
			)
			return
		}
		writeJSON(w, http.StatusOK, `{"access_token":"`+access+`","token_type":"Bearer","expires_in":3600}`)
	}))
	t.Cleanup(endpoint.Close)
	u := leakyUpstream(t)

	adminText, err := os.ReadFile(f.AdminTokenPath())
	if err != nil {
		t.Fatal(err)
	}
	admin := strings.TrimSpace(string(adminText))
	answers := &transcript{RoundTripper: f.protocols()["HTTP/2.0"]}
	operator := client.New(f.URL(), crypto.SecretString(admin), answers)
	for _, text := range []string{
		`{"apiVersion":"sallyport/v1","kind":"Upstream","metadata":{"name":"static"},"spec":{"url":"` + u.URL +
			`","credential":{"grant":"static","header":{"name":"X-Api-Key","value":"` + static + `"}}}}`,
		`{"apiVersion":"sallyport/v1","kind":"Upstream","metadata":{"name":"several"},"spec":{"url":"` + u.URL + `?key=` + inURL +
			`","credential":{"grant":"static",` +
			`"headers":[{"name":"X-Api-Key","value":"` + static + `"},{"name":"X-App","value":"` + second +
			`"}],"query":[{"name":"token","value":"` + parameter + `"}]}}}`,
		`{"apiVersion":"sallyport/v1","kind":"Upstream","metadata":{"name":"oauth"},"spec":{"url":"` + u.URL +
			`","credential":{"grant":"client_credentials","tokenURL":"` + endpoint.URL + `/token","clientID":"c","clientSecret":"` + clientSecret +
			`"}}}`,
		`{"apiVersion":"sallyport/v1","kind":"Upstream","metadata":{"name":"broken"},"spec":{"url":"` + u.URL +
			`","credential":{"grant":"client_credentials","tokenURL":"` + endpoint.URL + `/broken","clientID":"c","clientSecret":"` + clientSecret +
			`"}}}`,
	} {
		r, err := manifest.New("Upstream")
		if err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(text), r); err != nil {
			t.Fatalf("decode %s: %v", text, err)
		}
		if _, err := operator.Put(t.Context(), r, client.PutOptions{}); err != nil {
			t.Fatalf("applying the resource failed: %v", err)
		}
	}
	for _, upstream := range []string{"static", "several", "oauth", "broken"} {
		for _, tool := range []string{"works", "fails", "html", "redirect", "unauthorized", "forbidden", "badjson", "badevent", "cut"} {
			resp, body := f.do(answers, f.modern(upstream, "1", tool, "{}"))
			assertThat(
				t, "200 for "+upstream+"/"+tool+", with \"done\" only if the call works",
				resp.StatusCode == http.StatusOK && strings.Contains(body, `"done"`) == (tool == "works" && upstream != "broken"),
				body,
			)
		}
	}
	for _, path := range []string{
		"/v1/upstreams", "/v1/credentials", "/v1/tokens", "/v1/admin-tokens", "/v1/audit?limit=5000", "/v1/status",
		"/v1/upstreams/several", "/v1/upstreams/oauth", "/v1/nothing",
	} {
		r := f.request(http.MethodGet, "x", "", "Authorization", "Bearer "+admin)
		r.URL, err = url.Parse(f.URL() + path)
		assertThat(t, "a valid URL", err == nil)
		f.do(answers, r)
	}
	f.do(answers, f.modern("static", "1", "works", "{}", "Authorization", "Bearer "+admin))
	f.do(answers, f.modern("static", "1", "works", "{}", "Authorization", "Bearer "+f.token+"x"))
	for _, s := range u.got("tools/call") {
		if _, _, found := (canaries{"gateway token": f.token, "admin token": admin}).find([]byte(fmt.Sprint(s.Header, s.Body))); found {
			t.Fatalf("the caller's token reached the upstream: %v", s.Header)
		}
	}
	assertThat(
		t, "the upstream to have received the secrets",
		u.got("tools/call")[0].Header.Get("X-Api-Key") == static && strings.Contains(fmt.Sprint(lastHeaders(u)), access),
	)

	several := slices.IndexFunc(u.got("tools/call"), func(s *upstreamRequest) bool {
		query := s.URL.Query()
		return s.Header.Get("X-Api-Key") == static && s.Header.Get("X-App") == second && query.Get("token") == parameter &&
			query.Get("key") == inURL
	})
	assertThat(t, "one request with two secret headers and two secret parameters", several >= 0)

	places := map[string][]byte{"the answers": []byte(answers.all.String()), "the logs": []byte(f.logs.String())}
	resp, err := http.Get("http://" + f.OpsAddr().String() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	places["the metrics"], err = io.ReadAll(resp.Body)
	if err != nil || resp.Body.Close() != nil {
		t.Fatal(err)
	}
	var snapshot bytes.Buffer
	if err := f.cluster.State().Snapshot().Write(&snapshot); err != nil {
		t.Fatal(err)
	}
	places["a snapshot"] = snapshot.Bytes()
	f.stop()
	readFiles(t, f.cfg.DataDir, places)
	secrets := canaries{
		"access token": access, "client secret": clientSecret, "static value": static, "second value": second, "parameter": parameter,
		"key in the URL": inURL, "gateway token": f.token, "admin token": admin,
	}
	for place, data := range places {
		assertThat(t, "data to search in "+place, len(data) > 0 || strings.Contains(place, "lock") || strings.Contains(place, "reserve"))
		if what, how, found := secrets.find(data); found && filepath.Base(place) != adminTokenFile {
			t.Errorf("the %s leaks in %s (%s)", what, place, how)
		}
	}
	assertThat(t, "the audit log among the searched files", strings.Contains(fmt.Sprint(names(places)), "audit"), names(places))
}

func lastHeaders(u *scriptedUpstream) (out []http.Header) {
	for _, s := range u.got("tools/call") {
		out = append(out, s.Header)
	}
	return out
}
