package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// User describes a user of an identity provider. Until their first sign-in, their name, email address and login come from SCIM.
type User struct {
	ID      string    `json:"id" doc:"IDP#SUB."`
	IdP     string    `json:"identityProvider"`
	Subject string    `json:"subject"`
	Name    string    `json:"name,omitempty"`
	Email   string    `json:"email,omitempty"`
	Login   string    `json:"login,omitempty" doc:"The login name at the identity provider."`
	Created time.Time `json:"created"`
	// EmailVerified is false if the identity provider has not said whether it verified the address.
	EmailVerified bool `json:"emailVerified,omitempty"`
	// LastLogin is omitted if the user has never signed in.
	LastLogin time.Time `json:"lastLogin,omitzero"`
	PausesAt  time.Time `json:"pausesAt,omitzero" doc:"When the user's agents pause, unless the identity provider confirms the user first."`
	RefusedAt time.Time `json:"refusedAt,omitzero" doc:"When the identity provider refused the user's sign-in. A new sign-in clears it."`
	// Disabled is true if the identity provider has deactivated the user.
	Disabled bool       `json:"disabled,omitempty"`
	Status   UserStatus `json:"status,omitempty" enum:"active,paused,revoked,suspended,disabled" doc:"A sign-in ends paused and revoked."`
	// Suspended is true until an administrator admits the user, also while Status is disabled.
	Suspended bool `json:"suspended,omitempty"`
	// Groups are set only for a single user, and for roles that may read the audit log.
	Groups *UserGroups `json:"groups,omitempty"`
	// Account is set only if the identity provider provisions accounts by SCIM.
	Account AccountState `json:"account,omitempty" enum:"provisioned,alike,none" doc:"SCIM account match: by subject, only by name, or none."`
	// BarredBy is the inactive SCIM account that disables the user, if it was matched only by email or user name.
	BarredBy string            `json:"barredBy,omitempty"`
	Today    manifest.DailyUse `json:"today,omitzero" doc:"The use of the identity provider's userLimits.perDay."`
	// Clients are the OAuth clients that the user has authorized.
	Clients []*Authorization `json:"clients,omitempty" nullable:"false"`
}

// UserStatus says whether a user's calls can succeed.
type UserStatus string

// A paused or revoked user becomes active by signing in. A suspended or disabled user cannot sign in.
const (
	UserActive    UserStatus = "active"
	UserPaused    UserStatus = "paused"
	UserRevoked   UserStatus = "revoked"
	UserSuspended UserStatus = "suspended"
	UserDisabled  UserStatus = "disabled"
)

func statusOf(v raftfsm.View, u *raftfsm.User, now time.Time) UserStatus {
	switch block := v.BlockOf(u); {
	case block.Suspended != "":
		return UserSuspended
	case block != raftfsm.Block{}:
		return UserDisabled
	case u.RevokedIndex > u.GrantIndex:
		return UserRevoked
	case identity.IsPaused(v, u, now):
		return UserPaused
	}
	return UserActive
}

// UserGroups are a user's groups as policies see them.
type UserGroups struct {
	Names    []string  `json:"names" nullable:"false" doc:"As IDP#NAME."`
	Doubtful []string  `json:"doubtful,omitempty" nullable:"false" doc:"Former names, and claimed groups that SCIM omits. They only restrict."`
	Unknown  string    `json:"unknown,omitempty" doc:"Why the groups are not known, which differs from having none."`
	Source   string    `json:"source,omitempty" enum:"scim,claim,request" doc:"claim is that of the last sign-in or its refresh."`
	Time     time.Time `json:"time,omitzero" doc:"When the claim was last read."`
}

// Describe names the source of the groups in words.
func (g *UserGroups) Describe() string {
	return map[string]string{"scim": "SCIM", "claim": "the sign-in's groups claim", "request": "the request"}[g.Source]
}

func groupsOfUser(v raftfsm.View, id string, now time.Time) *UserGroups {
	facts := identity.FactsOf(v, id, now)
	groups := &UserGroups{Names: append([]string{}, facts.Groups...), Unknown: facts.GroupsUnknown}
	if d := facts.Doubts; d != nil {
		groups.Doubtful = slices.Compact(slices.Sorted(slices.Values(slices.Concat(d.ClaimedGroups, d.FormerGroups))))
	}
	slices.Sort(groups.Names)
	switch u, _ := v.User(id); {
	case groups.Unknown != "":
	case identity.HasProvisionedGroups(v, u):
		groups.Source = GroupsFromSCIM
	default:
		groups.Source, groups.Time = GroupsFromClaim, at(u.GroupsTime)
	}
	return groups
}

// AccountState is how a user matches the identity provider's SCIM accounts.
type AccountState string

// A user matches an account by subject (provisioned), only by email or user name (alike), or not at all (none).
const (
	AccountProvisioned AccountState = "provisioned"
	AccountAlike       AccountState = "alike"
	AccountNone        AccountState = "none"
)

func accountOf(v raftfsm.View, u *raftfsm.User) AccountState {
	if p, ok := v.IdentityProvider(u.IdP); !ok || !p.Provisions() {
		return ""
	}
	if _, ok := v.SCIMUserOf(u.ID); ok {
		return AccountProvisioned
	}
	if len(v.MatchingSCIMUsers(u)) > 0 {
		return AccountAlike
	}
	return AccountNone
}

// Authorization is a user's grant of access to an OAuth client.
type Authorization struct {
	ID       string    `json:"id" doc:"Revoke the authorization as a token with this id."`
	Client   string    `json:"client"`
	Name     string    `json:"name,omitempty" doc:"The name that the client has given itself."`
	App      string    `json:"app,omitempty" doc:"That name with the verified host of the client's metadata document, or with unverified."`
	Agent    string    `json:"agent"`
	Resource string    `json:"resource"`
	Created  time.Time `json:"created"`
	Expires  time.Time `json:"expires" doc:"Each use extends this time."`
}

func authorizationsOf(v raftfsm.View, user string) (list []*Authorization) {
	for r := range v.AuthorizationsOf(user) {
		list = append(list, &Authorization{
			ID: r.ID, Client: r.Client, Name: r.ClientName, App: identity.AppName(r), Agent: r.Agent, Resource: r.Resource,
			Created: at(r.CreateTime), Expires: at(r.ExpireTime),
		})
	}
	return list
}

func newUser(v raftfsm.View, r *raftfsm.User, now time.Time) *User {
	status, l := statusOf(v, r, now), labelsOfUser(v, r)
	return &User{
		ID: r.ID, IdP: r.IdP, Subject: r.Subject, Name: l.name, Email: l.email, Created: at(r.CreateTime), LastLogin: at(r.LoginTime),
		Disabled: r.Disabled, Account: accountOf(v, r), BarredBy: r.BarredBy, PausesAt: identity.PauseTime(v, r),
		Today: dailyUse(v, raftfsm.CapUser, r.ID), Login: l.login, EmailVerified: r.EmailVerified, Status: status,
		Suspended: r.Suspended || status == UserSuspended, RefusedAt: at(v.RefusedTime(r)),
	}
}

// maxSubject is the maximum length of a user's subject (the sub claim), in bytes (OpenID Connect Core, section 2).
const maxSubject = 255

// userInput names one user in a path.
type userInput struct {
	ID string `path:"id" maxLength:"320" doc:"IDP#SUB, an email address or a login, percent-encoded."`
}

func idOfUser(u *raftfsm.User) string { return u.ID }

func (a *api) registerUsers(routes table) {
	type listInput struct {
		SearchPage
		Sort string `query:"sort" enum:"id,name" doc:"The default is id. Keep the same order for all pages."`
	}
	handle(routes, operation(everyone, http.MethodGet, "/v1/users", "listUsers", "List users"),
		func(_ context.Context, in *listInput) (*List[User], error) {
			v := a.Store.Read()
			if in.Sort == "name" {
				return usersByName(v, in.SearchPage, v.Users(), a.Clock()), nil
			}
			return usersByID(v, in.SearchPage, a.Clock()), nil
		})

	handle(routes, operation(everyone, http.MethodGet, "/v1/users/{id}", "getUser", "Get one user"),
		func(ctx context.Context, in *userInput) (*User, error) {
			v := a.Store.Read()
			r, err := findKnownUser(ctx, v, in.ID)
			if err != nil {
				return nil, err
			}
			user := newUser(v, r, a.Clock())
			user.Clients = authorizationsOf(v, r.ID)
			if maySeeUsers(ctx) {
				user.Groups = groupsOfUser(v, r.ID, a.Clock())
			}
			return user, nil
		})
	a.registerUserProblems(routes)
}

// ensureUser creates the record of a user who has never signed in, so that a token can be issued for them. It ignores an empty id.
func (a *api) ensureUser(ctx context.Context, v raftfsm.View, id string) error {
	if id == "" {
		return nil
	}
	idp, subject, ok := strings.Cut(id, "#")
	if !ok || idp == "" || !isSubject(subject) {
		return invalid(manifest.Problems{{
			Pointer: "/user", Message: fmt.Sprintf("%q is not a valid user id: write IDENTITY-PROVIDER#SUBJECT, such as corp#248289761001", id),
		}})
	}
	if _, ok := v.IdentityProvider(idp); !ok {
		return huma.Error404NotFound(fmt.Sprintf("there is no identity provider %q: apply it first, or give one that exists", idp))
	}
	command := &raftfsm.PutUser{Time: a.now(), User: raftfsm.User{ID: id, IdP: idp, Subject: subject}}
	// A retried request must submit the same Raft commands in the same order, because duplicates are recognized by their position in the
	// request.
	_, repeated := v.Repeated(cluster.RequestOf(ctx, command))
	if _, known := v.User(id); known && !repeated {
		return nil
	}
	_, err := a.commit(ctx, action{method: "put", kind: "user", name: id}, command)
	if errors.Is(err, raftfsm.ErrNotFound) {
		return huma.Error409Conflict(fmt.Sprintf("identity provider %q was deleted meanwhile: apply it again, then repeat", idp))
	}
	return err
}

func isSubject(s string) bool {
	return s != "" && len(s) <= maxSubject && !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r == 0x7f || r == '\uFFFD' })
}
