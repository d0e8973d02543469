package credential

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A user who already has a connected account connects it again, and the token endpoint misbehaves. The stored credential must keep working,
// unless the response has a usable new token.
func TestBadCodeExchangeResponsesKeepTheExistingCredential_Long(t *testing.T) {
	for name, c := range map[string]struct {
		answer http.HandlerFunc
		kind   error // the expected error, or nil if connecting succeeds
		says   string
		token  string        // the token that calls use afterwards, or empty for the old one
		scope  string        // the stored scope, or empty for the requested one
		life   time.Duration // the token's lifetime, or 0 if it is unknown
		reuses bool          // whether the credential is expected to keep its previous refresh token
		// stray is a token that the gateway receives but cannot use. It must be revoked, but only after the user's working credential is gone.
		stray string
	}{
		"late":               {answer: late, kind: ErrServer, says: "outcome of the token request is unknown"},
		"hangs up":           {answer: hangsUp, kind: ErrServer, says: "outcome of the token request is unknown"},
		"twice":              {answer: twice, token: "once-0", life: time.Hour},
		"HTML":               {answer: html, kind: ErrServer, says: "not"},
		"empty":              {answer: respondWith(200, ``), kind: ErrServer, says: "unknown"},
		"endless":            {answer: respondWith(200, `{"access_token":"`+strings.Repeat("x", 2<<20)), kind: ErrServer, says: "unknown"},
		"without expires_in": {answer: respondWith(200, `{"access_token":"t","token_type":"Bearer","refresh_token":"r"}`), token: "t"},
		"negative lifetime": {
			answer: respondWith(200, `{"access_token":"t","token_type":"Bearer","refresh_token":"r","expires_in":-5}`), token: "t",
		},
		"lifetime of zero": {answer: respondWith(200, `{"access_token":"t","token_type":"Bearer","expires_in":0}`), token: "t", reuses: true},
		"huge lifetime": {
			answer: respondWith(200, `{"access_token":"t","token_type":"Bearer","refresh_token":"r","expires_in":1e300}`), token: "t",
			life: 3650 * 24 * time.Hour,
		},
		"shorter scope": {
			answer: respondWith(200, `{"access_token":"t","token_type":"Bearer","refresh_token":"r","expires_in":60,"scope":"read"}`), token: "t",
			life: time.Minute, scope: "read",
		},
		"no refresh token": {
			answer: respondWith(200, `{"access_token":"t","token_type":"Bearer","expires_in":60}`), token: "t", life: time.Minute, reuses: true,
		},
		"307": {answer: redirects, kind: ErrServer, says: "redirect"},
		"500": {answer: respondWith(500, `{}`), kind: ErrServer, says: "500"},
		"other token type": {
			answer: respondWith(200, `{"access_token":"t","token_type":"mac","refresh_token":"lost"}`),
			kind:   ErrServer, says: "bearer", stray: "lost",
		},
		"header in the token": {
			answer: respondWith(200, `{"access_token":"a\r\nX-Evil: 1","token_type":"Bearer"}`), kind: ErrServer, says: "header cannot carry",
		},
		"refuses the code": {
			answer: respondWith(400, `{"error":"invalid_grant","error_description":"it is too old"}`), kind: ErrCode,
			says: `invalid_grant: "it is too old"`,
		},
		"refuses with 200": {answer: respondWith(200, `{"error":"invalid_grant"}`), kind: ErrCode, says: "invalid_grant"},
		"code of its own":  {answer: respondWith(400, `{"error":"vendor_error"}`), kind: ErrCode, says: "vendor_error"},
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			u := f.setUpAccounts(a)
			before := f.connect()
			f.shortenTokenTimeout(u)
			a.setTokenHandler(c.answer)
			err := f.finish(f.begin())
			if !isOne(err, c.kind) || (err != nil && (!strings.Contains(err.Error(), c.says) || strings.Contains(err.Error(), "canary"))) {
				t.Fatalf("got %v, want %v and %q", err, c.kind, c.says)
			}
			if asked := a.tokenRequests(); len(asked) != 1 || asked[0].Get("code") != "code" || asked[0].Get("resource") != u.URL || a.strays != 0 {
				t.Errorf("token requests = %v and %d to other addresses, want one with the code and the resource", asked, a.strays)
			}
			if left := f.outbox.Entries(); len(left) != 0 {
				t.Errorf("the outbox holds %+v, want it empty", left)
			}
			now := f.annsAccount()
			if c.kind != nil {
				if now.Generation != before.Generation || len(now.RefreshHash) == 0 {
					t.Errorf("the existing credential became %+v, want it unchanged", now)
				}
				f.checkToken(u, "access-1")
				if left := f.sendRevocations(); (len(left) > 0) != (c.stray != "") || len(a.revokedTokens()) > 0 {
					t.Errorf("pending revocations = %+v, revoked = %q; want only the stray token %q pending", left, a.revokedTokens(), c.stray)
				}
				f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeCredential, Subject: now.ID}})
				f.clock.Add(int64(2 * finishTimeout))
				if left := f.sendRevocations(); len(left) > 0 || slices.Contains(a.revokedTokens(), c.stray) != (c.stray != "") {
					t.Errorf("pending revocations = %+v, revoked = %q, want %q", left, a.revokedTokens(), c.stray)
				}
				return
			}
			f.checkToken(u, c.token)
			if c.scope == "" {
				c.scope = "read write"
			}
			if now.Scope != c.scope || slices.Equal(now.RefreshHash, before.RefreshHash) != c.reuses || (now.ExpireTime == 0) != (c.life == 0) {
				t.Errorf("got %+v, want scope %q, previous refresh token: %t, lifetime %s", now, c.scope, c.reuses, c.life)
			}
			if life := time.UnixMilli(now.ExpireTime).Sub(time.UnixMilli(now.ObtainTime)); c.life != 0 &&
				(life > c.life || life < c.life-time.Minute/2) {
				t.Errorf("token lifetime = %s, want %s", life, c.life)
			}
			if now.RefreshTime == 0 {
				t.Error("no refresh is scheduled, want one")
			}
		})
	}
}

// The upstream rejects an access token, so the gateway refreshes it, and the token endpoint misbehaves. The gateway may send the same
// refresh token again only if the response shows that the token was not used up.
func TestBadRefreshResponsesKeepTheOldAccessToken_Long(t *testing.T) {
	for name, c := range map[string]struct {
		answer http.HandlerFunc
		state  raftfsm.CredentialState // the expected state, or empty for active
		says   string                  // text expected in Credential.Problem, or empty if the refresh succeeds
		token  string                  // the token that calls use afterwards, or empty for the old one
		scope  string                  // the stored scope, or empty if it is unchanged
		next   string                  // the refresh token that is sent next, or empty if there is none
		life   time.Duration
	}{
		"late":               {answer: late, state: raftfsm.CredentialUncertain, says: "unknown"},
		"hangs up":           {answer: hangsUp, state: raftfsm.CredentialUncertain, says: "unknown"},
		"twice":              {answer: twice, token: "once-0", next: "refresh-once-0", life: time.Hour},
		"HTML":               {answer: html, state: raftfsm.CredentialUncertain, says: "unknown"},
		"307":                {answer: redirects, state: raftfsm.CredentialUncertain, says: "redirect"},
		"500":                {answer: respondWith(500, `{}`), state: raftfsm.CredentialUncertain, says: "500"},
		"error of its own":   {answer: respondWith(400, `{"error":"vendor_error"}`), state: raftfsm.CredentialUncertain, says: "vendor_error"},
		"without expires_in": {answer: respondWith(200, `{"access_token":"t","token_type":"Bearer","refresh_token":"r"}`), token: "t", next: "r"},
		"negative lifetime": {
			answer: respondWith(200, `{"access_token":"t","token_type":"Bearer","refresh_token":"r","expires_in":-5}`), token: "t", next: "r",
		},
		"header in the token": {
			answer: respondWith(200, `{"access_token":"a\r\nX-Evil: 1","token_type":"Bearer","refresh_token":"r"}`), next: "r", life: time.Hour,
		},
		"no access token": {answer: respondWith(200, `{"token_type":"Bearer","refresh_token":"r"}`), next: "r", life: time.Hour},
		"nothing at all": {
			answer: respondWith(200, `{"access_token":"","token_type":"Bearer"}`), state: raftfsm.CredentialUncertain, says: "no access token",
		},
		"huge lifetime": {
			answer: respondWith(200, `{"access_token":"t","token_type":"Bearer","refresh_token":"r","expires_in":1e300}`), token: "t", next: "r",
			life: 3650 * 24 * time.Hour,
		},
		"shorter scope": {
			answer: respondWith(200, `{"access_token":"t","token_type":"Bearer","refresh_token":"r","expires_in":60,"scope":"less"}`), token: "t",
			next: "r", scope: "less", life: time.Minute,
		},
		"no refresh token": {
			answer: respondWith(200, `{"access_token":"t","token_type":"Bearer","expires_in":60}`), token: "t", next: "refresh-1", life: time.Minute,
		},
		"dead":           {answer: respondWith(400, `{"error":"invalid_grant"}`), state: raftfsm.CredentialEnded, says: "invalid_grant"},
		"dead with 200":  {answer: respondWith(200, `{"error":"invalid_grant"}`), state: raftfsm.CredentialEnded, says: "invalid_grant"},
		"client refused": {answer: respondWith(401, `{"error":"invalid_client"}`), says: "invalid_client", next: "refresh-1", life: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			u := f.setUpAccounts(a)
			before := f.connect()
			f.shortenTokenTimeout(u)
			a.setTokenHandler(c.answer)
			old, err := f.Credential(t.Context(), u, ann)
			if err != nil {
				t.Fatal(err)
			}
			_, refused := f.Rejected(t.Context(), u, ann, old)
			if (refused == nil) != (c.says == "") {
				t.Errorf("refresh after the rejection = %v, want an error that contains %q", refused, c.says)
			}
			asked, times := a.tokenRequests(), 1
			if c.says != "" && c.next != "" {
				// Expect at least two token requests: the failure did not use up the refresh token, so the gateway retries while the call waits.
				times = max(2, len(asked))
			}
			if len(asked) != times || asked[0].Get("refresh_token") != "refresh-1" || asked[0].Get("resource") != u.URL || a.strays != 0 {
				t.Fatalf("token requests = %v and %d to other addresses, want %d with the refresh token and the resource", asked, a.strays, times)
			}
			if c.state == "" {
				c.state = raftfsm.CredentialActive
			}
			now := f.annsAccount()
			if now.State != c.state || !strings.Contains(now.Problem, c.says) || strings.Contains(now.Problem, "canary") || (c.says == "" &&
				now.Generation != before.Generation+1) {
				t.Errorf("credential is %s in generation %d with problem %q, want %s with %q", now.State, now.Generation, now.Problem, c.state, c.says)
			}
			if c.token == "" {
				c.token = "access-1"
			}
			if c.state == raftfsm.CredentialEnded {
				if _, err := f.Credential(t.Context(), u, ann); !isOne(err, ErrConnect) {
					t.Errorf("Credential after the grant ended = %v, want ErrConnect", err)
				} else if refusal := RefusalOf(err); !strings.Contains(refusal, "the token endpoint refused") {
					t.Errorf("the refusal after the grant ended is %q, want the token endpoint's answer", refusal)
				}
				return
			}
			f.checkToken(u, c.token)
			if c.scope == "" {
				c.scope = "read"
			}
			if life := time.Until(time.UnixMilli(now.ExpireTime)); now.Scope != c.scope ||
				(now.ExpireTime == 0) != (c.life == 0 && c.state == raftfsm.CredentialActive) || (c.life != 0 && (life > c.life ||
				life < c.life-time.Minute)) {
				t.Errorf("scope = %q, lifetime = %s; want %q, %s", now.Scope, life, c.scope, c.life)
			}
			a.setTokenHandler(nil)
			// Advance the clock beyond the backoff that follows a failed refresh.
			f.clock.Store(int64(2 * time.Second))
			err = f.refresh.Renew(t.Context(), now.ID, now.Generation)
			var presented []string
			for _, form := range a.tokenRequests() {
				presented = append(presented, form.Get("refresh_token"))
			}
			want := []string{c.next}
			if c.next == "" {
				want = nil
			}
			if c.says != "" && c.state == raftfsm.CredentialActive {
				// The next refresh cannot be checked here. It is still in backoff, because the package refresh does not use the test's clock.
				return
			}
			if !slices.Equal(presented, want) || (err == nil) != (c.next != "") {
				t.Errorf("the next refresh sent %q (err %v), want %q", presented, err, want)
			}
		})
	}
}

// The token endpoint keeps returning a new refresh token but no access token. The gateway retries with each new refresh token, but one MCP
// call must cause at most four token requests.
func TestRefreshRetriesAreLimitedWhenResponsesLackAnAccessToken(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	u := f.setUpAccounts(a)
	f.connect()
	f.clock.Store(int64(2 * time.Hour))
	n := 0
	a.setTokenHandler(func(w http.ResponseWriter, r *http.Request) {
		n++
		respondWith(200, `{"token_type":"Bearer","refresh_token":"r`+strings.Repeat("i", n)+`"}`)(w, r)
	})
	if _, err := f.Credential(t.Context(), u, ann); err == nil || len(a.tokenRequests()) > 4 {
		t.Errorf("one call caused %d token requests (err %v), want at most 4 and an error", len(a.tokenRequests()), err)
	}
	last := ""
	for _, form := range a.tokenRequests() {
		if form.Get("refresh_token") == last {
			t.Errorf("the refresh token %q was sent twice", last)
		}
		last = form.Get("refresh_token")
	}
	a.setTokenHandler(nil)
	f.clock.Store(0)
	if err := f.refresh.Renew(t.Context(), "crm:user/"+ann, f.annsAccount().Generation); err != nil ||
		a.tokenRequests()[0].Get("refresh_token") != "r"+strings.Repeat("i", n) {
		t.Errorf("the next refresh sent %v (err %v), want the last salvaged refresh token", a.tokenRequests(), err)
	}
}
