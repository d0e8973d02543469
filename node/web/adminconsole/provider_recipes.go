package adminconsole

import (
	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// recipe is how to set up sign-in with one product. docs/guides/providers has the longer versions, with SCIM.
type recipe struct {
	ID, Title string
	// Steps are done at the provider. Text in backquotes is shown as code.
	Steps []string
	// IssuerExample is the shape of an issuer that differs between customers.
	IssuerExample string
	// Spec is what the form starts with.
	Spec manifest.IdentityProviderSpec
}

// recipes returns all recipes. The last one fits any provider.
func recipes() []recipe {
	scopes := []string{"profile", "email", "offline_access"}
	// Okta and Keycloak leave the claim out for a user without groups.
	omittedIfEmpty := manifest.ClaimNames{Groups: "groups", MissingGroups: "empty"}
	return []recipe{{
		ID: "okta", Title: "Okta", IssuerExample: "https://ORG.okta.com",
		Spec: manifest.IdentityProviderSpec{Scopes: []string{"profile", "email", "groups", "offline_access"}, Claims: omittedIfEmpty},
		Steps: []string{
			"In the Admin Console, create an OIDC web application with the addresses below and the grant type Refresh Token.",
			"Assign users to the application.",
			"On its Sign On tab, set a filter for the claim `groups` that matches every group that your rules will permit or restrict.",
			"The issuer is the address of your organization, without `/oauth2/default`.",
		},
	}, {
		ID: "entra", Title: "Microsoft Entra ID", IssuerExample: "https://login.microsoftonline.com/TENANT-ID/v2.0",
		Spec: manifest.IdentityProviderSpec{Scopes: scopes, Claims: manifest.ClaimNames{User: "oid", Groups: "groups", MissingGroups: "empty"}},
		Steps: []string{
			"In the Entra admin center, register a single-tenant application with the redirect URI below, of the platform Web.",
			"Under Certificates & secrets, create a client secret. It expires within two years, so plan to enter a new one here.",
			"Under API permissions, add `openid`, `profile`, `email` and `offline_access` of Microsoft Graph, and grant admin consent.",
			"Under Token configuration, add the groups claim to ID and access tokens. Groups arrive as object ids, at most 200 for a user.",
		},
	}, {
		ID: "google", Title: "Google Workspace",
		Spec: manifest.IdentityProviderSpec{
			Issuer: "https://accounts.google.com", Scopes: []string{"profile", "email"},
			AuthorizeParams: map[string]string{"access_type": "offline"}, Claims: manifest.ClaimNames{Attributes: []string{"hd"}},
		},
		Steps: []string{
			"In a Google Cloud project of your organization, set the app's audience to Internal. An external app admits every Google account.",
			"Use that project only for sign-in, because Google revokes a person's tokens for a whole project.",
			"Create an OAuth client for a web application, with the redirect URI below.",
			"Google sends no groups. Give access to everyone in your domain or to single people, or have a tool push the groups by SCIM.",
		},
	}, {
		ID: "keycloak", Title: "Keycloak", IssuerExample: "https://HOST/realms/REALM",
		Spec: manifest.IdentityProviderSpec{Scopes: scopes, Claims: omittedIfEmpty},
		Steps: []string{
			"Create an OpenID Connect client with client authentication and the addresses below.",
			"Add a group membership mapper for the claim `groups` to ID and access tokens. It sends full paths, such as `/support`.",
			"Check that groups arrive when you try a sign-in. Without the mapper, nobody is in a group, and no forbid for a group applies.",
		},
	}, {
		ID: "auth0", Title: "Auth0", IssuerExample: "https://TENANT.auth0.com/",
		Spec: manifest.IdentityProviderSpec{Scopes: scopes},
		Steps: []string{
			"Create a regular web application with the addresses below.",
			"Under Connections, keep only your company's, and disable sign-ups for databases. A new application may let anybody register.",
			"Put users' groups into a custom claim of the ID token, as an empty list if they have none. Enter its name as the groups claim.",
			"The issuer ends with a slash.",
		},
	}, {
		ID: "other", Title: "Another provider", IssuerExample: "https://login.example",
		Spec: manifest.IdentityProviderSpec{Scopes: scopes, Claims: manifest.ClaimNames{Groups: "groups"}},
		Steps: []string{
			"Register an OpenID Connect web application with the addresses below, and the grants `authorization_code` and `refresh_token`.",
			"Have the provider put users' groups into a claim of the ID token or of userinfo. Dex needs the scope `groups` for that.",
		},
	}}
}

// findRecipe returns the recipe with an id, or else the one for any provider.
func findRecipe(id string) recipe {
	all := recipes()
	for _, r := range all {
		if r.ID == id {
			return r
		}
	}
	return all[len(all)-1]
}
