package people

import (
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// These values serve as group names, as values of the attribute employeeType, and as email domains. The test's policies
// permit "staff" and forbid "contractor".
const (
	staff      = "staff"
	contractor = "contractor"
)

// claims holds the user's claims in a token from the identity provider. An empty field means that the token lacks that claim.
type claims struct {
	groups       []string
	employeeType string
	domain       string // This is the domain of the email address.
	isRenamed    bool   // isRenamed gives the token a changed login and email address, which neither SCIM nor the gateway has seen.
}

// model is the state that the node should have according to the manual.
type model struct {
	settings
	tenants   map[string]*tenant // tenants is keyed by issuer.
	newcomers map[string]int     // newcomers counts how often each login, such as "ada", has been reassigned to a new employee.
	tokens    []*token
	destroyed []string // destroyed names the deleted accounts whose tokens the gateway must revoke at their authorization server.
	// groupsOnlyAtSignIn is set while the identity provider leaves the groups claim out of every refresh.
	groupsOnlyAtSignIn bool
}

// settings are the parts of the gateway's configuration that the test's random steps can change.
type settings struct {
	// issuer is the path of the identity provider's issuer URL, "/right" or "/wrong". It is empty if the provider has been deleted.
	issuer      string
	userClaim   string
	claimsEdits int
	secret      int
	offline     bool          // offline is set if sign-ins request the scope offline_access, and so get a refresh token.
	grace       time.Duration // grace is zero if the provider does not set it.
	selfService time.Duration // This is the longest lifetime of a self-issued token for the agent "scripts".
	// mailPath is the URL path of the upstream "mail", "/right" or "/wrong". It is empty if the upstream has been deleted.
	mailPath string
}

const (
	rightPath = "/right"
	wrongPath = "/wrong"
	pruned    = ""
)

// tenant holds the people and groups of one OpenID issuer. A person of the same name at another issuer is a separate person.
type tenant struct {
	people    map[string]*person
	groups    [2]group
	hadGroups bool
	// isPurged is set once the issuer has been out of use for over a week. Only the ids of its blocked users remain then.
	isPurged bool
	// dormantSince is when this issuer was removed from the configuration. It is zero while the issuer is in use.
	dormantSince time.Time
}

type group struct {
	id, name       string          // The id and the name are empty if the group does not exist.
	members        map[string]bool // members is keyed by the id of the SCIM record.
	wasContractors bool
}

type person struct {
	name    string
	record  record
	hasLeft bool // hasLeft is set if the person's SCIM record was deactivated or deleted.
	// blocked is set if the person was denied access by an account-disabled event, or when their data was deleted.
	blocked   bool
	suspended bool
	// isRefused is set if the identity provider has refused to refresh the person's sign-in, and they have not signed in since.
	isRefused bool
	// isUnspecified is set when the person reaches a state for which the manual defines no behaviour. From then on, the test only checks that
	// their revoked tokens are refused.
	isUnspecified bool
	revoked       time.Time
	// isAway is set from a revocation until the next sign-in.
	isAway bool
	// users has the person's two gateway identities, under the keys "sub" and "oid". The setting claims.user selects which
	// of these claims is the user id.
	users map[string]*user
}

// record is a SCIM user. Its id is empty if it does not exist.
type record struct {
	id, domain    string
	active        bool
	wasContractor bool // wasContractor is set if this SCIM user was in the group "contractor" when that group was deleted.
	// isSuspended is set if an administrator has suspended the record's externalId, which differs from the subject in the person's tokens.
	isSuspended bool
}

type user struct {
	*person
	subject    string
	isKnown    bool // isKnown is set if the user has ever signed in, even if their data was erased later.
	signedIn   time.Time
	stored     claims // These are the claims of the last sign-in.
	canRefresh bool   // The gateway has a refresh token from the last sign-in.
	repeated   repeatedClaims
	account    account
}

// repeatedClaims records which claims the identity provider has included in its ID tokens when it refreshed a user's sign-in.
type repeatedClaims struct{ groups, employeeType bool }

// account is the account that a user has connected at the upstream "mail". Its name is empty if the user has none.
type account struct {
	name, mailPath string
	needsSignIn    bool
	// deadline is when an account that has become unusable is destroyed. It is zero while the account is usable.
	deadline time.Time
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
	origin          tokenKind // origin is the kind of the first token in the chain of exchanges that produced this one.
	under           settings  // This is a copy of the gateway's settings, taken when the gateway read the token's claims.
	issued, expires time.Time
	revoked         bool
	// parent is the token or OAuth authorization from which this token derives. Revoking the parent revokes this token too.
	parent *token
	// issuer is the administrator who issued the token with their sign-in, or nil.
	issuer *person
}

func (m *model) tenant(issuer string) *tenant {
	if m.tenants[issuer] == nil {
		m.tenants[issuer] = &tenant{people: map[string]*person{}}
	}
	return m.tenants[issuer]
}

// user returns the model's user for a name at an issuer, and creates the person if necessary. The setting claims.user selects which of the
// person's two identities is returned.
func (m *model) user(issuer, name string) *user {
	people := m.tenant(issuer).people
	if people[name] == nil {
		p := &person{name: name}
		p.users = map[string]*user{"sub": {person: p, subject: name}, "oid": {person: p, subject: "oid-" + name}}
		people[name] = p
	}
	return people[name].users[m.userClaim]
}

// newcomerSuffix is appended to a name each time its login is given to a new employee: "ada" is followed by "ada-next".
const newcomerSuffix = "-next"

// holderOf returns the name of the person who currently has a login: for example "ada", or "ada-next" once her login has been reassigned.
func (m *model) holderOf(firstName string) string {
	return firstName + strings.Repeat(newcomerSuffix, m.newcomers[firstName])
}

func (p *person) firstName() string { return strings.ReplaceAll(p.name, newcomerSuffix, "") }

// externalID returns the externalId of the person's SCIM record, which normally equals their token subject. It differs for the person "cy",
// to test that the gateway can also find a record by login.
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

func (t *token) isUnspecified() bool {
	return t.user.isUnspecified || (t.issuer != nil && t.issuer.isUnspecified)
}
