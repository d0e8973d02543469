package credentials

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// NewCredential describes a credential without its secret values.
func NewCredential(c *raftfsm.Credential) *wire.Credential {
	out := &wire.Credential{
		ID: c.ID, Upstream: c.Upstream, Subject: c.Subject, Grant: c.Grant, State: c.State, Generation: c.Generation, Header: c.Header,
		Scope:  c.Scope,
		Issuer: c.Issuer, Obtained: wire.Time(c.ObtainTime), Expires: wire.Time(c.ExpireTime), RefreshAt: wire.Time(c.RefreshTime),
		Refreshable: len(c.RefreshHash) > 0,
		Failures:    c.Failures, Problem: c.Problem, FailureReason: c.FailureReason,
	}
	if out.Obtained.IsZero() {
		out.Obtained = wire.Time(c.ModifyTime) // such a credential is never refreshed, so it was obtained when it was last written
	}
	if c.IsResting(time.Now()) {
		out.Resting = true
		out.Expires = time.Time{}
	}
	if c.Aside != nil {
		out.AsideUntil = wire.Time(c.Aside.Until)
		out.Refreshable = false
		out.Problem = "a change removed this account, which is " + wire.RecoverableUntil(out.AsideUntil) + " by undoing the change"
	}
	if c.AwaitsUser() {
		out.Problem = awaitedSignIn(c)
	}
	if c.IsRejected() {
		out.Rejected = wire.Time(c.RejectTime)
		out.Problem = cmp.Or(out.Problem, "the server rejects this credential with status 401")
	}
	if c.Attempt != nil {
		out.Attempt = &wire.Attempt{ID: c.Attempt.ID, Node: c.Attempt.Node, Began: wire.Time(c.Attempt.BeginTime), Deadline: out.RefreshAt}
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

// WithWithdrawn completes credentials that are in id order. If an upstream's Vault secret was withdrawn, its shared credential is shown as
// failing, and is synthesized if none is stored, because the state marks only the upstream.
func WithWithdrawn(v raftfsm.View, credentials iter.Seq[*raftfsm.Credential]) iter.Seq[*raftfsm.Credential] {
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
		c.FailureReason, c.Problem = credential.SharedFailure(v, u)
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
func (a *API) addPendingRevocations(
	v raftfsm.View, list []*wire.Credential, user string, chosen func(upstream, subject string) bool,
) []*wire.Credential {
	known := map[string]*wire.Credential{}
	for _, c := range list {
		known[c.ID] = c
	}
	pending := v.PendingTokenRevocations()
	if user != "" {
		pending = v.PendingTokenRevocationsOf(raftfsm.UserSubject(user))
	}
	for d := range pending {
		other, waits := provider.BlockingCredential(v, d, a.Now())
		id := d.Credential()
		_, subject, _ := strings.Cut(id, ":")
		if (!waits && d.Failures == 0) || !chosen(d.Upstream, subject) {
			continue
		}
		c, ok := known[id]
		if !ok {
			c = &wire.Credential{
				ID: id, Upstream: d.Upstream, Subject: subject, Grant: raftfsm.GrantAuthorizationCode, State: raftfsm.CredentialRevoked,
				Generation: d.Generation,
				Issuer:     d.Issuer, Obtained: wire.Time(d.CreateTime),
			}
			known[id] = c
			list = append(list, c)
		}
		c.Unrevoked++
		c.WaitsFor = cmp.Or(c.WaitsFor, other)
	}
	return list
}

type listCredentialsInput struct {
	Upstream string `query:"upstream" maxLength:"63"`
	User     string `query:"user" maxLength:"320" doc:"Only this user's credentials: IDP#SUB, an email address or a login."`
	Needs    string `query:"needs" enum:"user,operator,anybody" doc:"Only credentials that need action by a user, an operator or either."`
	route.Page
}

func (a *API) serveListCredentials(ctx context.Context, in *listCredentialsInput) (*wire.List[wire.Credential], error) {
	v := a.Store.Read()
	now := a.Now()
	user, err := lookup.FindUser(ctx, v, in.User)
	if err != nil {
		return nil, err
	}
	chosen := func(upstream, subject string) bool {
		if c, ok := v.Credential(raftfsm.CredentialID(upstream, subject)); ok && !route.Caller(ctx).MaySeeCredential(c) {
			return false
		}
		return (in.Upstream == "" || in.Upstream == upstream) && (user == "" || raftfsm.UserSubject(user) == subject)
	}
	credentials := WithWithdrawn(v, storedCredentials(v, in.After, in.Upstream, user))
	list := route.PageOf(in.Page, credentials, func(c *raftfsm.Credential) string { return c.ID },
		func(c *raftfsm.Credential) *wire.Credential {
			needs := lookup.RepairedBy(c, now)
			wanted := in.Needs == "" || in.Needs == needs || (in.Needs == "anybody" && needs != "")
			if !wanted || !chosen(c.Upstream, c.Subject) {
				return nil
			}
			out := NewCredential(c)
			out.Needs = needs
			out.Problem = cmp.Or(out.Problem, credential.SharedAccountProblem(v, c, a.Clock()))
			out.UserName = lookup.UserName(ctx, v, strings.TrimPrefix(c.Subject, raftfsm.UserSubject("")))
			return out
		})
	list.Items = a.addPendingRevocations(v, list.Items, user, func(upstream, subject string) bool {
		return in.Needs == "" && chosen(upstream, subject) && in.Has(raftfsm.CredentialID(upstream, subject), list.Next)
	})
	return list, nil
}

// awaitedSignIn explains an account that was set aside when its user's access ended.
func awaitedSignIn(c *raftfsm.Credential) string {
	return "the user's access ended, and the account is " + wire.RecoverableUntil(wire.Time(c.Aside.Until)) + " if they sign in again"
}
