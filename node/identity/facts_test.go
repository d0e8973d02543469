package identity

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// provisionedCompany sets up a SCIM provider that supplies the attribute "kind", with the user ann in the group "inner".
func provisionedCompany(t *testing.T, emails ...string) (*store, *Authenticator) {
	s, a, _ := newCompany(t)
	s.do(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
		Name: "corp", Issuer: login, GroupsClaim: "groups", Attributes: []string{"kind"}, ProvisioningHash: make([]byte, 32),
	}})
	s.do(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "ac", IdP: "corp", UserName: "ann", User: ann, Active: true, Emails: emails}})
	s.do(&raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: "corp", Name: "inner"}})
	s.do(&raftfsm.PutMembers{Group: "g", Add: []string{"ac"}})
	return s, a
}

func trade(t *testing.T, s *store, a *Authenticator, claims map[string]string) Issued {
	t.Helper()
	subject, err := a.Subject(t.Context(), strings.TrimPrefix(token(t, claims).Get("Authorization"), "Bearer "))
	if err != nil {
		t.Fatal(err)
	}
	return Issued{Agent: "A", User: subject.User, Index: s.Read().Index(), Expires: subject.Expires, Traded: subject.Traded}
}

func summarize(f person.Facts) string {
	text := fmt.Sprintf("%s/%s", f.Email, f.Claims["kind"])
	if d := f.Doubts; d != nil {
		text += fmt.Sprintf(" doubt %s/%s/%s", d.Email, d.Claims["kind"], strings.Join(d.ClaimedGroups, ","))
	}
	if u := f.Unknown; u != nil {
		text += fmt.Sprintf(" unknown %t/%s", u.Email, strings.Join(u.Claims, ","))
	}
	return text
}

func TestTokenExchangePreservesTheUsersEmailAttributesAndGroups(t *testing.T) {
	type claims = map[string]string
	signIn := raftfsm.User{LoginTime: 1, Email: "old", Claims: claims{"kind": "temp"}, Groups: []string{"inner", "outer"}, GroupsTime: 1}
	for name, test := range map[string]struct {
		stored raftfsm.User
		scim   []string
		token  claims
		// want is the user's expected email address, attribute and groups, in the format of the function summarize.
		want string
	}{
		"nothing is supplied":       {token: claims{}, want: "/ unknown true/kind"},
		"an unverified address":     {token: claims{"email": "new", "email_verified": "false"}, want: "/ unknown true/kind"},
		"only the token supplies":   {token: claims{"email": "new", "kind": "temp", "groups": "outer"}, want: "/temp doubt new//corp#outer"},
		"only SCIM supplies":        {scim: []string{"new"}, token: claims{}, want: "/ doubt new// unknown false/kind"},
		"a sign-in had nothing":     {stored: raftfsm.User{LoginTime: 1}, token: claims{}, want: "/"},
		"a sign-in had a list":      {raftfsm.User{LoginTime: 1, Claims: claims{"kind": unreadable}}, nil, claims{}, "/ unknown false/kind"},
		"the value is too long":     {raftfsm.User{LoginTime: 1}, nil, claims{"kind": strings.Repeat("x", 1025)}, "/ unknown false/kind"},
		"only a sign-in supplies":   {signIn, []string{"alias", "OLD"}, claims{}, "old/ doubt /temp/corp#outer"},
		"the token is newer":        {signIn, nil, claims{"email": "old", "kind": "staff", "groups": "inner"}, "old/staff"},
		"the token has the old one": {signIn, []string{"new"}, claims{"email": "old", "kind": "a", "groups": "inner"}, "old/a doubt new//"},
		"SCIM has a new address":    {signIn, []string{"new"}, claims{"kind": "temp", "groups": "inner"}, "old/temp doubt new//"},
	} {
		t.Run(name, func(t *testing.T) {
			s, a := provisionedCompany(t, test.scim...)
			test.stored.ID, test.stored.IdP, test.stored.Subject = ann, "corp", "ann"
			s.do(&raftfsm.PutUser{User: test.stored})
			test.token["sub"] = "ann"
			presented, err := a.Authenticate(t.Context(), token(t, test.token), "/mcp/x")
			if got := summarize(presented.Facts); err != nil || got != test.want || !slices.Equal(presented.Groups, []string{"corp#inner"}) {
				t.Errorf("presented: %q in %q (error %v), want %q in corp#inner", got, presented.Groups, err, test.want)
			}
			traded, err := present(t, s, trade(t, s, a, test.token))
			if err != nil || !reflect.DeepEqual(traded.Facts, presented.Facts) {
				t.Errorf("traded: %q (error %v), want %q", summarize(traded.Facts), err, test.want)
			}
		})
	}
}

func TestDroppingClaimsToShrinkAnExchangedTokenBypassesNoPolicyRule(t *testing.T) {
	s, a := provisionedCompany(t)
	a.NamesGroup = func(group string) bool { return group == "corp#outer" }
	s.do(&raftfsm.PutUser{User: raftfsm.User{ID: ann, IdP: "corp", Subject: "ann", LoginTime: 1, Claims: map[string]string{"kind": "staff"}}})
	issued := trade(t, s, a, map[string]string{"sub": "ann", "kind": "temp", "groups": "outer"})
	shortest := issued
	shortest.Traded = issued.Traded.Shortest()
	if c, err := present(t, s, shortest); err != nil || !c.MayBeIn("corp#outer") {
		t.Errorf("the shortest form has the groups %q (error %v), want unknown groups", c.Groups, err)
	}
	var got []string
	for _, form := range issued.Traded.Forms() {
		issued.Traded = form
		c, err := present(t, s, issued)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, summarize(c.Facts))
	}
	const whole, omitted = "/temp doubt //corp#outer", "/ doubt //corp#outer unknown false/kind"
	if want := []string{whole, whole, omitted, omitted}; !slices.Equal(got, want) {
		t.Errorf("the forms have the facts %q, want %q", got, want)
	}
}

func TestRevokingAUserDoesNotAffectTokensFromLaterTokenExchanges(t *testing.T) {
	s, _, _ := newCompany(t)
	s.do(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "app", Agent: "A", Hash: [32]byte{1}}})
	issued := Issued{Agent: "A", User: ann, Origins: []string{"app"}, Expires: time.Now().Add(time.Hour)}
	before := s.Read().Index()
	s.do(&raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUser, Subject: ann}})
	for index, want := range map[uint64]error{before: ErrRevoked, s.Read().Index(): nil} {
		issued.Index = index
		if _, err := present(t, s, issued); !errors.Is(err, want) {
			t.Errorf("a token of index %d, with a revocation at %d: got %v, want %v", index, before+1, err, want)
		}
	}
}

func TestRevokedUserCannotKeepAccessThroughASecondIdentityWithAChangedEmailClaim(t *testing.T) {
	s, a := provisionedCompany(t, "ann@corp")
	s.do(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#app", IdP: "corp", Subject: "app", LoginTime: 1, Email: "ann@corp"}})
	issued := trade(t, s, a, map[string]string{"sub": "app", "email": "other@corp"})
	s.do(&raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUser, Subject: ann}})
	if _, err := present(t, s, issued); !errors.Is(err, ErrRevoked) {
		t.Errorf("got %v, want %v", err, ErrRevoked)
	}
}

func TestShrinkingAnExchangedTokenKeepsTheGroupIDsThatPoliciesUse(t *testing.T) {
	s, a := provisionedCompany(t)
	s.do(&raftfsm.PutGroup{Group: raftfsm.Group{ID: "o", IdP: "corp", Name: "outer", ExternalID: "7f3a"}})
	a.NamesGroup = func(group string) bool { return group == "corp#outer" }
	if got := trade(t, s, a, map[string]string{"sub": "ann", "groups": "7f3a"}).Traded.GroupsInRules; !slices.Equal(got, []string{"7f3a"}) {
		t.Errorf("the token keeps the groups %q, want 7f3a", got)
	}
}

func TestParentOfAClaimedGroupRestrictsUnderSCIMAndInAShrunkToken(t *testing.T) {
	s, a := provisionedCompany(t)
	a.NamesGroup = func(group string) bool { return group == "corp#/temps" }
	claims := map[string]string{"sub": "ann", "groups": "/temps/acme"}
	if got := trade(t, s, a, claims).Traded.GroupsInRules; !slices.Equal(got, []string{"/temps/acme"}) {
		t.Errorf("the token keeps the groups %q, want /temps/acme", got)
	}
	p, _ := s.Read().IdentityProvider("corp")
	claim := userClaims{groups: GroupsClaim{Names: []string{"/temps/acme"}, Known: true}}
	known := sources{s.Read(), p, &raftfsm.User{ID: ann}, claim, new(groupsCache)}
	if facts := known.resolve(time.Now()); !facts.MayBeIn("corp#/temps") || slices.Contains(facts.Groups, "corp#/temps") {
		t.Errorf("got the groups %q and the doubts %+v, want /temps only among the doubts", facts.Groups, facts.Doubts)
	}
}

func TestUserAttributeIsOmittedIfItsClaimIsEmptyButNotIfItIsUnreadable(t *testing.T) {
	p := &raftfsm.IdentityProvider{Attributes: []string{"kind"}}
	for claim, want := range map[string]map[string]string{
		`"a"`: {"kind": "a"}, `7`: {"kind": "7"}, `["a"]`: {"kind": unreadable}, `[1]`: {"kind": unreadable}, `{"a":1}`: {"kind": unreadable},
		`""`: nil, `null`: nil, `[ ]`: nil,
	} {
		token := &issuer.Token{Claims: map[string]jsontext.Value{"kind": jsontext.Value(claim)}}
		if got := readClaims(token, p.Attributes); !reflect.DeepEqual(got, want) {
			t.Errorf("the claim %s gives the attributes %q, want %q", claim, got, want)
		}
	}
}
