package adminconsole

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// pickSource says what the values of a field name. The form suggests those things, and shows people and groups by name.
type pickSource string

const (
	pickPeople     pickSource = "people"      // IDP#SUBJECT
	pickGroups     pickSource = "groups"      // IDP#NAME
	pickAdmins     pickSource = "admins"      // user:SUBJECT, group:ID or workload:CLAIMS, of the identity provider that is edited
	pickTeamAdmins pickSource = "team-admins" // IDP#user:SUBJECT or IDP#group:ID
	pickAgents     pickSource = pickSource(manifest.KindAgent)
	pickServers    pickSource = pickSource(manifest.KindUpstream)
	pickRoles      pickSource = pickSource(manifest.KindRole)
	pickProviders  pickSource = pickSource(manifest.KindIdentityProvider)
)

// The prefixes of the holders of an admin role.
const adminUser, adminGroup, adminWorkload = "user:", "group:", "workload:"

// picker is the state of a control that suggests values.
type picker struct {
	Source pickSource
	// Known has the stored and the entered values with their names. Unknown has the entered texts that name nothing.
	Known   []option
	Unknown []string
}

// suggestionList holds the suggestions that all pickers with one source share.
type suggestionList struct {
	Source  pickSource
	Options []option
}

// addPicker replaces the entered names by the ids that a resource stores.
func (b *controlBuilder) addPicker(c *control) {
	c.Picker.Source = c.picks
	if !slices.Contains(b.sources, c.picks) {
		b.sources = append(b.sources, c.picks)
	}
	c.Values = slices.Clone(c.Values)
	for i, text := range c.Values {
		if slices.Contains(c.storedValues, text) {
			continue
		}
		if id, err := b.resolve(c.picks, text); err != nil {
			b.addMistake(c.at, err.Error())
			c.Picker.Unknown = append(c.Picker.Unknown, text)
		} else {
			c.Values[i] = id
		}
	}
	for _, id := range difference(slices.Concat(c.storedValues, c.Values), c.Picker.Unknown) {
		c.Picker.Known = append(c.Picker.Known, option{id, b.nameOf(c.picks, id)})
	}
}

func (b *controlBuilder) resolve(source pickSource, text string) (string, error) {
	q, provider := b.q, b.resource.Head().Metadata.Name
	switch {
	case source == pickAdmins && strings.HasPrefix(text, adminWorkload): // a group of that name must not take the role
		return text, nil
	case source == pickAdmins && !strings.HasPrefix(text, adminUser):
		g, err := b.findGroup(provider, strings.TrimPrefix(text, adminGroup))
		mayBePerson := strings.Contains(text, "@") && !strings.HasPrefix(text, adminGroup) // a group can be named like an address
		if g != nil && g.AdminID != "" && !mayBePerson {
			return adminGroup + g.AdminID, nil
		}
		if err != nil {
			return "", err
		}
		return q.api.AdminEntry(q.ctx, provider, text)
	case strings.Contains(text, "#"): // an id, which may be that of somebody who has yet to sign in
		return text, nil
	case source == pickGroups:
		g, err := b.findGroup("", text)
		if g == nil {
			return "", cmp.Or(err, invalid("no known group is named %q: choose one, or write it as PROVIDER#NAME", text))
		}
		return g.ID, nil
	case source == pickPeople:
		user, err := q.api.RuleUser(q.ctx, text)
		return user.ID, err
	case source == pickTeamAdmins:
		return b.resolveTeamAdmin(text)
	}
	return text, nil
}

func (b *controlBuilder) resolveTeamAdmin(text string) (string, error) {
	if !strings.Contains(text, "@") {
		g, err := b.findGroup("", text)
		if err != nil {
			return "", err
		}
		if g != nil && g.AdminID != "" {
			return g.IdP + "#" + adminGroup + g.AdminID, nil
		}
	}
	user, err := b.q.api.RuleUser(b.q.ctx, text)
	return strings.Replace(user.ID, "#", "#"+adminUser, 1), err
}

// findGroup returns the group with an id or a name, or nil. An empty provider stands for any. The id wins, because people who may rename a
// group must not be able to give it another group's role.
func (b *controlBuilder) findGroup(provider, name string) (*wire.Group, error) {
	b.directory.loadGroups()
	if g := b.directory.adminGroups[provider+"#"+name]; g != nil {
		return g, nil
	}
	var found *wire.Group
	for _, g := range b.directory.allGroups {
		if g.Name != name || cmp.Or(provider, g.IdP) != g.IdP {
			continue
		}
		if found != nil {
			return nil, invalid("several groups are named %q: choose one from the suggestions", name)
		}
		found = g
	}
	return found, nil
}

func (b *controlBuilder) nameOf(source pickSource, id string) string {
	if source == pickPeople || strings.Contains(id, adminUser) {
		b.namedPeople++
		if b.namedPeople > suggestions { // each name takes a request
			return id
		}
	}
	switch source {
	case pickPeople:
		return b.directory.User(id).text()
	case pickGroups:
		return b.directory.group(id).text()
	case pickAdmins:
		return b.directory.admin(b.resource.Head().Metadata.Name + "#" + id).text()
	case pickTeamAdmins:
		return b.directory.admin(id).text()
	}
	return id
}

// listSuggestions returns the suggestions for the form's pickers. console.js asks for the form again with the parameter "search" while
// somebody types, because no page can hold a whole directory.
func (b *controlBuilder) listSuggestions() (lists []suggestionList, _ error) {
	page := client.Page{Limit: suggestions, Search: truncate(b.q.Value("search"), 200)}
	for _, source := range b.sources {
		var groups, others []option
		var groupsErr, err error
		if source == pickGroups || source == pickAdmins || source == pickTeamAdmins {
			groups, groupsErr = b.suggestGroups(source, page)
		}
		switch source {
		case pickPeople, pickAdmins, pickTeamAdmins:
			others, err = b.suggestPeople(source, page)
		case pickAgents, pickServers, pickRoles, pickProviders:
			others, err = b.suggestResources(manifest.Kind(source), page)
		}
		if err := cmp.Or(groupsErr, err); err != nil {
			return nil, err
		}
		lists = append(lists, suggestionList{source, append(groups, others...)})
	}
	return lists, nil
}

func (b *controlBuilder) suggestGroups(source pickSource, page client.Page) (options []option, _ error) {
	groups, err := b.q.api.GroupPage(b.q.ctx, page)
	for _, g := range groups.Items {
		label := g.Name + ", a group of " + headcount(g.Members)
		switch {
		case source == pickGroups:
			options = append(options, option{g.ID, label})
		case source == pickTeamAdmins && g.AdminID != "":
			options = append(options, option{g.IdP + "#" + adminGroup + g.AdminID, label})
		case g.IdP == b.resource.Head().Metadata.Name && g.AdminID != "":
			options = append(options, option{adminGroup + g.AdminID, label})
		}
	}
	return options, err
}

func (b *controlBuilder) suggestPeople(source pickSource, page client.Page) (options []option, _ error) {
	if b.q.team != nil { // teams cannot look up people
		return nil, nil
	}
	users, err := b.q.api.UserPage(b.q.ctx, page)
	for _, u := range users.Items {
		label := strings.TrimSpace(u.Name + " " + cmp.Or(u.Email, u.Login))
		switch provider, subject, _ := strings.Cut(u.ID, "#"); {
		case source == pickPeople:
			options = append(options, option{u.ID, label})
		case source == pickTeamAdmins:
			options = append(options, option{provider + "#" + adminUser + subject, label})
		case provider == b.resource.Head().Metadata.Name:
			options = append(options, option{adminUser + subject, label})
		}
	}
	return options, err
}

func (b *controlBuilder) suggestResources(k manifest.Kind, page client.Page) (options []option, _ error) {
	list, err := client.ResourcePage[manifest.Envelope](b.q.ctx, b.q.api, k, page)
	for _, r := range list.Items {
		options = append(options, option{Value: r.Metadata.Name})
	}
	return options, err
}
