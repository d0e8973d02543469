package manifest

import (
	"reflect"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// behalf returns an upstream that obtains tokens on behalf of users with the given OAuth grant. The function change edits its credential.
func behalf(grant raftfsm.Grant, change func(*CredentialSpec)) *Upstream {
	return upstream(func(u *Upstream) {
		u.Spec.UserData = true
		c := &u.Spec.Credential
		*c = CredentialSpec{
			Grant: grant, Issuer: "https://login.example", ClientID: "sallyport", ClientSecret: secret("s"), Scopes: []string{"read"},
		}
		change(c)
	})
}

func TestOnBehalfOfGrantsAreValidatedAndRoundTrip(t *testing.T) {
	for _, grant := range []raftfsm.Grant{raftfsm.GrantTokenExchange, raftfsm.GrantJWTBearerOBO, raftfsm.GrantIDJAG} {
		u := behalf(grant, func(c *CredentialSpec) {
			switch grant {
			case raftfsm.GrantTokenExchange:
				c.Audience = "api://files"
				c.SubjectToken = "id_token"
				c.Actor = true
			case raftfsm.GrantIDJAG:
				c.Audience = "https://as.example"
			}
			c.PresentedToken = c.SubjectToken == ""
		})
		if problems := u.Validate(); len(problems) > 0 {
			t.Errorf("grant %s: got problems %q, want none", grant, problems)
		}
		r := u.Record()
		r.ClientSecret = []byte("sealed")
		back := UpstreamOf(&r, false)
		back.Spec.Credential.ClientSecret, back.Spec.Credential.ClientAuth = u.Spec.Credential.ClientSecret, ""
		if !reflect.DeepEqual(back.Spec.Credential, u.Spec.Credential) {
			t.Errorf("%s: credential after a round trip = %+v, want %+v", grant, back.Spec.Credential, u.Spec.Credential)
		}
	}
	own := upstream(func(u *Upstream) {
		u.Spec.UserData = true
		u.Spec.Credential = CredentialSpec{Grant: raftfsm.GrantStatic, EachUser: true, Header: StaticHeader{Name: "X-Api-Key"}}
	})
	if problems := own.Validate(); len(problems) > 0 {
		t.Errorf("Validate with eachUser = %s, want no problems", problems)
	}
	r := own.Record()
	if back := UpstreamOf(&r, false); !reflect.DeepEqual(back.Spec.Credential, own.Spec.Credential) {
		t.Errorf("credential after a round trip = %+v, want %+v", back.Spec.Credential, own.Spec.Credential)
	}
	own.Spec.Credential.Header.Value = secret("v")
	if problems := own.Validate(); !strings.Contains(problems.Error(), "has no effect with eachUser") {
		t.Errorf("Validate with eachUser and a value = %q, want a report that the value has no effect", problems)
	}
	for name, test := range map[string]struct {
		grant  raftfsm.Grant
		change func(*CredentialSpec)
		want   string
	}{
		"no client": {raftfsm.GrantTokenExchange, func(c *CredentialSpec) { c.ClientID = "" }, "spec.credential.clientID: is missing"},
		"no secret": {
			raftfsm.GrantIDJAG, func(c *CredentialSpec) { c.ClientSecret = Secret{} }, "spec.credential.clientSecret: is missing",
		},
		"presented ID token": {
			raftfsm.GrantTokenExchange, func(c *CredentialSpec) { c.PresentedToken, c.SubjectToken = true, "id_token" }, "exchanges access tokens",
		},
		"presented token of another grant": {
			raftfsm.GrantClientCredentials, func(c *CredentialSpec) { c.PresentedToken = true }, "presentedToken: belongs to grant",
		},
		"nobody redeems": {
			raftfsm.GrantIDJAG, func(c *CredentialSpec) { c.Issuer, c.TokenURL = "", "https://as.example/t" },
			"spec.credential.audience: is missing",
		},
		"audience of OBO": {
			raftfsm.GrantJWTBearerOBO, func(c *CredentialSpec) { c.Audience = "x" },
			"spec.credential.audience: belongs to grant: client_credentials, token_exchange, id_jag or google_id_token",
		},
		"actor of OBO": {
			raftfsm.GrantJWTBearerOBO, func(c *CredentialSpec) { c.Actor = true }, "spec.credential.actor: belongs to grant: token_exchange",
		},
		"subject of id_jag": {
			raftfsm.GrantIDJAG, func(c *CredentialSpec) { c.SubjectToken = "id_token" },
			"spec.credential.subjectToken: belongs to grant: token_exchange",
		},
		"unknown subject": {raftfsm.GrantTokenExchange, func(c *CredentialSpec) { c.SubjectToken = "saml" }, `"saml" does not exist`},
		"odd audience":    {raftfsm.GrantTokenExchange, func(c *CredentialSpec) { c.Audience = "a\nb" }, "printable characters"},
		"each user": {
			raftfsm.GrantIDJAG, func(c *CredentialSpec) { c.EachUser = true }, "spec.credential.eachUser: belongs to grant: static",
		},
		"reuse": {
			raftfsm.GrantTokenExchange, func(c *CredentialSpec) { c.Reuse = "strict" }, "belongs to grant: authorization_code",
		},
		"a secret and no key": {raftfsm.GrantTokenExchange, func(c *CredentialSpec) { c.ClientAuth = raftfsm.PrivateKeyJWT }, "spec.credential"},
	} {
		t.Run(name, func(t *testing.T) {
			if problems := behalf(test.grant, test.change).Validate(); !strings.Contains(problems.Error(), test.want) {
				t.Errorf("got %q, want %q", problems, test.want)
			}
		})
	}
}
