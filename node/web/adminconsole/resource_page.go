package adminconsole

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// kindPages says where the console shows the resources of a kind.
type kindPages struct {
	noun, tab string
	// list and page are relative to Path. A kind without a page of its own has the one that showResource renders.
	list, page string
	// whenDeleted is what every deletion of the kind does. The API's dry run tells the rest.
	whenDeleted string
}

func pagesOf(k manifest.Kind) kindPages {
	list := editor{k}.Path()
	switch k {
	case manifest.KindUpstream:
		return kindPages{"server", tabServers, "upstreams", "upstreams/show", "Nobody can call the server through the gateway any more."}
	case manifest.KindAgent:
		return kindPages{"agent", tabAgents, "agents", "agents/show", "The agent can make no more calls."}
	case manifest.KindIdentityProvider:
		return kindPages{"identity provider", tabSignIn, "providers", "providers/show", "Nobody can sign in through this provider any more."}
	case manifest.KindCluster:
		return kindPages{"cluster configuration", tabGeneral, "settings", "settings", "All settings of the cluster return to their defaults."}
	case manifest.KindToolset:
		return kindPages{"tool set", tabToolSets, list, "toolset", "Apps that use the tool set's address lose their tools."}
	case manifest.KindPolicy:
		return kindPages{"policy", tabPolicies, "policies", "", "The policy's rules no longer permit or deny any call."}
	case manifest.KindRole:
		return kindPages{"role", tabRoles, list, "", "The role's groups and people lose it."}
	case manifest.KindTeam:
		return kindPages{"team", tabTeams, list, "", "The team's members can no longer administer what it owns."}
	case manifest.KindRedaction:
		return kindPages{"redaction", tabRedactions, list, "", "The redaction no longer hides any data."}
	case manifest.KindCheck:
		return kindPages{"check", tabChecks, list, "", "The check's service no longer examines any call."}
	}
	return kindPages{}
}

// kindTitle names a kind at the start of a sentence or a title.
func kindTitle(k manifest.Kind) string {
	if k == manifest.KindCluster {
		return string(k)
	}
	return capitalize(pagesOf(k).noun)
}

// resourcePage returns the address of a resource's page.
func resourcePage(k manifest.Kind, name string) string {
	switch page := pagesOf(k).page; {
	case k == manifest.KindCluster:
		return link(page)
	case page != "":
		return link(page, "name", name)
	}
	return link(editor{k}.Path()+"/show", "name", name)
}

func resourceLink(r wire.ResourceName) string { return resourcePage(r.Kind, r.Name) }

// NewResourceLink returns the form that creates a resource of a kind, or "" if the reader could not send it.
func (q *request) NewResourceLink(k manifest.Kind) string {
	i := slices.IndexFunc(formSections(), func(s formSection) bool { return s.kind == k && s.canCreate })
	switch {
	case k == manifest.KindToolset:
		return q.OfferedForm("toolset")
	case k == manifest.KindUpstream:
		return q.OfferedSection("credential", k, "", "ask", "url")
	case i >= 0:
		return q.OfferedSection(formSections()[i].id, k, "")
	}
	return q.OfferedForm(editor{k}.Path() + "/edit")
}

func (e editor) showResource(q *request) error {
	name := q.Value("name")
	if name == "" {
		return q.done(link(pagesOf(e.Kind).list), "")
	}
	r, _, err := q.api.Get(q.ctx, e.Kind, name)
	if err != nil {
		return err
	}
	d := data{"Resource": r, "Editor": e}
	if policy, ok := r.(*manifest.Policy); ok {
		if len(policy.Spec.Rules()) == 0 {
			d["Cedar"] = policy.Spec.Cedar
		}
		overrides, err := q.overridesOf(policy)
		if err != nil {
			return err
		}
		d["Overrides"] = overrides[name]
	}
	q.kind = e.Kind
	return q.render("resource", kindTitle(e.Kind)+" "+name, d)
}

// settingGroups are the sections of a resource as its page shows them.
type settingGroups struct{ Common, Rare []settingGroup }

type settingGroup struct {
	Title string
	// Link leads to the form. It is empty if the reader cannot change the resource.
	Link      string
	Sentences []phrase
	// Lines describe the values that are not the defaults.
	Lines []string
}

// SettingsOf returns a resource's sections, except those that its page shows in a way of its own.
func (q *request) SettingsOf(r manifest.Resource, except ...string) (groups settingGroups, _ error) {
	if q.isLiveUpdate() {
		return groups, nil
	}
	kind, name := r.Head().Kind, r.Head().Metadata.Name
	canChange := q.OfferedSection("", kind, name) != ""
	b := q.newControlBuilder(r)
	for _, s := range formSections() {
		if s.kind != kind || slices.Contains(except, s.id) || (s.appliesTo != nil && !s.appliesTo(r)) {
			continue
		}
		g := settingGroup{Title: s.title}
		if canChange {
			g.Link = link("configure", "section", s.id, "name", name)
		}
		if s.isInSentences {
			g.Sentences = b.directory.describeInFull(r)
		} else {
			controls, err := b.buildAll(s.captions)
			if err != nil {
				return groups, err
			}
			controls = acceptedBy(grantOf(r), controls)
			if len(controls) == 0 {
				continue
			}
			g.Lines = describeSettings(controls)
		}
		if s.isRare {
			groups.Rare = append(groups.Rare, g)
		} else {
			groups.Common = append(groups.Common, g)
		}
	}
	return groups, nil
}
