package login

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

func TestSignInReportsWhenItsRefreshTokenExpires(t *testing.T) {
	f := newFixture(t)
	f.provider.Put(oauthtest.Token, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		plain := httptest.NewRecorder()
		f.provider.ServeToken(plain, r)
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(bytes.Replace(plain.Body.Bytes(), []byte("{"), []byte(`{"refresh_expires_in":2592000,`), 1))
	}))
	granted := make(chan Granted, 1)
	f.sealTokens = func(g Granted) (*SealedTokens, error) {
		granted <- g
		return nil, nil
	}
	outcome := f.signIn(f.browser)
	if len(granted) == 0 {
		t.Fatalf("the sign-in kept no tokens: %s", outcome)
	}
	if left := time.Until((<-granted).RefreshExpires); left.Round(time.Hour) != 30*24*time.Hour {
		t.Errorf("the refresh token expires in %s, want 30 days", left)
	}
}
