package manifest

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// grantInfo describes a grant.
type grantInfo struct {
	grant raftfsm.Grant
	// fields are the names of the fields of CredentialSpec that it accepts, besides grant and assertion.
	fields   string
	validate func(c *CredentialSpec, s *UpstreamSpec, p *Problems)
}

const oauthFields = "headers issuer tokenURL clientID clientSecret clientAuth privateKey certificate keyID algorithm assertionAudience " +
	"scopes resource omitResource tokenHeader "

// grants describes every grant, in the order in which messages and the reference list them.
var grants = []grantInfo{
	{raftfsm.GrantNone, "", nil},
	{raftfsm.GrantStatic, "headers header query path eachUser", (*CredentialSpec).validateStatic},
	{raftfsm.GrantClientCredentials, oauthFields + "audience", (*CredentialSpec).validateClient},
	{
		raftfsm.GrantAuthorizationCode,
		oauthFields + "authorizeURL revocationURL reuse keepAlive registration allowSilentPKCE authorizeParams shared",
		(*CredentialSpec).validateCode,
	},
	{
		raftfsm.GrantTokenExchange, oauthFields + "presentedToken audience subjectToken subjectTokenType tokenParams actor",
		(*CredentialSpec).validateExchange,
	},
	{raftfsm.GrantJWTBearerOBO, oauthFields + "presentedToken", (*CredentialSpec).validateClient},
	{raftfsm.GrantIDJAG, oauthFields + "presentedToken audience", (*CredentialSpec).validateIDJAG},
	{raftfsm.GrantAssertion, "headers", nil},
	{raftfsm.GrantAWSSigV4, "headers aws tokenURL clientID clientSecret", (*CredentialSpec).validateAWS},
	{raftfsm.GrantGoogleIDToken, "headers google tokenURL privateKey keyID audience tokenHeader", (*CredentialSpec).validateGoogle},
}

// Source returns whose credential the calls to the upstream use.
func (c *CredentialSpec) Source() raftfsm.Source {
	record := raftfsm.Upstream{Grant: cmp.Or(c.Grant, raftfsm.GrantNone), EachUser: c.EachUser, SharedAccount: c.Shared}
	return record.Source()
}

// grantsWith names the grants that accept a field.
func grantsWith(field string) (names []string) {
	for _, g := range grants {
		if field == "grant" || field == "assertion" || slices.Contains(strings.Fields(g.fields), field) {
			names = append(names, string(g.grant))
		}
	}
	return names
}

// Grants names the grants that accept a field of an upstream's credential. It returns nil for any other field.
func (f Field) Grants() []string {
	path, isCredential := strings.CutPrefix(f.Path, "credential.")
	if !isCredential {
		return nil
	}
	name, _, _ := strings.Cut(path, ".")
	return grantsWith(name)
}

// validateGrant applies the grant's own rules, and reports the fields of other grants, which would otherwise be silently ignored.
func (s *UpstreamSpec) validateGrant(p *Problems) {
	c := &s.Credential
	grant := cmp.Or(c.Grant, raftfsm.GrantNone)
	if i := slices.IndexFunc(grants, func(g grantInfo) bool { return g.grant == grant }); i < 0 {
		return // checkTags reports it
	} else if validate := grants[i].validate; validate != nil {
		validate(c, s, p)
	}
	for field, value := range reflect.ValueOf(*c).Fields() {
		if value.IsZero() || ((value.Kind() == reflect.Slice || value.Kind() == reflect.Map) && value.Len() == 0) {
			continue
		}
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if accepting := grantsWith(name); !slices.Contains(accepting, string(grant)) {
			p.add("/spec/credential/"+name, "belongs to grant: %s", oneOf(accepting))
		}
	}
}
