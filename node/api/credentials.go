package api

import (
	"cmp"
	"context"
	"iter"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/upstream"
	"github.com/sallyport-gateway/sallyport/node/upstream/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Credential describes a stored credential. It never contains the secret values.
type Credential struct {
	ID         string                  `json:"id"`
	Upstream   string                  `json:"upstream"`
	Subject    string                  `json:"subject" doc:"gateway, url (the URL's query), headers (fixed), tls (clientKey) or user/IDP#SUB."`
	UserName   string                  `json:"userName,omitempty" doc:"The name of the subject's user; only in lists."`
	Grant      raftfsm.Grant           `json:"grant"`
	State      raftfsm.CredentialState `json:"state" enum:"active,uncertain,ended,revoked,empty,aside"`
	Generation uint64                  `json:"generation" doc:"Increases with every new token."`
	Header     string                  `json:"header,omitempty"`
	Scope      string                  `json:"scope,omitempty"`
	Issuer     string                  `json:"issuer,omitempty" doc:"The authorization server that issued it."`
	Obtained   time.Time               `json:"obtained"`
	Expires    time.Time               `json:"expires,omitzero"`
	// RefreshAt is the time of the next scheduled refresh. It is omitted while a refresh is in flight.
	RefreshAt time.Time `json:"refreshAt,omitzero"`
	// AsideUntil is when an account in the state aside is destroyed, unless the change that set it aside is undone.
	AsideUntil time.Time `json:"asideUntil,omitzero"`
	// Refreshable is true if there is a refresh token.
	Refreshable bool      `json:"refreshable,omitempty"`
	Attempt     *Attempt  `json:"attempt,omitempty" doc:"The refresh that is in flight, or whose outcome is unknown."`
	Failures    uint32    `json:"failures,omitempty" doc:"Consecutive failures to obtain a token, or to have it accepted."`
	Problem     string    `json:"problem,omitempty" doc:"The reason for the last failure."`
	Rejected    time.Time `json:"rejected,omitzero" doc:"When the upstream rejected a user's credential that it has not accepted since."`
	// FailureReason is set only on credentials that all callers share. For an upstream with per-user credentials, it is set on the record with
	// subject "gateway", which exists only while there is a failure to report.
	FailureReason raftfsm.FailureReason `json:"failureReason,omitempty" enum:",rejected,client,scope,refused,answer,unreachable,configuration"`
	// Unrevoked is set while a revocation at the authorization server is waiting or failing, even if the credential has been deleted.
	Unrevoked int    `json:"unrevoked,omitempty" doc:"The number of its tokens that the authorization server has yet to revoke."`
	WaitsFor  string `json:"waitsFor,omitempty" doc:"Another credential of the user. Revoking these tokens could end it, so they wait."`
	Needs     string `json:"needs,omitempty" enum:"user,operator" doc:"Who must act to repair the credential; only in lists."`
}

// Attempt is a token refresh that the leader has begun.
type Attempt struct {
	ID    string    `json:"id"`
	Node  string    `json:"node" doc:"The node that sends the request to the authorization server."`
	Began time.Time `json:"began"`
	// Deadline is when the leader stops waiting for the refresh and treats its outcome as unknown. It is omitted once that has happened.
	Deadline time.Time `json:"deadline,omitzero"`
}

func newCredential(c *raftfsm.Credential) *Credential {
	out := &Credential{
		ID: c.ID, Upstream: c.Upstream, Subject: c.Subject, Grant: c.Grant, State: c.State, Generation: c.Generation, Header: c.Header,
		Scope:  c.Scope,
		Issuer: c.Issuer, Obtained: at(c.ObtainTime), Expires: at(c.ExpireTime), RefreshAt: at(c.RefreshTime),
		Refreshable: len(c.RefreshHash) > 0,
		Failures:    c.Failures, Problem: c.Problem, FailureReason: c.FailureReason,
	}
	if out.Obtained.IsZero() {
		out.Obtained = at(c.ModifyTime) // such a credential is never refreshed, so it was obtained when it was last written
	}
	if c.Aside != nil {
		out.AsideUntil, out.Refreshable = at(c.Aside.Until), false
		out.Problem = "a change has set this account aside: undo it before " + formatExpiry(c.Aside.Until)
	}
	if c.AwaitsUser() {
		out.Problem = awaitedSignIn(c)
	}
	if c.IsRejected() {
		out.Rejected, out.Problem = at(c.RejectTime), cmp.Or(out.Problem, "the upstream rejects this credential with status 401")
	}
	if c.Attempt != nil {
		out.Attempt = &Attempt{ID: c.Attempt.ID, Node: c.Attempt.Node, Began: at(c.Attempt.BeginTime), Deadline: out.RefreshAt}
		out.RefreshAt = time.Time{}
	}
	return out
}

// storedCredentials lists, by id, at least those credentials after a cursor that belong to an upstream and a user. Each may be empty.
func storedCredentials(v raftfsm.View, after, upstream, user string) iter.Seq[*raftfsm.Credential] {
	switch {
	case user != "":
		return v.CredentialsOf(raftfsm.UserSubject(user))
	case upstream == "":
		return raftfsm.From[raftfsm.Credential](v, after)
	}
	return func(yield func(*raftfsm.Credential) bool) {
		for c := range raftfsm.From[raftfsm.Credential](v, max(after, raftfsm.CredentialID(upstream, ""))) {
			if c.Upstream != upstream || !yield(c) {
				return
			}
		}
	}
}

// withWithdrawn completes credentials that are in id order. If an upstream's Vault secret was withdrawn, its shared credential is shown as
// failing, and is synthesized if none is stored, because the state marks only the upstream.
func withWithdrawn(v raftfsm.View, credentials iter.Seq[*raftfsm.Credential]) iter.Seq[*raftfsm.Credential] {
	var failing []*raftfsm.Credential
	for u := range v.Upstreams() {
		if !u.SecretWithdrawn() {
			continue
		}
		c := raftfsm.Credential{
			Meta: u.Meta, ID: raftfsm.CredentialID(u.Name, raftfsm.SubjectGateway), Upstream: u.Name, Subject: raftfsm.SubjectGateway,
			Grant: u.Grant, State: raftfsm.CredentialEmpty,
		}
		if stored, ok := v.Credential(c.ID); ok {
			c = *stored
		}
		c.FailureReason, c.Problem = upstream.SharedFailure(v, u)
		failing = append(failing, &c)
	}
	slices.SortFunc(failing, func(a, b *raftfsm.Credential) int { return cmp.Compare(a.ID, b.ID) })
	return func(yield func(*raftfsm.Credential) bool) {
		rest := failing
		for c := range credentials {
			replaced := false
			for ; len(rest) > 0 && rest[0].ID <= c.ID; rest = rest[1:] {
				if replaced = rest[0].ID == c.ID; !yield(rest[0]) {
					return
				}
			}
			if !replaced && !yield(c) {
				return
			}
		}
		slices.Values(rest)(yield)
	}
}

// addPendingRevocations adds the counts of tokens that await revocation at their authorization server to list. It appends an entry for each
// deleted credential that still has such tokens. If user is not empty, it reads only that user's tokens.
func (a *api) addPendingRevocations(
	v raftfsm.View, list []*Credential, user string, chosen func(upstream, subject string) bool,
) []*Credential {
	known := map[string]*Credential{}
	for _, c := range list {
		known[c.ID] = c
	}
	pending := v.PendingTokenRevocations()
	if user != "" {
		pending = v.PendingTokenRevocationsOf(raftfsm.UserSubject(user))
	}
	for d := range pending {
		other, waits := provider.BlockingCredential(v, d, a.now())
		id := d.Credential()
		_, subject, _ := strings.Cut(id, ":")
		if !waits && d.Failures == 0 || !chosen(d.Upstream, subject) {
			continue
		}
		c, ok := known[id]
		if !ok {
			c = &Credential{
				ID: id, Upstream: d.Upstream, Subject: subject, Grant: raftfsm.GrantAuthorizationCode, State: raftfsm.CredentialRevoked,
				Generation: d.Generation,
				Issuer:     d.Issuer, Obtained: at(d.CreateTime),
			}
			known[id], list = c, append(list, c)
		}
		c.Unrevoked++
		c.WaitsFor = cmp.Or(c.WaitsFor, other)
	}
	return list
}

func (a *api) registerCredentials(routes table) {
	type listInput struct {
		Upstream string `query:"upstream" maxLength:"63"`
		User     string `query:"user" maxLength:"320" doc:"Only this user's credentials: IDP#SUB, an email address or a login."`
		Needs    string `query:"needs" enum:"user,operator,anybody" doc:"Only credentials that need action by a user, an operator or either."`
		Page
	}
	handle(routes, operation(everyone.andTeams(), http.MethodGet, "/v1/credentials", "listCredentials",
		"List credentials, without their secret values"),
		func(ctx context.Context, in *listInput) (*List[Credential], error) {
			v, now := a.Store.Read(), a.now()
			user, err := findUser(ctx, v, in.User)
			if err != nil {
				return nil, err
			}
			chosen := func(upstream, subject string) bool {
				if c, ok := v.Credential(raftfsm.CredentialID(upstream, subject)); ok && !caller(ctx).maySeeCredential(c) {
					return false
				}
				return (in.Upstream == "" || in.Upstream == upstream) && (user == "" || raftfsm.UserSubject(user) == subject)
			}
			credentials := withWithdrawn(v, storedCredentials(v, in.After, in.Upstream, user))
			list := pageOf(in.Page, credentials, func(c *raftfsm.Credential) string { return c.ID }, func(c *raftfsm.Credential) *Credential {
				needs := repairedBy(c, now)
				wanted := in.Needs == "" || in.Needs == needs || in.Needs == "anybody" && needs != ""
				if !wanted || !chosen(c.Upstream, c.Subject) {
					return nil
				}
				out := newCredential(c)
				out.Needs = needs
				out.UserName = userName(ctx, v, strings.TrimPrefix(c.Subject, raftfsm.UserSubject("")))
				return out
			})
			list.Items = a.addPendingRevocations(v, list.Items, user, func(upstream, subject string) bool {
				return in.Needs == "" && chosen(upstream, subject) && in.has(raftfsm.CredentialID(upstream, subject), list.Next)
			})
			return list, nil
		})
}
