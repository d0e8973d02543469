package credential

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// withRegistration adds dynamic client registration to the fake authorization server. The client secrets that it issues expire after
// secretLife, or never if that is 0.
func (a *authority) withRegistration(t *testing.T, methods string, secretLife time.Duration) {
	var registered atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var asked struct {
			Method string `json:"token_endpoint_auth_method"`
		}
		_ = json.NewDecoder(r.Body).Decode(&asked)
		client := map[string]any{"client_id": fmt.Sprint("client-", registered.Add(1)), "token_endpoint_auth_method": asked.Method}
		if asked.Method != "none" {
			client["client_secret"] = "secret"
		}
		if asked.Method != "none" && secretLife > 0 {
			client["client_secret_expires_at"] = time.Now().Add(secretLife).Unix()
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusCreated)
		_ = json.NewEncoder(w).Encode(client)
	}))
	t.Cleanup(s.Close)
	a.metadata = fmt.Sprintf(`,"registration_endpoint":%q,"token_endpoint_auth_methods_supported":[%s]`, s.URL, methods)
}

// checkRefreshable checks that the gateway still has an OAuth client with which it can refresh ann's account.
func (f *fixture) checkRefreshable() {
	f.t.Helper()
	account := f.annsAccount()
	token := f.previousRefreshToken(f.store.Read(), account)
	if _, failure := (endpoint{f.Manager}).Refresh(f.t.Context(), account, token); failure != nil {
		f.t.Errorf("the refresh failed: %s", failure.Reason)
	}
}

func TestConnectedAccountsCanStillBeRefreshedAfterThePublicURLChanges(t *testing.T) {
	for name, prepare := range map[string]func(*authority){
		"dynamic":  func(a *authority) { a.withRegistration(t, `"client_secret_post"`, 0) },
		"document": func(a *authority) { a.metadata = `,"client_id_metadata_document_supported":true` },
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			prepare(a)
			f.setUpAccounts(a)
			f.putOAuthCRM(raftfsm.Upstream{URL: "https://crm.example/mcp", Issuer: a.URL, Scopes: []string{"read"}, Registration: name})
			old := f.connect().ClientID
			f.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://new.example"}})
			if next := f.begin().ClientID; next == old {
				t.Errorf("a new connection uses the client %s of the earlier address", next)
			}
			f.checkRefreshable()
		})
	}
}

func TestConnectedAccountIsNotUsedForAMistypedUpstreamURL(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	right := *f.setUpAccounts(a)
	f.connect()
	typo, until := right, time.Now().Add(time.Hour).UnixMilli()
	typo.URL = "https://typo.example/mcp"
	f.apply(&raftfsm.PutUpstream{Upstream: typo, AsideUntil: until})
	mistaken, _ := f.store.Read().Upstream("crm")
	if token := f.previousRefreshToken(f.store.Read(), f.annsAccount()); !token.Empty() {
		t.Error("a new connection would inherit the refresh token that is set aside")
	}
	f.checkToken(f.putOAuthCRM(right), "access-1")
	if _, err := f.Credential(t.Context(), mistaken, ann); !errors.Is(err, ErrNoCredential) {
		t.Errorf("Credential for the mistaken URL: err = %v, want ErrNoCredential", err)
	}
}
