package adminconsole

import (
	"cmp"

	"github.com/sallyport-gateway/sallyport/node/api/client"
)

func usersPage(q *request) error {
	list, err := q.api.UserPage(q.ctx, q.page())
	if err != nil {
		return err
	}
	return q.render("users", "Users", data{"Users": list})
}

func userPage(q *request) error {
	user, err := q.api.User(q.ctx, q.Value("id"))
	if err != nil {
		return err
	}
	d := data{"User": user}
	if d["Tokens"], err = q.api.TokenPage(q.ctx, client.TokenQuery{User: user.ID}, q.page()); err != nil {
		return err
	}
	d["Credentials"], err = q.api.CredentialPage(q.ctx, client.CredentialQuery{User: user.ID}, "", client.Page{Limit: pageSize})
	if err != nil {
		return err
	}
	addAccess(q, d, client.AccessQuery{User: user.ID, Upstream: q.Value("only")})
	return q.render("user", cmp.Or(user.Name, user.ID), d)
}
