package people

import (
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// Groups, the attribute employeeType and the domains of addresses all take these values. Policies permit the first and forbid the second.
const (
	staff      = "staff"
	contractor = "contractor"
)

// claims are the facts that a token of the identity provider states. A zero field is a missing claim.
type claims struct {
	groups       []string
	employeeType string
	domain       string // This is the domain of the email address.
	isRenamed    bool   // the login and the address are new to both SCIM and the gateway
}

// model is the state that the node should have according to the manual.
type model struct {
	settings
	tenants   map[string]*tenant // tenants is keyed by issuer.
	newcomers map[string]int     // how often each first name's login has passed to another person
	tokens    []*token
	destroyed []string // the accounts that must be revoked at their authorization server
}

// settings are the parts of the configuration that steps edit.
type settings struct {
	issuer      string // rightPath, wrongPath or pruned
	userClaim   string
	claimsEdits int
	secret      int
	offline     bool // the scopes include offline_access
	grace       time.Duration
	selfService time.Duration // This is the longest lifetime of a self-issued token for the agent "scripts".
	mailPath    string        // mailPath is rightPath, wrongPath or pruned, for the upstream at which users connect accounts.
}

const (
	rightPath = "/right"
	wrongPath = "/wrong"
	pruned    = ""
)

// tenant holds the people of one issuer. Their namesakes at another issuer share nothing with them.
type tenant struct {
	people       map[string]*person
	groups       [2]group
	hadGroups    bool
	isPurged     bool      // The tenant was dormant for too long, and only its blocked ids remain.
	dormantSince time.Time // zero while the provider has this issuer
}

type group struct {
	id, name       string          // empty if the group does not exist
	members        map[string]bool // members is keyed by the id of the SCIM record.
	wasContractors bool
}

type person struct {
	name          string
	record        record
	hasLeft       bool // the SCIM record is inactive or deleted
	blocked       bool // A security event or an erasure has blocked the person.
	suspended     bool
	isRefused     bool // the provider has refused a refresh, and the person has not signed in since
	isUnspecified bool // the manual does not say what has become of the person, so the history leaves them alone
	revoked       time.Time
	users         map[string]*user // users is keyed by the setting claims.user, because each of its values gives the person another id.
}

// record is a SCIM user. Its id is empty if it does not exist.
type record struct {
	id, domain    string
	active        bool
	wasContractor bool // The record was a member of the contractors' group when that group was deleted.
	isSuspended   bool // the record has another subject than the person's tokens, and that id is suspended
}

type user struct {
	*person
	subject    string
	isKnown    bool // the user has signed in at some time, even if they were erased since
	signedIn   time.Time
	stored     claims // These are the claims of the last sign-in.
	canRefresh bool   // The gateway has a refresh token from the last sign-in.
	repeated   repeatedClaims
	account    account
}

// repeatedClaims says which claims the refreshes of a sign-in have carried.
type repeatedClaims struct{ groups, employeeType bool }

// account is a connected account. Its name is empty if the user has none.
type account struct {
	name, mailPath string
	needsSignIn    bool
	deadline       time.Time // zero unless the account is set aside
}

type tokenKind string

const (
	gatewayToken   tokenKind = "gateway"
	ownToken       tokenKind = "self-issued"
	editorToken    tokenKind = "editor's"
	presentedToken tokenKind = "presented"
	tradedToken    tokenKind = "traded"
	assertedToken  tokenKind = "ID-JAG"
	delegatedToken tokenKind = "delegated"
)

type token struct {
	kind            tokenKind
	value, refresh  string
	user            *user
	claims          claims
	origin          tokenKind // the kind with which a chain of delegations began
	under           settings  // These settings were in effect when the claims were read.
	issued, expires time.Time
	revoked         bool
	parent          *token // Revoking this parent token or authorization also revokes the token.
}

func (m *model) tenant(issuer string) *tenant {
	if m.tenants[issuer] == nil {
		m.tenants[issuer] = &tenant{people: map[string]*person{}}
	}
	return m.tenants[issuer]
}

// user returns the user that a name stands for at an issuer, under the current claims.user.
func (m *model) user(issuer, name string) *user {
	people := m.tenant(issuer).people
	if people[name] == nil {
		p := &person{name: name}
		p.users = map[string]*user{"sub": {person: p, subject: name}, "oid": {person: p, subject: "oid-" + name}}
		people[name] = p
	}
	return people[name].users[m.userClaim]
}

// newcomerSuffix distinguishes the people who hold one login after each other.
const newcomerSuffix = "-next"

// holderOf returns the name of the person who now has the login of a first name.
func (m *model) holderOf(firstName string) string {
	return firstName + strings.Repeat(newcomerSuffix, m.newcomers[firstName])
}

func (p *person) firstName() string { return strings.ReplaceAll(p.name, newcomerSuffix, "") }

// externalID is the person's sub, except for cy, whose SCIM record matches only by login.
func (p *person) externalID() string {
	if p.name == "cy" {
		return "hr-cy"
	}
	return p.name
}

func (p *person) matchesOnlyByName() bool { return p.externalID() != p.name }
func (p *person) hasStoredNames() bool {
	return p.users["sub"].hasSignedIn() || p.users["oid"].hasSignedIn()
}
func (p *person) isShutOut() bool   { return p.hasLeft || p.blocked || p.suspended }
func (u *user) id() string          { return "corp#" + u.subject }
func (u *user) hasSignedIn() bool   { return !u.signedIn.IsZero() }
func (u *user) isProvisioned() bool { return u.record.id != "" && u.subject == u.externalID() }
func (t *token) isRevoked() bool    { return t.revoked || (t.parent != nil && t.parent.isRevoked()) }
