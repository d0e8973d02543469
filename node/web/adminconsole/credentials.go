package adminconsole

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

func credentialsPage(q *request) error {
	query := client.CredentialQuery{Upstream: q.Value("upstream"), User: q.Value("user")}
	list, err := q.api.CredentialPage(q.ctx, query, q.Value("needs"), q.page())
	if err != nil {
		q.report(err)
	}
	q.noteUnknownUser(len(list.Items))
	return q.render("credentials", "Credentials", data{"Credentials": list})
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
