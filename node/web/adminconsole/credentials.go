package adminconsole

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func credentialsPage(q *request) error {
	query := client.CredentialQuery{Upstream: q.Value("upstream"), User: q.Value("user")}
	list, err := q.api.CredentialPage(q.ctx, query, q.Value("needs"), q.page())
	if err != nil {
		q.report(err)
	}
	q.noteUnknownUser(len(list.Items))
	d := data{"Credentials": list}
	if len(list.Items) > 0 && !q.HasAny("needs", "after") {
		d["Attention"], err = q.credentialsInNeed(query)
		if err != nil {
			return err
		}
	}
	return q.render("credentials", "Credentials", d)
}

// credentialsInNeed returns the first credentials that need attention. Shared ones come first, because they stop everybody's calls. Next is
// set if there are more.
func (q *request) credentialsInNeed(query client.CredentialQuery) (all wire.List[wire.Credential], _ error) {
	const few = 5
	for _, who := range []string{wire.NeedsOperator, wire.NeedsUser} {
		list, err := q.api.CredentialPage(q.ctx, query, who, client.Page{Limit: few})
		if err != nil {
			return all, err
		}
		all.Items = append(all.Items, list.Items...)
		all.Next = cmp.Or(all.Next, list.Next)
	}
	return all, nil
}

// credentialTable is the value of the template "credentials", which needs the request for its buttons.
type credentialTable struct {
	*request
	Items []*wire.Credential
}

// CredentialTable pairs credentials with the request.
func (q *request) CredentialTable(items []*wire.Credential) credentialTable {
	return credentialTable{q, items}
}

// userOf returns the id of the credential's user, or "" for a shared credential.
func userOf(c *wire.Credential) string {
	if user, ok := strings.CutPrefix(c.Subject, "user/"); ok {
		return user
	}
	return ""
}

// connectPath returns the page at which a user renews a credential: the sign-in page if the credential is, or derives from, their sign-in.
func connectPath(c *wire.Credential) string {
	if c.Grant.OnBehalf() || strings.HasPrefix(c.Upstream, "@") {
		idp, _, _ := strings.Cut(userOf(c), "#")
		return "/login?idp=" + url.QueryEscape(idp)
	}
	return "/connect/" + c.Upstream
}

func refreshCredential(q *request) error {
	answer, err := q.api.RefreshCredential(q.ctx, q.Value("id"))
	if err != nil {
		return err
	}
	if answer.Outcome != "renewed" {
		return refuse(http.StatusBadGateway, fmt.Sprintf("Refresh %s: %s\n%s", answer.Outcome, answer.Credential.Problem, answer.Advice))
	}
	return q.done(q.Back(), "Credential "+q.Value("id")+" is renewed.")
}
