package adminconsole

import (
	"cmp"
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

// peopleRoutes returns the routes of the pages about people, their usage and reviews.
func peopleRoutes() map[string]route {
	return map[string]route{
		"GET usage/unused":  {handle: unusedPage, tab: tabUsage, teams: anyTeam},
		"GET usage":         {handle: usagePage, tab: tabUsage, teams: anyTeam},
		"GET usage/export":  {handle: exportUsage, tab: tabUsage, teams: anyTeam},
		"GET users":         {handle: usersPage, tab: tabUsers},
		"GET users/show":    {handle: orAbsent("User", "id", userPage), tab: tabUsers},
		"GET people":        {handle: usersPage, tab: tabUsers}, // the former addresses of these two pages
		"GET people/show":   {handle: userPage, tab: tabUsers},
		"POST users/erase":  {handle: eraseUser, operation: "eraseUser", tab: tabUsers},
		"GET groups":        {handle: groupsPage, tab: tabGroups},
		"GET groups/show":   {handle: orAbsent("Group", "id", groupPage), tab: tabGroups},
		"GET review":        {handle: matrixPage, tab: tabAccess, teams: anyTeam}, // the former address of access
		"GET review/export": {handle: exportReach, operation: "listReach", tab: tabAccess},
		"GET review/matrix": {handle: exportMatrix, tab: tabAccess, teams: anyTeam},
		"GET review/tools":  {handle: exportEntitlements, operation: "listEntitlements", tab: tabAccess},
		"GET review/unused": {handle: exportUnused, operation: "searchAudit", tab: tabAccess},
	}
}

func usersPage(q *request) error {
	list, err := q.api.UsersByName(q.ctx, q.page())
	if err != nil {
		return err
	}
	return q.render("users", "Users", data{"Users": list})
}

// userPage shows the user with an id, email address or login. If several users have that name, it lists them instead.
func userPage(q *request) error {
	user, err := q.api.User(q.ctx, q.Value("id"))
	if statusOf(err) == http.StatusConflict {
		return q.done(link("users", "search", q.Value("id")), "Several users have this name.")
	}
	if err != nil {
		return err
	}
	if q.Value("tool") != "" { // the former address of this question
		return q.done(link("try", "user", user.ID, "tool", q.Value("tool")), "")
	}
	d := data{"User": user}
	d["Tokens"], err = q.api.TokenPage(q.ctx, client.TokenQuery{User: user.ID}, q.page())
	if err != nil {
		return err
	}
	d["Credentials"], err = q.api.CredentialPage(q.ctx, client.CredentialQuery{User: user.ID}, "", client.Page{Limit: pageSize})
	if err != nil {
		return err
	}
	d["Problems"], d["ProblemsProblem"] = q.api.UserProblems(q.ctx, user.ID)
	d["IsFolded"] = q.Value("only") == ""
	addAccess(q, d, client.AccessQuery{User: user.ID, Upstream: q.Value("only")})
	return q.render("user", textfile.Visible(cmp.Or(user.Name, user.Email, user.Login, user.ID)), d)
}

// noteUnknownUser explains an empty result for a filter that matches no user. The API accepts such an id, since its user may be deleted.
func (q *request) noteUnknownUser(results int) {
	if q.Value("user") == "" || results > 0 || q.Problem != "" {
		return
	}
	if _, err := q.api.User(q.ctx, q.Value("user")); statusOf(err) == http.StatusNotFound {
		q.Notice = "No known user has this id, email address or login."
	}
}
