package raftfsm

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEveryGrantConstantIsReturnedByTheGrantsFunction(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	constant := regexp.MustCompile(`\bGrant\w+ +Grant = "(.+?)"`)
	var declared []Grant
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		code, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range constant.FindAllSubmatch(code, -1) {
			declared = append(declared, Grant(match[1]))
		}
	}
	slices.Sort(declared)
	if listed := slices.Sorted(slices.Values(Grants())); !slices.Equal(listed, declared) {
		t.Errorf("Grants returns %v, want the declared constants %v", listed, declared)
	}
}

func TestEveryGrantTypeMapsToTheExpectedCredentialSource(t *testing.T) {
	personal := UserSubject("ann")
	isCovered := map[Grant]bool{}
	for _, c := range []struct {
		upstream Upstream
		source   Source
		subject  string
	}{
		{Upstream{}, SourceUnknown, SubjectGateway},
		{Upstream{Grant: GrantNone}, SourceNone, SubjectGateway},
		{Upstream{Grant: GrantAssertion}, SourceAssertion, SubjectGateway},
		{Upstream{Grant: GrantStatic}, SourceSharedKey, SubjectGateway},
		{Upstream{Grant: GrantStatic, EachUser: true}, SourcePersonalKey, personal},
		{Upstream{Grant: GrantClientCredentials}, SourceServiceToken, SubjectGateway},
		{Upstream{Grant: GrantAWSSigV4}, SourceServiceToken, SubjectGateway},
		{Upstream{Grant: GrantGoogleIDToken}, SourceServiceToken, SubjectGateway},
		{Upstream{Grant: GrantAuthorizationCode}, SourcePersonalAccount, personal},
		{Upstream{Grant: GrantAuthorizationCode, SharedAccount: true}, SourceSharedAccount, SubjectAccount},
		{Upstream{Grant: GrantTokenExchange}, SourceExchange, personal},
		{Upstream{Grant: GrantJWTBearerOBO}, SourceExchange, personal},
		{Upstream{Grant: GrantIDJAG}, SourceExchange, personal},
	} {
		u := &c.upstream
		isCovered[u.Grant] = true
		check := func(name string, got, want any) {
			t.Helper()
			if got != want {
				t.Errorf("grant %q, EachUser %v, SharedAccount %v: %s = %v, want %v", u.Grant, u.EachUser, u.SharedAccount, name, got, want)
			}
		}
		check("Upstream.Source", u.Source(), c.source)
		check("Upstream.SubjectFor", u.SubjectFor("ann"), c.subject)
		check("Upstream.PerUser", u.PerUser(), c.subject == personal)
		check("Grant.IsFetched", u.Grant.IsFetched(), c.source == SourceServiceToken)
		check("Grant.OnBehalf", u.Grant.OnBehalf(), c.source == SourceExchange)
		check("Source.IsKey", c.source.IsKey(), u.Grant == GrantStatic)
		check("Source.IsOAuthAccount", c.source.IsOAuthAccount(), u.Grant == GrantAuthorizationCode)
		check("Source.IsFromSignIn", c.source.IsFromSignIn(), u.Grant.isFromSignIn())
		check("Source.NeedsUserToConnect", c.source.NeedsUserToConnect(), u.PerUser() && !u.Grant.OnBehalf())
	}
	for _, grant := range Grants() {
		if !isCovered[grant] {
			t.Errorf("the grant %s needs a source in Upstream.Source, and a row in this test", grant)
		}
	}
}
