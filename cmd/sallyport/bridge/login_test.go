package bridge

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestRelayRetriesOnceWithANewTokenAfterStatus401(t *testing.T) {
	node := startScriptedNode(t, func(w http.ResponseWriter, r *http.Request, m message) {
		if r.Header.Get("Authorization") != "Bearer good" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		answerJSON(w, http.StatusOK, result(m, `{"protocolVersion":"2025-11-25"}`))
	})
	for name, test := range map[string]struct {
		// tokens are returned one by one each time the relay asks for a token. Once they run out, the sign-in fails.
		tokens []string
		want   string
		// asked lists the expected argument of each call to the login function: the token that the node has just
		// refused, or "" on the first call.
		asked []string
	}{
		"good":          {[]string{"good"}, `"result"`, []string{""}},
		"renewed":       {[]string{"old", "good"}, `"result"`, []string{"", "old"}},
		"refused twice": {[]string{"old", "older", "good"}, "refused the token", []string{"", "old"}},
		"none":          {nil, `"code":1102,"message":"sign in"`, []string{""}},
		"none any more": {[]string{"old"}, `"code":1102,"message":"sign in"`, []string{"", "old"}},
	} {
		t.Run(name, func(t *testing.T) {
			var asked []string
			login := func(_ context.Context, refused crypto.Secret) (crypto.Secret, error) {
				asked = append(asked, refused.ExposeString())
				if len(asked) > len(test.tokens) {
					return crypto.Secret{}, errors.New("sign in")
				}
				return crypto.SecretString(test.tokens[len(asked)-1]), nil
			}
			var out strings.Builder
			err := Run(t.Context(), Config{
				Nodes: []Node{{URL: node.URL + "/mcp", Login: login, Transport: http.DefaultTransport}},
				In:    strings.NewReader(`{"jsonrpc":"2.0","id":1,"method":"initialize","params":{}}`),
				Out:   &out, Logger: slog.New(slog.DiscardHandler),
			})
			if err != nil || !strings.Contains(out.String(), test.want) || !slices.Equal(asked, test.asked) {
				t.Errorf("output = %s (err %v), new tokens requested after %q; want %s and %q", &out, err, asked, test.want, test.asked)
			}
		})
	}
}
