package kubernetes

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"

	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestTokenReviewAcceptsOnlyShortLivedPodTokensOfTheExpectedServiceAccounts(t *testing.T) {
	var status atomic.Value
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct{ Spec struct{ Audiences []string } }
		if json.NewDecoder(r.Body).Decode(&in) != nil || !slices.Equal(in.Spec.Audiences, []string{"sallyport/ns/gw"}) ||
			r.Header.Get("Authorization") != "Bearer own" {
			w.WriteHeader(http.StatusForbidden)
		}
		fmt.Fprintf(w, `{"status":%s}`, status.Load())
	}))
	defer server.Close()
	r := &Release{name: "gw", namespace: "ns", dir: t.TempDir(), server: server.URL}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.CopyFS(r.dir, fstest.MapFS{apiTokenFile: {Data: []byte("own\n")}, apiCAFile: {Data: ca}}); err != nil {
		t.Fatal(err)
	}
	const claims = `{"iat":1000,"exp":1600}`
	const good = `{"authenticated":true,"audiences":["sallyport/ns/gw"],
		"user":{"username":"system:serviceaccount:ns:gw-voter","extra":{"authentication.kubernetes.io/pod-name":["gw-0"]}}}`
	for name, c := range map[string]struct{ old, new, want string }{
		"voter":              {"", "", "gw-0 voter <nil>"},
		"edge":               {"gw-voter", "gw-edge", "gw-0 edge <nil>"},
		"rejected":           {"true", "false", "not valid"},
		"no audience":        {`"sallyport/ns/gw"`, "", "not valid"},
		"other namespace":    {":ns:", ":other:", "may not join"},
		"other account":      {"gw-voter", "gw-backup", "may not join"},
		"user named voter":   {"system:serviceaccount:ns:gw-", "", "may not join"},
		"no pod":             {`"gw-0"`, "", "not bound to a pod"},
		"long-lived":         {"1600", "4600", "longer than ten minutes"},
		"never expires":      {"exp", "other", "longer than ten minutes"},
		"no time of issue":   {"iat", "other", "longer than ten minutes"},
		"claims are no JSON": {"1000", "", "not a service account JWT"},
	} {
		status.Store(strings.Replace(good, c.old, c.new, 1))
		encode := func(s string) string { return base64.RawURLEncoding.EncodeToString([]byte(s)) }
		token := encode(`{"alg":"RS256"}`) + "." + encode(strings.Replace(claims, c.old, c.new, 1)) + ".AAAA"
		if got := fmt.Sprintln(r.Review(t.Context(), crypto.SecretString(token))); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
