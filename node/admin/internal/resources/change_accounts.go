package resources

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// spareAccounts makes a command set aside the accounts that it would otherwise destroy.
func (a *API) spareAccounts(c raftfsm.Command) {
	until := a.Clock().Add(raftfsm.AsidePeriod).UnixMilli()
	switch c := c.(type) {
	case *raftfsm.PutUpstream:
		c.Time = a.Now()
		c.AsideUntil = until
	case *raftfsm.DeleteUpstream:
		c.Time = a.Now()
		c.AsideUntil = until
	case *raftfsm.PutIdentityProvider:
		c.Time = a.Now()
		c.AsideUntil = until
	case *raftfsm.DeleteIdentityProvider:
		c.AsideUntil = until
	}
}

// accountsOf yields the users' accounts that depend on a resource, which need not exist.
func accountsOf(v raftfsm.View, name wire.ResourceName) iter.Seq[*raftfsm.Credential] {
	return func(yield func(*raftfsm.Credential) bool) {
		switch name.Kind {
		case manifest.KindUpstream:
			for c := range v.CredentialsAt(name.Name) {
				if isConnectedAccount(c) && !yield(c) {
					return
				}
			}
		case manifest.KindIdentityProvider:
			prefix := raftfsm.UserID(name.Name, "")
			for c := range v.Credentials() {
				if isConnectedAccount(c) && strings.HasPrefix(c.User(), prefix) && !yield(c) {
					return
				}
			}
		}
	}
}

func isConnectedAccount(c *raftfsm.Credential) bool {
	return c.IsAccount() && c.State != raftfsm.CredentialEmpty && c.State != raftfsm.CredentialRevoked
}

// hasAnythingAside reports whether deleting a resource destroys something even if it has been pruned already.
func hasAnythingAside(v raftfsm.View, name wire.ResourceName) bool {
	if name.Kind == manifest.KindIdentityProvider {
		if len(v.DormantAt(name.Name)) > 0 {
			return true
		}
		for range v.BlocksAsideAt(name.Name) {
			return true
		}
	}
	if name.Kind == manifest.KindUpstream {
		for range v.CredentialsAt(name.Name) { // includes the records of revocations
			return true
		}
	}
	return hasAccountsAside(v, name)
}

func hasAccountsAside(v raftfsm.View, name wire.ResourceName) bool {
	return lookup.CountIf(accountsOf(v, name), func(c *raftfsm.Credential) bool { return c.Aside != nil }) > 0
}

// compareAccounts counts what an edit does to users' accounts, from the states before and after it.
func compareAccounts(e *edit, before, after raftfsm.View) (changes wire.AccountChanges, destroyed int) {
	oldProvider, _ := before.IdentityProvider(e.Name)
	nextProvider, _ := after.IdentityProvider(e.Name)
	hasUserOf := func(p *raftfsm.IdentityProvider, c *raftfsm.Credential) bool {
		return e.Kind == manifest.KindIdentityProvider && p != nil && p.HasUsersOf(c.Aside.UserIssuer)
	}
	for old := range accountsOf(before, e.ResourceName) {
		switch now, ok := after.Credential(old.ID); {
		case !ok || !isConnectedAccount(now):
			destroyed++
		case old.Aside == nil && now.Aside != nil:
			changes.SetAside++
		case old.Aside != nil && now.Aside == nil:
			changes.Restored++
		case old.Aside != nil && hasUserOf(nextProvider, old) && !hasUserOf(oldProvider, old):
			changes.AfterSignIn++
		case old.Aside == nil && keepsAccounts(e.command):
			changes.Kept++
		}
	}
	return changes, destroyed
}

// countAccounts sets e.Accounts, and adds the accounts that the edit costs to e.Losses.
func (e *edit) countAccounts(before, after raftfsm.View) {
	var destroyed int
	e.Accounts, destroyed = compareAccounts(e, before, after)
	if destroyed > 0 {
		e.Losses = slices.Insert(e.Losses, 0, wire.Loss{Kind: wire.LostConnectedAccount, Count: destroyed})
	}
	if n := e.Accounts.SetAside; n > 0 {
		e.Losses = slices.Insert(e.Losses, 0, wire.Loss{Kind: wire.LostConnectedAccount, Count: n, SetAside: true})
	}
}

// markKept marks the edits whose accounts are to be kept. A name that matches no edit is an error, because its accounts would be set aside.
func markKept(ctx context.Context, edits []*edit, names []wire.ResourceName) error {
	if len(names) > 0 && route.Caller(ctx).Role != wire.RoleOwner {
		return errOwnersOnly("the address to which users' accounts are sent")
	}
	var problems manifest.Problems
	for i, name := range names {
		position := slices.IndexFunc(edits, func(e *edit) bool { return e.ResourceName == name && e.document != nil })
		if position < 0 || (name.Kind != manifest.KindUpstream && name.Kind != manifest.KindIdentityProvider) {
			problems = append(problems, manifest.Problem{
				Pointer: fmt.Sprint("/keepAccounts/", i),
				Message: name.String() + " is not a server or identity provider that this change writes: check the name",
			})
			continue
		}
		edits[position].keepsAccounts = true
	}
	if len(problems) > 0 {
		return problems
	}
	return nil
}

// keepAccounts makes the command of a marked edit keep users' accounts. It fails if the edit is more than a move.
func (e *edit) keepAccounts(v raftfsm.View) error {
	refuse := func(why string) error {
		return manifest.Problems{{Pointer: "/spec", Message: "the accounts of " + e.String() + " cannot be kept, because " + why}}
	}
	if e.Outcome == wire.Created {
		return refuse("it is new, and accounts do not move to another name")
	}
	switch c := e.command.(type) {
	case *raftfsm.PutUpstream:
		old, _ := v.Upstream(e.Name)
		if !c.Upstream.IsMoveOf(old) {
			return refuse("more than url and caCert changes: keep its authorization server, client, resource and headers")
		}
		c.KeepAccounts = !c.Upstream.HasSameRecipient(old)
	case *raftfsm.PutIdentityProvider:
		old, _ := v.IdentityProvider(e.Name)
		if old.UserClaim != c.Provider.UserClaim {
			return refuse("claims.user changes, so that users get other ids")
		}
		c.KeepAccounts = old.Issuer != c.Provider.Issuer
	}
	return nil
}

func keepsAccounts(c raftfsm.Command) bool {
	switch c := c.(type) {
	case *raftfsm.PutUpstream:
		return c.KeepAccounts
	case *raftfsm.PutIdentityProvider:
		return c.KeepAccounts
	}
	return false
}

// publicURLNotes counts the accounts that depend on a client metadata document under the public URL that next gives up.
func publicURLNotes(v raftfsm.View, next *raftfsm.Settings) []string {
	old, ok := v.Settings()
	if !ok || old.PublicURL == "" || old.PublicURL == next.PublicURL {
		return nil
	}
	n := lookup.CountIf(v.Credentials(), func(c *raftfsm.Credential) bool {
		return isConnectedAccount(c) && credential.DocumentBase(c.ClientID) == old.PublicURL
	})
	if n == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the new publicURL may end %s, whose OAuth client is a metadata document under %s: "+
		"if an authorization server reads that document again, its users must reconnect", wire.Count(n, "connected account"), old.PublicURL)}
}
