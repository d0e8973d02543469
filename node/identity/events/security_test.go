package events

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	caep = openIDEvents + "caep/event-type/"
	risc = openIDEvents + "risc/event-type/"
)

func (f *fixture) push(node *Server, raw string) *httptest.ResponseRecorder {
	f.t.Helper()
	return f.post(node.Events, "application/secevent+jwt", "", raw)
}

// event returns a security event token in the format of the final Shared Signals standards.
func (f *fixture) event(kind string, subject, payload any) string {
	f.t.Helper()
	if payload == nil {
		payload = map[string]any{}
	}
	return f.provider.Sign("secevent+jwt", map[string]any{
		"iss": f.provider.Issuer(), "jti": fmt.Sprint(kind, subject, payload, f.clock.Load()), "iat": f.clock.Load(),
		"aud": publicURL + "/idp/corp/events",
		"txn": "8675309", "sub_id": subject, "events": map[string]any{kind: payload},
	})
}

func initiatedBy(entity string) map[string]any { return map[string]any{"initiating_entity": entity} }

func credentialChange(entity, change, credential string) map[string]any {
	return map[string]any{"initiating_entity": entity, "change_type": change, "credential_type": credential}
}

func email(address string) map[string]any { return map[string]any{"format": "email", "email": address} }

func TestSecurityEventsAreAcceptedInEachProvidersFormat(t *testing.T) {
	f := newFixture(t)
	f.configure(func(p *raftfsm.IdentityProvider) {
		p.EventAudiences = []string{"https://sp.example.com/caep", "sallyport"}
	})
	for name, c := range map[string]struct{ payload, want string }{
		"Okta, session revoked": {`{
			"iss": "ISSUER", "jti": "24c63fb56e5a2d77a6b512616ca9fa24", "iat": 1615305159, "aud": "https://sp.example.com/caep",
			"events": {"https://schemas.openid.net/secevent/caep/event-type/session-revoked": {
				"subject": {"user": {"format": "iss_sub", "iss": "ISSUER", "sub": "alice"}},
				"reason_admin": {"en": "Policy Violation: C076E822"}, "reason_user": {"en": "This device is no longer compliant."},
				"event_timestamp": 1615304991643
			}}}`, ""},
		"Okta, second factor updated": {`{
			"iss": "ISSUER", "jti": "set-07efd930f0977e4fcc1149a733ce7f77", "iat": 1615305159, "aud": "https://sp.example.com/caep",
			"events": {"https://schemas.openid.net/secevent/caep/event-type/credential-change": {
				"subject": {"format": "iss_sub", "iss": "ISSUER", "sub": "alice"}, "credential_type": "DUO_SECURITY", "change_type": "update",
				"friendly_name": "DUO_SECURITY", "initiating_entity": "user", "reason_admin": {"en": "Update factor for user"},
				"event_timestamp": 1615304991643
			}}}`, ""},
		"Okta, all factors reset": {`{
			"iss": "ISSUER", "jti": "set-07efd930f0977e4fcc1149a733ce7f76", "iat": 1615305159, "aud": "https://sp.example.com/caep",
			"events": {"https://schemas.openid.net/secevent/caep/event-type/credential-change": {
				"subject": {"format": "iss_sub", "iss": "ISSUER", "sub": "alice"}, "credential_type": "ALL_FACTORS", "change_type": "revoke",
				"friendly_name": "ALL_FACTORS", "initiating_entity": "user", "event_timestamp": 1615304991643
			}}}`, "user corp#alice"},
		"Okta, credential change": {`{
			"iss": "ISSUER", "jti": "set-07efd930f0977e4fcc1149a733ce7f78", "iat": 1615305159, "aud": "https://sp.example.com/caep",
			"events": {"https://schemas.openid.net/secevent/caep/event-type/credential-change": {
				"subject": {"format": "iss_sub", "iss": "ISSUER", "sub": "alice"}, "credential_type": "password", "change_type": "revoke",
				"friendly_name": "PASSWORD_AS_FACTOR", "initiating_entity": "user", "reason_admin": {"en": "User update password for Okta"},
				"event_timestamp": 1615304991643
			}}}`, "user corp#alice"},
		"Google": {`{
			"iss": "ISSUER", "aud": "sallyport", "iat": 1508184845, "jti": "756E69717565206964656E746966696572",
			"events": {"https://schemas.openid.net/secevent/risc/event-type/account-disabled": {
				"subject": {"subject_type": "iss-sub", "iss": "ISSUER", "sub": "alice"}, "reason": "hijacking"
			}}}`, "user corp#alice"},
		"final": {`{
			"iss": "ISSUER", "jti": "756E69717565206964656E746966696573", "iat": 1615305159,
				"aud": ["https://sp.example.com/caep"], "txn": "8675309",
			"sub_id": {"format": "complex", "session": {"format": "opaque", "id": "s1"},
				"user": {"format": "iss_sub", "iss": "ISSUER", "sub": "alice"}},
			"events": {"https://schemas.openid.net/secevent/caep/event-type/session-revoked": {
				"initiating_entity": "policy", "reason_admin": {"en": "Landspeed Policy Violation: C076E82F"}, "event_timestamp": 1615304991
			}}}`, "session corp#s1, user corp#alice"}, // The gateway does not know the revoked session s1, so it revokes the whole user too.
	} {
		t.Run(name, func(t *testing.T) {
			raw := f.provider.Sign("secevent+jwt", strings.ReplaceAll(c.payload, "ISSUER", f.provider.Issuer()))
			var want []string
			if c.want != "" {
				want = strings.Split(c.want, ", ")
			}
			f.want(f.push(f.Server, raw), http.StatusAccepted, want...)
			f.want(f.push(f.Server, raw), http.StatusAccepted)
		})
	}
}

func TestEachSecurityEventTypeHasItsExpectedEffect(t *testing.T) {
	f := newFixture(t)
	alice := "user corp#alice"
	for _, c := range []struct {
		kind    string
		payload map[string]any
		want    []string
	}{
		{kind: caep + "session-revoked"},
		{kind: caep + "session-revoked", payload: initiatedBy("admin"), want: []string{alice}},
		{kind: caep + "session-revoked", payload: initiatedBy("policy"), want: []string{alice}},
		{kind: caep + "credential-change", payload: credentialChange("user", "delete", "phone-sms")},
		{kind: caep + "credential-change", payload: credentialChange("admin", "update", "phone-sms"), want: []string{alice}},
		{kind: caep + "credential-change", payload: credentialChange("user", "update", "password"), want: []string{alice}},
		{kind: caep + "credential-change", payload: map[string]any{"change_type": "create"}},
		{kind: caep + "credential-change", payload: map[string]any{"change_type": "update"}, want: []string{alice}},
		{kind: caep + "credential-change", payload: map[string]any{"change_type": "delete"}, want: []string{alice}},
		{kind: caep + "assurance-level-change", payload: map[string]any{"change_direction": "decrease"}, want: []string{alice}},
		{kind: caep + "assurance-level-change", payload: map[string]any{"change_direction": "increase"}},
		{kind: caep + "device-compliance-change", payload: map[string]any{"current_status": "not-compliant"}},
		{kind: risc + "account-purged", want: []string{alice}},
		{kind: risc + "sessions-revoked", want: []string{alice}},
		{kind: risc + "credential-compromise", want: []string{alice}},
		{kind: risc + "account-credential-change-required", want: []string{alice}},
		{kind: openIDEvents + "oauth/event-type/tokens-revoked", want: []string{alice}},
		{kind: openIDEvents + "ssf/event-type/verification", payload: map[string]any{"state": "alice's state"}},
		{kind: openIDEvents + "ssf/event-type/stream-updated", payload: map[string]any{"status": "paused"}},
		{kind: "https://other.example/event", payload: map[string]any{"change_type": 1}},
	} {
		t.Run(c.kind, func(t *testing.T) {
			subject := map[string]any{"format": "opaque", "id": "alice"}
			f.want(f.push(f.Server, f.event(c.kind, subject, c.payload)), http.StatusAccepted, c.want...)
		})
	}
}

func TestEachSubjectFormatOfASecurityEventResolvesToItsUser(t *testing.T) {
	f := newFixture(t)
	issSub := func(issuer string) map[string]any {
		return map[string]any{"format": "iss_sub", "iss": issuer, "sub": "alice"}
	}
	for name, c := range map[string]struct {
		subject any
		want    []string
	}{
		"issuer and subject":       {issSub(f.provider.Issuer()), []string{"user corp#alice"}},
		"subject elsewhere":        {issSub("https://other.example"), nil},
		"address, in another case": {email("ALICE@corp.example"), []string{"user corp#alice"}},
		"address of an account":    {email("Bob@corp.example"), []string{"user corp#bob"}},
		"nobody's address":         {email("carol@corp.example"), nil},
		"no address":               {email(""), nil},
		"account":                  {map[string]any{"format": "account", "uri": "acct:bob@corp.example"}, []string{"user corp#bob"}},
		"telephone":                {map[string]any{"format": "phone_number", "phone_number": "+12065550100"}, nil},
		"text":                     {"alice", nil},
		"aliases": {map[string]any{"format": "aliases", "identifiers": []any{
			email("alice@corp.example"), issSub(f.provider.Issuer()), email("bob@corp.example"), map[string]any{"format": "did", "url": "did:x"},
		}}, []string{"user corp#alice", "user corp#bob"}},
		"aliases that say nothing": {map[string]any{"format": "aliases", "identifiers": []any{map[string]any{"format": "aliases"}}}, nil},
		"user on a device": {
			map[string]any{"user": issSub(f.provider.Issuer()), "device": map[string]any{"format": "opaque", "id": "d"}},
			[]string{"user corp#alice"},
		},
		"device alone":  {map[string]any{"format": "complex", "device": map[string]any{"format": "opaque", "id": "d"}}, nil},
		"session alone": {map[string]any{"session": map[string]any{"format": "opaque", "id": "s1"}}, []string{"session corp#s1"}},
	} {
		t.Run(name, func(t *testing.T) {
			status := http.StatusAccepted
			if c.want == nil {
				// An event that identifies no user must be refused. A success status would make the provider assume that the user is signed out.
				status = http.StatusBadRequest
			}
			f.want(f.push(f.Server, f.event(caep+"session-revoked", c.subject, initiatedBy("admin"))), status, c.want...)
		})
	}
}

func TestSignOutAndSecondFactorEventsCloseOnlyBrowserSessionsByDefault(t *testing.T) {
	for name, c := range map[string]struct {
		kind    string
		payload map[string]any
	}{
		"sign-out by the user":       {"session-revoked", initiatedBy("user")},
		"sign-out without initiator": {"session-revoked", nil},
		"updated second factor":      {"credential-change", credentialChange("user", "update", "phone-sms")},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.signIn("corp#alice", "corp#s1")
			subject := map[string]any{"format": "opaque", "id": "alice"}
			f.want(f.push(f.Server, f.event(caep+c.kind, subject, c.payload)), http.StatusAccepted)
			for s := range f.store.Read().Sessions() {
				t.Errorf("the browser session still exists: %+v", s)
			}
			f.configure(func(p *raftfsm.IdentityProvider) { p.LogoutEndsUser = true })
			f.pass(time.Second)
			f.want(f.push(f.Server, f.event(caep+c.kind, subject, c.payload)), http.StatusAccepted, "user corp#alice")
		})
	}
}

func TestSessionRevokedEventRevokesTheUserIfConfigured(t *testing.T) {
	f := newFixture(t)
	f.signIn("corp#alice", "corp#s1")
	f.configure(func(p *raftfsm.IdentityProvider) { p.LogoutEndsUser = true })
	session := map[string]any{"format": "opaque", "id": "s1"}
	f.want(
		f.push(f.Server, f.event(caep+"session-revoked", map[string]any{"session": session}, nil)), http.StatusAccepted, "session corp#s1",
		"user corp#alice",
	)
	both := map[string]any{"session": session, "user": email("bob@corp.example")}
	f.want(f.push(f.Server, f.event(caep+"session-revoked", both, nil)), http.StatusAccepted, "session corp#s1", "user corp#bob")
}

func TestSecurityEventIsIgnoredIfItsSubjectHasAnUnsupportedCriticalField(t *testing.T) {
	f := newFixture(t)
	issuer := f.provider.Issuer() + "/events"
	f.configure(func(p *raftfsm.IdentityProvider) { p.EventIssuer = issuer })
	f.provider.Put("/.well-known/ssf-configuration/events", map[string]any{
		"issuer": issuer, "jwks_uri": f.provider.Issuer() + oauthtest.Keys, "critical_subject_members": []string{"user", "tenant"},
	})
	for member, want := range map[string][]string{"tenant": nil, "device": {"user corp#alice"}} {
		f.want(f.push(f.Server, f.provider.Sign("secevent+jwt", map[string]any{
			"iss": issuer, "jti": member, "iat": f.clock.Load(), "aud": oauthtest.ClientID,
			"events": map[string]any{caep + "session-revoked": initiatedBy("admin")},
			"sub_id": map[string]any{"user": email("alice@corp.example"), member: map[string]any{"format": "opaque", "id": "x"}},
		})), http.StatusAccepted, want...)
	}
}

func TestSecurityEventsDisableAndEnableUserAccounts(t *testing.T) {
	f := newFixture(t)
	active := func(want bool) {
		t.Helper()
		bob, _ := f.store.Read().User("corp#bob")
		if a, ok := f.store.Read().SCIMUser("ac-bob"); !ok || a.Active != want || bob.Disabled == want {
			t.Fatalf("account %+v, user %+v, want active %t", a, bob, want)
		}
	}
	bob := email("bob@corp.example")
	f.pass(time.Minute)
	enabled := f.event(risc+"account-enabled", bob, nil)
	f.pass(time.Minute)
	f.want(f.push(f.Server, f.event(risc+"account-disabled", bob, nil)), http.StatusAccepted, "user corp#bob")
	active(false)
	// An account-enabled event that was issued before bob was disabled must not enable him, even though it arrives later.
	f.pass(time.Minute)
	f.want(f.push(f.Server, enabled), http.StatusAccepted)
	active(false)
	happened := f.now().Add(-2 * time.Minute).UnixMilli()
	f.want(f.push(f.Server, f.event(risc+"account-enabled", bob, map[string]any{"event_timestamp": happened})), http.StatusAccepted)
	active(false)
	f.want(f.push(f.Server, f.event(risc+"account-enabled", bob, nil)), http.StatusAccepted)
	active(true)

	// An account-disabled event must also block carol, who has no SCIM account and has never signed in.
	carol := map[string]any{"format": "iss_sub", "iss": f.provider.Issuer(), "sub": "carol"}
	f.want(f.push(f.Server, f.event(risc+"account-disabled", carol, nil)), http.StatusAccepted, "user corp#carol")
	if u, _ := f.store.Read().User("corp#carol"); u == nil || !u.Disabled {
		t.Errorf("user = %+v, want disabled", u)
	}
	f.pass(time.Minute)
	f.want(f.push(f.Server, f.event(risc+"account-enabled", carol, nil)), http.StatusAccepted)
	if u, _ := f.store.Read().User("corp#carol"); u.Disabled {
		t.Errorf("user = %+v, want enabled", u)
	}
}

func TestInvalidSecurityEventsAreRefused(t *testing.T) {
	f := newFixture(t)
	good := map[string]any{
		"iss": f.provider.Issuer(), "jti": "j1", "iat": f.clock.Load(), "aud": oauthtest.ClientID, "sub_id": email("alice@corp.example"),
		"events": map[string]any{caep + "session-revoked": map[string]any{}},
	}
	signed := func(changes map[string]any) string { return f.provider.Sign("secevent+jwt", claims(good, changes)) }
	stranger := oauthtest.NewProvider(t, "")
	for name, c := range map[string]struct{ raw, code string }{
		"nothing":              {"", "invalid_request"},
		"no token":             {"a.b.c", "invalid_request"},
		"another issuer":       {signed(map[string]any{"iss": "https://other.example"}), "invalid_issuer"},
		"signed by a stranger": {stranger.Sign("secevent+jwt", good), "authentication_failed"},
		"another audience":     {signed(map[string]any{"aud": "other"}), "invalid_audience"},
		"no audience":          {signed(map[string]any{"aud": nil}), "invalid_audience"},
		"ID token": {
			f.provider.Sign("", claims(good, map[string]any{"events": nil, "sub": "alice", "exp": f.clock.Load() + 60})), "invalid_request",
		},
		"type of an ID token": {f.provider.Sign("at+jwt", good), "invalid_request"},
		"no events":           {signed(map[string]any{"events": map[string]any{}}), "invalid_request"},
		"event of another type": {
			signed(map[string]any{"events": map[string]any{caep + "credential-change": map[string]any{"change_type": 1}}}), "invalid_request",
		},
		"no jti":    {signed(map[string]any{"jti": nil}), "invalid_request"},
		"no iat":    {signed(map[string]any{"iat": nil}), "invalid_request"},
		"oversized": {strings.Repeat("x", maxBodyBytes+1), "invalid_request"},
	} {
		t.Run(name, func(t *testing.T) {
			w := f.push(f.Server, c.raw)
			f.want(w, http.StatusBadRequest)
			var body map[string]string
			if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil || body["err"] != c.code || body["description"] == "" {
				t.Errorf("body %s, want err %s", w.Body, c.code)
			}
		})
	}
	f.want(f.post(f.Events, "application/json", "", signed(nil)), http.StatusBadRequest)
}

func TestFailedSecurityEventCanBeRetriedAndTakesEffectOnce(t *testing.T) {
	f := newFixture(t)
	raw := f.event(risc+"sessions-revoked", email("alice@corp.example"), nil)
	f.fail = errors.New("a node does not answer")
	f.want(f.push(f.Server, raw), http.StatusServiceUnavailable, "user corp#alice")
	f.fail = nil
	// A retry of the security event must be accepted even 30 days later, because the access that it revokes may still be valid.
	f.pass(30 * 24 * time.Hour)
	f.want(f.push(f.Server, raw), http.StatusAccepted, "user corp#alice")
	f.want(f.push(f.Server, raw), http.StatusAccepted)

	f.provider.Put(oauthtest.Keys, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	f.want(f.push(f.newNode(), raw), http.StatusServiceUnavailable)
}

func FuzzEvent(f *testing.F) {
	f.Add(
		`{"format":"iss_sub","iss":"https://idp.example","sub":"alice"}`,
		`{"https://schemas.openid.net/secevent/caep/event-type/session-revoked":{}}`,
	)
	f.Add(
		`{"subject_type":"iss-sub","iss":"https://idp.example","sub":"alice"}`,
		`{"x":{"subject":{"user":{"format":"email"}},"event_timestamp":1e300}}`,
	)
	f.Add(
		`{"format":"aliases","identifiers":[{"format":"opaque","id":"a"},null]}`,
		`{"https://schemas.openid.net/secevent/risc/event-type/account-enabled":null}`,
	)
	f.Add(`{"session":{"format":"opaque","id":"s"},"user":1}`, `[]`)
	s := New(Config{Store: storetest.New(f), PublicURL: func() string { return publicURL }})
	p := &raftfsm.IdentityProvider{Name: "corp", Issuer: "https://idp.example", ClientID: oauthtest.ClientID}
	f.Fuzz(func(t *testing.T, subject, events string) {
		token := &issuer.Token{ID: "j", Issued: time.Unix(1e9, 0), Audience: []string{oauthtest.ClientID}, Claims: map[string]jsontext.Value{
			"sub_id": jsontext.Value(subject), "events": jsontext.Value(events),
		}}
		list, err := s.read(p, token)
		if _, told := errors.AsType[*refusal](err); err != nil && !told {
			t.Errorf("reading the event = %v, want a refusal that is reported to the transmitter", err)
		}
		for _, e := range list {
			if at := e.time(token); at.After(token.Issued) {
				t.Errorf("event time = %s, want no later than the token's iat", at)
			}
			about, err := s.resolveSubject(p, token, e)
			if err != nil {
				continue
			}
			for _, who := range about.matches {
				if !strings.HasPrefix(who.user, "corp#") || who.user == "corp#" {
					t.Errorf("the subject %s maps to the invalid user %q", subject, who.user)
				}
			}
		}
	})
}

func TestUsersUpstreamAccountsGetAGracePeriodOnlyAfterHarmlessSecurityEvents(t *testing.T) {
	f := newFixture(t)
	for _, c := range []struct {
		kind           string
		payload        map[string]any
		logoutEndsUser bool
		want           time.Duration
	}{
		{kind: caep + "credential-change", payload: credentialChange("user", "revoke", "password"), want: raftfsm.AsidePeriod},
		{kind: caep + "credential-change", payload: credentialChange("user", "update", "password"), logoutEndsUser: true},
		{kind: caep + "credential-change", payload: credentialChange("admin", "update", "password")},
		{kind: risc + "credential-compromise", payload: credentialChange("user", "update", "password")},
		{kind: risc + "account-disabled", want: time.Hour},
		{kind: risc + "account-disabled", payload: map[string]any{"reason": "hijacking"}},
		{kind: risc + "account-purged", payload: map[string]any{"reason": []int{1}}},
	} {
		f.configure(func(p *raftfsm.IdentityProvider) {
			p.ProvisioningGrace, p.LogoutEndsUser = time.Hour.Milliseconds(), c.logoutEndsUser
		})
		before := f.store.Applied()
		f.want(f.push(f.Server, f.event(c.kind, email("alice@corp.example"), c.payload)), http.StatusAccepted, "user corp#alice")
		for r := range f.store.Read().RevocationsAfter(before) {
			if got := max(time.UnixMilli(r.AsideUntil).Sub(f.now()), 0); got != c.want {
				t.Errorf("%s with %v keeps accounts for %s, want %s", c.kind, c.payload, got, c.want)
			}
		}
	}
}

func TestSecurityEventRevokesAnUnknownUserIfUsersAreIdentifiedByTheSubClaim(t *testing.T) {
	f := newFixture(t)
	f.configure(func(p *raftfsm.IdentityProvider) { p.UserClaim = "sub" })
	event := f.event(risc+"sessions-revoked", map[string]string{"format": "opaque", "id": "newcomer"}, nil)
	f.want(f.push(f.Server, event), http.StatusAccepted, "user corp#newcomer")
}
