package adminconsole

import (
	"cmp"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/health"
)

const clusterName = "default"

// clusterSettings returns the Cluster resource, or an empty one without an ETag if there is none.
func (q *request) clusterSettings() (_ *manifest.Cluster, etag string, _ error) {
	r, etag, err := q.api.Get(q.ctx, manifest.KindCluster, clusterName)
	if client.IsNotFound(err) {
		return &manifest.Cluster{Envelope: envelope(manifest.KindCluster, clusterName)}, "", nil
	}
	if err != nil {
		return nil, "", err
	}
	return r.(*manifest.Cluster), etag, nil
}

// openClusterSettings is openDraft for the Cluster resource.
func (q *request) openClusterSettings() (_ *manifest.Cluster, etag string, _ error) {
	draft, err := q.openDraft(manifest.KindCluster, clusterName)
	if err != nil {
		return nil, "", err
	}
	return draft.Resource.(*manifest.Cluster), draft.ETag, nil
}

// providersPage shows the gateway's address, the identity providers, and the recipes for a new one.
func providersPage(q *request) error {
	settings, etag, err := q.clusterSettings()
	if err != nil {
		return err
	}
	list, err := client.ResourcePage[manifest.IdentityProvider](q.ctx, q.api, manifest.KindIdentityProvider, q.page())
	if err != nil {
		return err
	}
	isEditing := q.r.PostForm.Has("publicURL")
	// An import sets the address too, but never enables registration, so the offer stands until sign-in is set up.
	offersRegistration := !settings.Spec.Registration && len(list.Items) == 0 && q.Value("after")+q.Value("search") == ""
	if !isEditing {
		q.r.Form.Set("publicURL", cmp.Or(settings.Spec.PublicURL, q.Node.URL))
		q.setChecked("registration", settings.Spec.Registration || settings.Spec.PublicURL == "" || offersRegistration)
	}
	isEditingOrigins := q.r.PostForm.Has("allowedOrigins")
	if !isEditingOrigins {
		q.r.Form.Set("allowedOrigins", strings.Join(settings.Spec.AllowedOrigins, "\n"))
	}
	q.Here = link("providers")
	return q.render("providers", "Sign-in", data{
		"Settings": settings.Spec, "IsEditing": isEditing || offersRegistration, "List": list, "Recipes": recipes(),
		"IsEditingOrigins": isEditingOrigins, "ETag": etag,
	})
}

// setChecked sets the value of a checkbox.
func (q *request) setChecked(name string, isChecked bool) {
	q.r.Form.Del(name)
	if isChecked {
		q.r.Form.Set(name, "on")
	}
}

// setAddress changes the two settings of the Cluster that sign-in needs, and keeps all others.
func setAddress(q *request) error {
	address := q.Value("publicURL")
	if address == "" {
		return invalidField("publicURL", "enter the address at which people reach the gateway, such as https://gateway.example.")
	}
	settings, etag, err := q.openClusterSettings()
	if err != nil {
		return err
	}
	summary := "People reach the gateway at " + address + "."
	if old := settings.Spec.PublicURL; old != "" && old != address {
		summary += " The redirect URI changes with the address, so sign-ins fail until you register the new one at each provider."
		summary += " Hosts of stdio servers need the new address in their files too."
	}
	settings.Spec.PublicURL = address
	settings.Spec.Registration = q.Value("registration") != ""
	return q.propose(proposal{
		Resource: settings, ETag: etag, Title: "Set the gateway's address", Summary: summary,
		Next: link("providers"), Notice: "The address is saved.",
	})
}

func setAllowedOrigins(q *request) error {
	settings, etag, err := q.openClusterSettings()
	if err != nil {
		return err
	}
	origins := q.words("allowedOrigins")
	var summary string
	if added := difference(origins, settings.Spec.AllowedOrigins); len(added) > 0 {
		summary = "The web apps at " + strings.Join(added, ", ") + " may call the gateway. Each call still needs a token.\n"
	}
	if removed := difference(settings.Spec.AllowedOrigins, origins); len(removed) > 0 {
		summary += "The web apps at " + strings.Join(removed, ", ") + " may no longer call the gateway."
	}
	settings.Spec.AllowedOrigins = origins
	return q.propose(proposal{
		Resource: settings, ETag: etag, Title: "Set the origins of web apps", Summary: strings.TrimSpace(summary),
		Next: link("providers"), Notice: "The origins are saved.",
	})
}

// providerPage shows whether an identity provider works, and what it has said about the users who signed in last.
func providerPage(q *request) error {
	name := q.Value("name")
	if name == "" {
		return q.done(link("providers"), "")
	}
	provider, _, err := q.api.Get(q.ctx, manifest.KindIdentityProvider, name)
	if err != nil {
		return err
	}
	settings, _, err := q.clusterSettings()
	if err != nil {
		return err
	}
	users, err := q.api.LatestSignIns(q.ctx, name)
	if err != nil {
		return err
	}
	return q.render("provider", "Identity provider "+name, data{"Provider": provider, "Address": settings.Spec.PublicURL, "Users": users})
}

// IssuerCondition returns whether this node can use an identity provider's issuer.
func (q *request) IssuerCondition(provider string) health.Condition {
	return client.IssuerCondition(q.Node, provider)
}
