package adminconsole

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

// phrase is a sentence, or a part of one. It is not a string, so that the page can set names apart from the console's own words.
type phrase []word

// word is either the console's own text, or a name that somebody else has chosen.
type word struct {
	Text   string
	IsName bool
	// ID is shown on demand, if the name stands for one.
	ID, Link string
}

func say(text string) phrase { return phrase{{Text: text}} }

func named(name string) phrase { return phrase{{Text: name, IsName: true}} }

func linked(name, to string) phrase { return phrase{{Text: name, IsName: true, Link: to}} }

// then appends text, and after it more phrases.
func (p phrase) then(text string, more ...phrase) phrase {
	return slices.Concat(p, say(text), slices.Concat(more...))
}

// sentence adds the capital letter and the full stop. Names keep their case.
func (p phrase) sentence() phrase {
	p = p.then(".")
	if first := &p[0]; !first.IsName {
		first.Text = string(unicode.ToUpper(rune(first.Text[0]))) + first.Text[1:]
	}
	return p
}

// text returns the phrase without its links.
func (p phrase) text() string {
	var text strings.Builder
	for _, part := range p {
		text.WriteString(part.Text)
	}
	return text.String()
}

// series joins the phrases that are not empty, as in "a, b and c".
func series(conjunction string, parts ...phrase) (p phrase) {
	parts = slices.DeleteFunc(slices.Clone(parts), func(part phrase) bool { return len(part) == 0 })
	for i, part := range parts {
		switch i {
		case 0:
			p = part
		case len(parts) - 1:
			p = p.then(" "+conjunction+" ", part)
		default:
			p = p.then(", ", part)
		}
	}
	return p
}

// firstFew describes the first names, and counts the others.
func firstFew(names []string, describe func(string) phrase) (parts []phrase) {
	const most = 6
	for i, name := range names {
		if i == most {
			return append(parts, say(fmt.Sprint(len(names)-most, " more")))
		}
		parts = append(parts, describe(name))
	}
	return parts
}

func allOf(names []string, describe func(string) phrase) phrase {
	return series("and", firstFew(names, describe)...)
}

// withNoun returns a phrase such as "the groups a and b". It is empty without names.
func withNoun(noun string, names []string, describe func(string) phrase) phrase {
	if len(names) == 0 {
		return nil
	}
	if len(names) > 1 || toolname.IsPattern(names[0]) {
		noun += "s"
	}
	return say("the ").then(noun+" ", allOf(names, describe))
}

func agentPhrase(name string) phrase { return linked(name, link("agents/show", "name", name)) }

func upstreamPhrase(pattern string) phrase {
	switch {
	case pattern == "*":
		return say("every server")
	case toolname.IsPattern(pattern):
		return withNoun("server", []string{pattern}, named)
	}
	return linked(pattern, link("upstreams/show", "name", pattern))
}

// directory finds the names of the users and groups on one page. A name that it cannot find, for whatever reason, is shown as its id.
type directory struct {
	q     *request
	users map[string]string
	// groups are read on first use, because counting claimed groups reads every user. Admin roles know them by other ids than rules do.
	groups, adminGroups map[string]*wire.Group
	allGroups           []*wire.Group
}

// Directory returns a new directory. A page should use only one.
func (q *request) Directory() *directory { return &directory{q: q, users: map[string]string{}} }

// User names the user with an id.
func (d *directory) User(id string) phrase {
	if _, isCached := d.users[id]; !isCached {
		user, _ := d.q.api.RuleUser(d.q.ctx, id)
		d.users[id] = user.Name
	}
	if d.users[id] == "" {
		return named(id)
	}
	return phrase{{Text: d.users[id], IsName: true, ID: id, Link: link("users/show", "id", id)}}
}

func (d *directory) loadGroups() {
	if d.groups != nil {
		return
	}
	d.groups, d.adminGroups = map[string]*wire.Group{}, map[string]*wire.Group{}
	list, _ := d.q.api.GroupPage(d.q.ctx, client.Page{})
	d.allGroups = list.Items
	for _, g := range list.Items {
		d.adminGroups[g.IdP+"#"+g.AdminID] = g
		for _, id := range g.Names {
			d.groups[id] = g
		}
	}
}

func (d *directory) group(id string) phrase {
	d.loadGroups()
	return groupPhrase(id, d.groups[id])
}

// Memberships names each of a user's groups once. The API lists a SCIM group under both its display name and its external id.
func (d *directory) Memberships(of *wire.UserGroups) (groups []word) {
	if of.Source == wire.GroupsFromSCIM {
		d.loadGroups()
	}
	for _, id := range of.Names {
		name := withoutProvider(id)
		if g := d.groups[id]; g != nil {
			if id != g.ID && slices.Contains(of.Names, g.ID) {
				continue
			}
			name = cmp.Or(g.Name, name)
		}
		groups = append(groups, word{Text: name, IsName: true, ID: id, Link: link("groups/show", "id", id)})
	}
	slices.SortStableFunc(groups, func(a, b word) int { return cmp.Compare(a.Text, b.Text) })
	return groups
}

func groupPhrase(id string, g *wire.Group) phrase {
	if g == nil {
		return named(id)
	}
	return phrase{{Text: cmp.Or(g.Name, id), IsName: true, ID: id, Link: link("groups/show", "id", g.ID)}}
}

// admin names the holder of an admin role, which is given as IDP#user:SUBJECT, IDP#group:ID or IDP#workload:CLAIMS.
func (d *directory) admin(entry string) phrase {
	provider, entry, _ := strings.Cut(entry, "#")
	kind, subject, _ := strings.Cut(entry, ":")
	id := provider + "#" + subject
	if kind == "user" {
		return d.User(id)
	}
	if kind == "workload" {
		return slices.Concat(say("workloads with "), named(subject))
	}
	d.loadGroups()
	return slices.Concat(say("the group "), groupPhrase(id, d.adminGroups[id]))
}

// appointment is an admin role with its holders.
type appointment struct {
	Role    wire.Role
	Holders phrase
}

// Admins returns the admin roles that an identity provider gives to anybody.
func (d *directory) Admins(p *manifest.IdentityProvider) (list []appointment) {
	add := func(role wire.Role, entries []string) {
		if len(entries) > 0 {
			list = append(list, appointment{role, allOf(entries, func(entry string) phrase { return d.admin(p.Metadata.Name + "#" + entry) })})
		}
	}
	add(wire.RoleOwner, p.Spec.Admins.Owner)
	add(wire.RoleSecurity, p.Spec.Admins.Security)
	add(wire.RoleOperator, p.Spec.Admins.Operator)
	add(wire.RoleAuditor, p.Spec.Admins.Auditor)
	add(wire.RoleViewer, p.Spec.Admins.Viewer)
	return list
}
