package server

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
)

// scimDirectory describes how an identity provider names a user in its tokens and in SCIM.
type scimDirectory struct {
	name   string
	spec   string                            // extra members of the identity provider's spec
	claims func(id string) map[string]any    // returns the claims of the user's ID tokens and access tokens
	user   func(id string) string            // returns the expected User.ID
	create func(id string) (resource string) // returns the SCIM resource that provisions the user
}

// directories returns the default SCIM mappings of Okta and Microsoft Entra ID, each with the claims that their tokens have with the
// scopes openid, profile and email.
func directories() []scimDirectory {
	okta := scimDirectory{
		claims: func(id string) map[string]any {
			return map[string]any{
				"sub": "00u" + id, "preferred_username": id + "@corp.example", "email": id + "@corp.example", "email_verified": true,
			}
		},
		user: func(id string) string { return "corp#00u" + id },
	}
	oktaAs := func(name, userName string) scimDirectory {
		d := okta
		d.name, d.create = "Okta, "+name, func(id string) string {
			return fmt.Sprintf(`{"schemas":["urn:ietf:params:scim:schemas:core:2.0:User"],"userName":%q,
				"name":{"givenName":"Test","familyName":"User"},
				"emails":[{"primary":true,"value":"%[2]s@corp.example","type":"work"}],"displayName":"Test User","locale":"en-US",
					"externalId":"00u%[2]s","groups":[],"password":"1mz050nq","active":true}`,
				strings.ReplaceAll(userName, "ID", id), id)
		}
		return d
	}
	entraAs := func(name, spec, externalID string) scimDirectory {
		return scimDirectory{
			name: "Entra, " + name, spec: spec,
			claims: func(id string) map[string]any {
				return map[string]any{
					"sub": "pairwise-" + id, "oid": "oid-" + id, "tid": "t", "ver": "2.0", "preferred_username": id + "@corp.example",
					"email": "Mail." + id + "@corp.example",
				}
			},
			user: func(id string) string {
				if strings.Contains(spec, "oid") {
					return "corp#oid-" + id
				}
				return "corp#pairwise-" + id
			},
			create: func(id string) string {
				return fmt.Sprintf(`{"schemas":["urn:ietf:params:scim:schemas:core:2.0:User",
					"urn:ietf:params:scim:schemas:extension:enterprise:2.0:User"],
					"externalId":%q,"userName":"%[2]s@corp.example","active":true,"displayName":"lennay",
						"emails":[{"type":"work","value":"mail.%[2]s@corp.example","primary":true}],
					"meta":{"resourceType":"User"},"name":{"formatted":"Adrien","familyName":"F","givenName":"G"},"roles":[]}`,
					strings.ReplaceAll(externalID, "ID", id), id)
			},
		}
	}
	return []scimDirectory{
		oktaAs("Okta username", "ID@corp.example"), oktaAs("email prefix", "ID"),
		entraAs("mail nickname", `,"claims":{"user":"oid"}`, "ID"), entraAs("object id", `,"claims":{"user":"oid"}`, "oid-ID"),
		entraAs("mail nickname and sub", "", "ID"), entraAs("object id and sub", "", "oid-ID"),
	}
}

// The test sends the SCIM requests that Okta and Entra ID send when a user leaves the company.
func TestSCIMDeprovisioningRevokesAccessWithEachUserIDMapping(t *testing.T) {
	t.Parallel()
	staff := newCallers(t, launchInRegion(t, "a", "eu"))
	patch := func(operation string) func(*callers, string) {
		return func(c *callers, account string) {
			c.scim(
				c.nodes[0], http.MethodPatch, "/Users/"+account,
				`{"schemas":["urn:ietf:params:scim:api:messages:2.0:PatchOp"],"Operations":[`+operation+`]}`,
			)
		}
	}
	ways := map[string]func(*callers, string){
		"Okta":               patch(`{"op":"replace","value":{"active":false}}`),
		"Entra":              patch(`{"op":"Replace","path":"active","value":"False"}`),
		"Entra, by its flag": patch(`{"op":"replace","path":"active","value":false}`),
		"deleted":            func(c *callers, account string) { c.scim(c.nodes[0], http.MethodDelete, "/Users/"+account, "") },
	}
	number := 0
	for _, d := range directories() {
		t.Run(d.name, func(t *testing.T) {
			c := staff.forSubtest(t)
			c.provider("corp", c.company, d.spec+`,"provisioning":{"token":"`+provisioningToken+`"}`)
			for way, leaves := range ways {
				number++
				id := fmt.Sprintf("p%dx", number)
				c.company.setExtraClaims(d.claims(id))
				browser := c.browse()
				account := ""
				if number%2 == 0 {
					account = c.scim(c.nodes[0], http.MethodPost, "/Users", d.create(id))
				}
				browser.assertPage(browser.open("/login"), http.StatusOK, "")
				if account == "" {
					// In this variant, SCIM creates the user only after their first sign-in.
					account = c.scim(c.nodes[0], http.MethodPost, "/Users", d.create(id))
				}
				claims := maps.Clone(d.claims(id))
				sub, _ := claims["sub"].(string)
				tokens := []string{c.token(d.user(id)).Token, c.company.access(sub, claims)}
				for _, token := range tokens {
					c.assertAllowed("notes", token)
				}
				leaves(c, account)
				for _, token := range tokens {
					c.assertTokenRefused("notes", token, "revoked")
				}
				// A deactivated user's next sign-in must be refused. A deleted user is not tried, because the identity
				// provider would not sign them in.
				if way != "deleted" {
					again := c.browse()
					again.assertPage(again.open("/login"), http.StatusForbidden, "You have no access")
				}
			}
		})
	}
}

// setExtraClaims sets further claims for the next sign-in.
func (c *company) setExtraClaims(claims map[string]any) {
	c.Lock()
	defer c.Unlock()
	c.more = claims
}
