package oversight

import (
	"cmp"
	"context"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

type entitlementsInput struct {
	After string `query:"after" maxLength:"512" doc:"The value of next in the previous page."`
}

func (a *API) serveListEntitlements(ctx context.Context, in *entitlementsInput) (*wire.EntitlementList, error) {
	inspector := a.inspector()
	v := inspector.View
	review, err := inspector.Review(ctx, in.After)
	if err != nil {
		return nil, err
	}
	list := &wire.EntitlementList{Items: []wire.EntitledCaller{}, Next: review.Next, Notes: review.Notes}
	for _, entitled := range review.Callers {
		caller := wire.EntitledCaller{Entitled: entitled}
		if u, ok := v.User(entitled.User); ok {
			var person wire.Reach
			addPerson(&person, v, u, inspector.Now)
			caller.Name = person.Name
			caller.Email = cmp.Or(person.Addresses...)
			caller.Status = person.Status
		} else {
			caller.Owner = v.AgentOrEmpty(entitled.Agent).Owner
		}
		list.Items = append(list.Items, caller)
	}
	return list, nil
}
