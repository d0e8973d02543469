package adminconsole

import (
	"cmp"
	"net/url"
	"regexp"
	"strings"
	"sync"
)

// The labels of the buttons that remedies name.
const (
	labelSignOut    = "Sign out and disconnect accounts"
	labelSuspend    = "Suspend and block sign-in"
	labelAdmitUser  = "Allow sign-in again"
	labelRevokeAll  = "Revoke all its tokens"
	labelAdmitAgent = "Allow it again"
)

// remedy is a command whose task the console can do too.
type remedy struct {
	// command matches the words after "sallyport". Its group, if it has one, is the name of the thing that the command is about.
	command *regexp.Regexp
	label   string
	// page is the address of the console's page. It ends with the parameter for the name. Without a name, the link leads to list.
	page, list string
}

var remedies = sync.OnceValue(func() (all []remedy) {
	const name = `(?: '?([^ '=-][^ '=]*)'?)?`
	add := func(command, label, page, list string) {
		all = append(all, remedy{regexp.MustCompile(`^sallyport ` + command + `$`), label, page, list})
	}
	add(`admit user`+name, labelAdmitUser, "users/show?id", "users")
	add(`revoke user`+name, labelSignOut, "users/show?id", "users")
	add(`admit agent`+name, labelAdmitAgent, "agents/show?name", "agents")
	add(`suspend agent`+name, "Suspend its calls", "agents/show?name", "agents")
	add(`revoke agent`+name, labelRevokeAll, "agents/show?name", "agents")
	add(`admit(?: server`+name+`)?`, "Resume calls", "upstreams/show?name", "upstreams")
	add(`revoke server`+name, "Stop calls", "upstreams/show?name", "upstreams")
	add(`set server`+name+` --key \S+`, "Replace key", "upstreams/key?name", "upstreams")
	add(`set server`+name, "the server's settings", "upstreams/show?name", "upstreams")
	add(`set role`+name+` agents-=\S+`, "the role's members", "configure?section=role&name", "resources/roles")
	add(`set identityprovider`+name+` claims\.\S+`, "the provider's claims", "configure?section=claims&name", "providers")
	add(`set cluster --unset accessTokenLifetime`, "Apps and their tokens", "", "configure?section=apps&name=default")
	add(`create agent`, "New agent", "", "agents")
	add(`token rotate \S+`, "Rotate on the agent's page", "", "agents")
	add(`token list --agent`+name, "the agent's page", "agents/show?name", "agents")
	add(`revoke token \S+ --with-issued`, "Revoke those too", "", "settings")
	add(`revoke token(?: \S+)?`, "End this token", "", "settings")
	add(`tool list`+name, "the server's tools", "upstreams/show?name", "tools")
	add(`tool approve`+name, "Accept", "upstreams/show?name", "tools?state=changed")
	add(`tool off`, "Switch off", "", "tools")
	add(`credential list(?: --server`+name+`)?`, "the page Credentials", "credentials?upstream", "credentials")
	add(`audit search(?: --kind outcome)?(?: --server`+name+`)?(?: --\S+ \S+)*`, "the audit log", "audit?upstream", "audit")
	add(`approval list`, "the page Approvals", "", "approvals")
	add(`history`, "the page History", "", "history")
	add(`doctor`, "the page Overview", "", "")
	add(`get users`, "the page Users", "", "users")
	add(`get groups`, "the page Groups", "", "groups")
	add(`get agents`, "the page Agents", "", "agents")
	add(`get (?:upstreams|servers)`, "the page Servers", "", "upstreams")
	add(`get team`+name, "the team's page", "resources/teams/show?name", "resources/teams")
	add(`node list`, "the page Nodes", "", "nodes")
	add(`node promote`, "Promote", "", "nodes")
	add(`node token create(?: --role \w+)?`, "Add a node", "", "nodes")
	add(`node token delete \S+`, "Withdraw", "", "nodes")
	add(`keys rotate ca`, "the page Keys", "", "keys")
	return all
})

// findRemedy returns the link that replaces a command. user is the id for a command about a user that names none.
func findRemedy(command, user string) (label, to string, ok bool) {
	if !strings.HasPrefix(command, "sallyport ") {
		return "", "", false
	}
	for _, r := range remedies() {
		match := r.command.FindStringSubmatch(command)
		if match == nil {
			continue
		}
		name := strings.Join(match[1:], "")
		if r.list == "users" {
			name = cmp.Or(name, user)
		}
		if name == "" || name == "NAME" || r.page == "" {
			return r.label, Path + r.list, true
		}
		return r.label, Path + r.page + "=" + url.QueryEscape(name), true
	}
	return "", "", false
}
