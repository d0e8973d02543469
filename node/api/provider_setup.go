package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity/login"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const issuerProbeTimeout = 5 * time.Second

const maxLatestSignIns = 5

// registerIssuerDiscovery adds the test of an issuer. It allows the same roles and URLs as applying an identity provider does.
func (a *api) registerIssuerDiscovery(routes route.Table) {
	type issuerInput struct{ Body wire.IssuerRequest }
	discover := route.Operation(route.Security, http.MethodPost, wire.PathIssuerDiscovery, "discoverIssuer", "Test an OpenID Connect issuer")
	route.Handle(routes, discover, func(ctx context.Context, in *issuerInput) (*wire.IssuerDiscovery, error) {
		record := raftfsm.IdentityProvider{Name: "preview", ClientID: "preview", Issuer: in.Body.Issuer, CACert: []byte(in.Body.CACert)}
		if problems := manifest.IdentityProviderOf(&record).Validate(); len(problems) > 0 {
			return nil, route.Invalid(problems)
		}
		if a.Audit.Append(ctx, a.AuditRecord(ctx, route.Action{Method: "discover", Kind: "issuer", Name: raftfsm.Origin(record.Issuer)},
			nil)) != nil {
			return nil, route.ErrUnrecorded()
		}
		ctx, cancel := context.WithTimeout(ctx, issuerProbeTimeout)
		defer cancel()
		address, err := login.Probe(ctx, &record)
		switch {
		case err == nil:
			return &wire.IssuerDiscovery{SignInURL: address}, nil
		case ctx.Err() != nil:
			return &wire.IssuerDiscovery{Problem: fmt.Sprintf("the issuer did not respond within %s", issuerProbeTimeout)}, nil
		}
		return &wire.IssuerDiscovery{Problem: err.Error()}, nil
	})
}

func (a *api) registerSignIns(routes route.Table) {
	type signInsInput struct {
		Provider string `query:"identityProvider" maxLength:"63" doc:"Only users of this identity provider."`
	}
	list := route.Operation(route.Everyone, http.MethodGet, wire.PathSignIns, "listSignIns", "List the five users who signed in last")
	route.Handle(routes, list, func(ctx context.Context, in *signInsInput) (*wire.List[wire.User], error) {
		v, users := a.Store.Read(), []*wire.User{}
		for _, r := range latestSignIns(v, in.Provider) {
			user := newUser(v, r, a.Clock())
			if route.MaySeeUsers(ctx) {
				user.Groups = groupsOfUser(v, r.ID, a.Clock())
			}
			users = append(users, user)
		}
		return &wire.List[wire.User]{Items: users}, nil
	})
}

// latestSignIns returns the users who signed in last, with the latest first. An empty provider means all.
func latestSignIns(v raftfsm.View, provider string) (latest []*raftfsm.User) {
	for u := range v.Users() {
		if u.LoginTime == 0 || provider != "" && u.IdP != provider {
			continue
		}
		i, _ := slices.BinarySearchFunc(latest, u, func(a, b *raftfsm.User) int { return cmp.Compare(b.LoginTime, a.LoginTime) })
		latest = slices.Insert(latest, i, u)
		latest = latest[:min(len(latest), maxLatestSignIns)]
	}
	return latest
}
