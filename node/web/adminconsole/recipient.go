package adminconsole

import (
	"cmp"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// chooser is the input for one kind of recipient. Its choices match what has been typed so far, and console.js renews them.
type chooser struct {
	Kind, Label, Hint string
	Choices           []recipientChoice
}

type recipientChoice struct{ ID, Label string }

// recipientForm is the part of a form that asks whose access changes.
type recipientForm struct {
	Kind      string
	Choosers  []chooser
	Providers []string // those at which people sign in
	HasGoogle bool
}

func (q *request) recipientForm() (f recipientForm, err error) {
	providers, err := client.ResourcePage[manifest.IdentityProvider](q.ctx, q.api, manifest.KindIdentityProvider, client.Page{})
	if err != nil {
		return f, err
	}
	f.Kind = cmp.Or(q.Value("kind"), "agent")
	for _, p := range providers.Items {
		if p.Spec.ClientID != "" {
			f.Kind, f.Providers = cmp.Or(q.Value("kind"), "group"), append(f.Providers, p.Metadata.Name)
			f.HasGoogle = f.HasGoogle || manifest.NeedsHostedDomain(p.Spec.Issuer)
		}
	}
	f.Choosers, err = q.choosers()
	return f, err
}

// chosenHolder reads a link, which has only one holder, or a form, which also sends the inputs of the kinds that are not chosen.
func (q *request) chosenHolder() (h wire.Holder, isChosen bool) {
	for kind, field := range fieldsOfHolder(&h) {
		if cmp.Or(q.Value("kind"), kind) == kind {
			*field = q.Value(kind)
		}
	}
	if h.Group != "" {
		h.Group = q.r.Form.Get("group") // spaces can belong to the name
	}
	return h, h != wire.Holder{}
}

func fieldsOfHolder(h *wire.Holder) map[string]*string {
	return map[string]*string{"agent": &h.Agent, "user": &h.User, "group": &h.Group, "role": &h.Role, "provider": &h.EveryoneAt}
}

func (q *request) choosers() ([]chooser, error) {
	matching := func(kind string) client.Page {
		return client.Page{Limit: suggestions, Search: truncate(q.Value(kind), 200)}
	}
	group := chooser{Kind: "group", Label: "Group", Hint: "Choose one, or type its name exactly as the identity provider sends it."}
	groups, err := q.api.GroupPage(q.ctx, matching("group"))
	if err != nil {
		return nil, err
	}
	for _, g := range groups.Items {
		group.Choices = append(group.Choices, recipientChoice{g.ID, g.Name + ", " + headcount(g.Members)})
	}

	user := chooser{Kind: "user", Label: "Person", Hint: "Type their id, as IDP#SUB. Teams cannot look up people."}
	if q.team == nil {
		user.Hint = "Type a name and choose the person, or give their email address or id."
		users, err := q.api.UserPage(q.ctx, matching("user"))
		if err != nil {
			return nil, err
		}
		for _, u := range users.Items {
			user.Choices = append(user.Choices, recipientChoice{u.ID, strings.TrimSpace(u.Name + " " + cmp.Or(u.Email, u.Login))})
		}
	}

	agent := chooser{Kind: "agent", Label: "Agent", Hint: "When the agent acts for a person, that person needs access too."}
	agents, err := client.ResourcePage[manifest.Envelope](q.ctx, q.api, manifest.KindAgent, matching("agent"))
	for _, a := range agents.Items {
		if q.mayNameAgent(a.Metadata.Name) {
			agent.Choices = append(agent.Choices, recipientChoice{ID: a.Metadata.Name})
		}
	}
	return []chooser{group, user, agent}, err
}

// mayNameAgent reports whether the signed-in team's policies may name an agent. It is true for all other roles.
func (q *request) mayNameAgent(name string) bool {
	return q.team == nil || manifest.MayNameAgent(new(q.team.Record()), name)
}
