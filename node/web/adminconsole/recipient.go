package adminconsole

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

// recipient is the group, person or agent who is given access.
type recipient struct {
	id   string
	rule manifest.Rule // names only the recipient
	// slug goes into the policy's name. It is never a person's name, because teams read policies and the history outlasts an erasure.
	slug string
	// description begins a sentence, and note is a whole one.
	description, note string
}

// chooser is the input for one kind of recipient. Its choices match what has been typed so far, and console.js renews them.
type chooser struct {
	Kind, Label, Hint string
	Choices           []recipientChoice
}

type recipientChoice struct{ ID, Label string }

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
		if q.teamCan("POST agents/permit", queryOf([]string{"name", a.Metadata.Name})) {
			agent.Choices = append(agent.Choices, recipientChoice{ID: a.Metadata.Name})
		}
	}
	return []chooser{group, user, agent}, err
}

func (q *request) chosenRecipient() (recipient, error) {
	kind := q.Value("kind")
	switch text := q.Value(kind); {
	case text == "":
	case kind == "group":
		return q.groupRecipient(q.r.Form.Get(kind))
	case kind == "user":
		return q.userRecipient(text)
	case kind == "agent":
		_, _, err := q.api.Get(q.ctx, manifest.KindAgent, text)
		return recipient{id: text, rule: manifest.Rule{Agents: []string{text}}, slug: text, description: "The agent " + text}, err
	}
	return recipient{}, invalid("Choose the group, person or agent who gets access.")
}

func (q *request) userRecipient(text string) (recipient, error) {
	u, err := q.api.RuleUser(q.ctx, text)
	r := recipient{id: u.ID, rule: manifest.Rule{Users: []string{u.ID}}, slug: "user", description: "The user " + u.ID}
	if u.Name != "" {
		r.description = fmt.Sprintf("%s (%s)", summary(u.Name), u.ID)
	} else {
		r.note = "No name can be shown for this id, so check that it is the right one."
	}
	return r, err
}

// groupRecipient accepts IDP#NAME, or a name that can mean only one provider's group. The group need not be known: without SCIM, the
// gateway learns of it only when a member signs in.
func (q *request) groupRecipient(text string) (recipient, error) {
	providers, err := q.providerNames()
	if err != nil {
		return recipient{}, err
	}
	if len(providers) == 0 {
		return recipient{}, invalid("Groups come from an identity provider. Set one up under Sign-in first.")
	}
	if idp, name, ok := strings.Cut(strings.TrimLeftFunc(text, unicode.IsSpace), "#"); ok && slices.Contains(providers, idp) {
		providers, text = []string{idp}, name
	}
	plain := strings.TrimSpace(text)
	var ids []string
	var known []wire.Group
	for _, idp := range providers {
		ids = append(ids, idp+"#"+plain)
		// Spaces around a name are usually pasted by accident, but some directories' names have them.
		g, err := q.api.Group(q.ctx, idp+"#"+text)
		if statusOf(err) == http.StatusNotFound && plain != text {
			g, err = q.api.Group(q.ctx, idp+"#"+plain)
		}
		if err == nil {
			known = append(known, g)
		} else if statusOf(err) != http.StatusNotFound {
			return recipient{}, err
		}
	}
	r := recipient{id: ids[0], slug: plain}
	switch {
	case len(known) == 1 && len(known[0].Names) == 0:
		return r, invalid("%s", strings.Join(known[0].Notes(), " "))
	case len(known) == 1:
		r.id, r.slug = known[0].ID, known[0].Name
		r.description = fmt.Sprintf("The group %s (%s)", summary(known[0].Name), headcount(known[0].Members))
	case len(ids) == 1:
		r.description = "The group " + summary(plain)
		r.note, err = q.describeUnknownGroup(providers[0], plain)
	default:
		return r, invalid("Say which identity provider's group you mean: write %s.", strings.Join(ids, " or "))
	}
	r.rule.Groups = []string{r.id}
	return r, err
}

// describeUnknownGroup points out a known group whose name differs only in case or surrounding spaces. It does not choose that group,
// because the provider may have both.
func (q *request) describeUnknownGroup(idp, name string) (string, error) {
	const unknown = "No member of this group is known yet, so check its spelling. "
	similar, err := q.api.GroupPage(q.ctx, client.Page{Limit: pageSize, Search: truncate(name, 200)})
	for _, g := range similar.Items {
		if g.IdP == idp && strings.EqualFold(strings.TrimSpace(g.Name), name) {
			return unknown + fmt.Sprintf("Names must match exactly: did you mean %q (%s)?", g.Name, headcount(g.Members)), nil
		}
	}
	return unknown + "The rule applies once the provider reports members.", err
}

// providerNames lists the identity providers.
func (q *request) providerNames() (names []string, err error) {
	list, err := client.ResourcePage[manifest.Envelope](q.ctx, q.api, manifest.KindIdentityProvider, client.Page{})
	for _, p := range list.Items {
		names = append(names, p.Metadata.Name)
	}
	return names, err
}
