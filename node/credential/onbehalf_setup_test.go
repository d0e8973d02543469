package credential

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestWrongSetupAtEntraIsExplainedInsteadOfAskingForASignIn(t *testing.T) {
	const (
		forGraph  = `{"error":"invalid_grant","error_description":"AADSTS50013: Assertion failed signature validation.","error_codes":[50013]}`
		expired   = `{"error":"invalid_grant","error_description":"AADSTS500133: Assertion is not within its valid time range."}`
		noConsent = `{"error":"invalid_grant","error_description":"AADSTS65001: The user or administrator has not consented.",` +
			`"error_codes":[65001],"suberror":"consent_required"}`
	)
	for name, test := range map[string]struct {
		refusal    string
		addedScope string // a scope that is added to the identity provider after the sign-in
		wantSignIn bool
		wantAdvice string
	}{
		"token for Graph":              {refusal: forGraph, wantAdvice: "spec.scopes of the identity provider"},
		"sign-in from before the fix":  {refusal: forGraph, addedScope: "api://gateway/access", wantSignIn: true, wantAdvice: "spec.scopes"},
		"expired token":                {refusal: expired, wantSignIn: true, wantAdvice: "AADSTS500133"},
		"no consent":                   {refusal: noConsent, wantAdvice: "grant admin consent"},
		"consent that a user can give": {refusal: noConsent, addedScope: "api://gateway/.default", wantSignIn: true, wantAdvice: "admin consent"},
	} {
		t.Run(name, func(t *testing.T) {
			f, s := newFixture(t), newBothServers(t)
			u := f.putOnBehalfUpstream(s, raftfsm.GrantJWTBearerOBO, nil)
			f.signIn(s, "s1", IdentityTokens{Access: crypto.SecretString("ann's")}, "", time.Now().Add(time.Hour))
			if test.addedScope != "" {
				p, _ := f.store.Read().IdentityProvider("corp")
				changed := *p
				changed.Scopes = []string{test.addedScope}
				f.must(&raftfsm.PutIdentityProvider{Provider: changed})
			}
			s.setTokenHandler(func(url.Values) (int, string) { return 400, test.refusal })
			if _, err := f.Credential(t.Context(), u, ann); err == nil || errors.Is(err, ErrConnect) != test.wantSignIn {
				t.Fatalf("Credential = %v, want an error that asks for a sign-in: %t", err, test.wantSignIn)
			}
			f.awaitState("the advice in the upstream's last error", func() bool {
				now, _ := f.store.Read().Upstream(u.Name)
				return now.LastError != nil && strings.Contains(now.LastError.Message, test.wantAdvice)
			})
			if !test.wantSignIn {
				f.awaitState("the advice in the upstream's condition", func() bool {
					_, problem := SharedFailure(f.store.Read(), u)
					return strings.Contains(problem, test.wantAdvice)
				})
			}
		})
	}
}

func TestRefusedTokenExchangeAsksForANewSignInOnlyIfThatCouldHelp(t *testing.T) {
	const blocked = `{"error":"invalid_grant","error_description":"AADSTS53003: Access has been blocked."}`
	for name, test := range map[string]struct {
		refusal    string
		age        time.Duration
		wantSignIn bool
	}{
		"fresh":       {refusal: blocked},
		"old":         {refusal: blocked, age: 2 * freshSignInAge, wantSignIn: true},
		"interaction": {refusal: `{"error":"interaction_required","error_description":"AADSTS50076"}`, wantSignIn: true},
		"claims":      {refusal: `{"error":"invalid_grant","error_description":"AADSTS50076","claims":"{}"}`, wantSignIn: true},
	} {
		t.Run(name, func(t *testing.T) {
			f, s := newFixture(t), newBothServers(t)
			u := f.putOnBehalfUpstream(s, raftfsm.GrantJWTBearerOBO, nil)
			f.loginTime = time.Now().Add(-test.age).UnixMilli()
			f.signIn(s, "s1", IdentityTokens{Access: crypto.SecretString("ann's")}, "", time.Now().Add(time.Hour))
			s.setTokenHandler(func(url.Values) (int, string) { return 400, test.refusal })
			for _, when := range []string{"at first", "later"} {
				_, err := f.Credential(t.Context(), u, ann)
				if errors.Is(err, ErrConnect) != test.wantSignIn || !strings.Contains(RefusalOf(err), "AADSTS") {
					t.Errorf("%s, Credential = %v, want the provider's reason, and a request for a sign-in: %t", when, err, test.wantSignIn)
				}
				if reason := reasonOf(err); reason != "" {
					t.Errorf("%s, the refusal of one user counts as the upstream's failure %q, want none", when, reason)
				}
				f.clock.Add(int64(2 * freshSignInAge))
			}
		})
	}
}

// awaitState polls until the function isReached returns true, for at most a minute. Tests use it to wait for the Manager's background work.
func (f *fixture) awaitState(what string, isReached func() bool) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	for range retry.Poll(ctx, time.Millisecond) {
		if isReached() {
			return
		}
	}
	f.t.Fatalf("timed out waiting for %s", what)
}

func TestTokenEndpointErrorIsReportedWithEchoedSecretsMasked(t *testing.T) {
	const subjectToken = "Wq81zL0pPx7aYt3mKd52"
	f, s := newFixture(t), newBothServers(t)
	var log strings.Builder
	f.log = slog.New(slog.NewTextHandler(&log, nil))
	u := f.putOnBehalfUpstream(s, raftfsm.GrantJWTBearerOBO, nil)
	f.signIn(s, "s1", IdentityTokens{Access: crypto.SecretString(subjectToken)}, "", time.Now().Add(time.Hour))
	s.setTokenHandler(func(form url.Values) (int, string) {
		return 400, `{"error":"invalid_grant","error_description":"blocked: ` + form.Get("assertion") + `","trace":"other member"}`
	})
	_, err := f.Credential(t.Context(), u, ann)
	f.awaitState("the upstream's last error", func() bool {
		u, _ = f.store.Read().Upstream(u.Name)
		return u.LastError != nil
	})
	for place, text := range map[string]string{"refusal": RefusalOf(err), "log": log.String(), "last error": u.LastError.Message} {
		if !strings.Contains(text, "blocked: ***") || strings.Contains(text, subjectToken[:8]) || strings.Contains(text, "other member") {
			t.Errorf("the %s is %q, want only the description, with the token masked", place, text)
		}
	}
}
