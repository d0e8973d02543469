package identity

import (
	"cmp"
	"net/url"
	"strings"
	"unicode"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxAppName is how many characters of an app's name are shown.
const maxAppName = 40

// IsUsersApp reports whether the caller is a user's own app. Messages then name the user, since the built-in agent means nothing to them.
func (c Caller) IsUsersApp() bool { return c.User != nil && c.Agent.Name == raftfsm.AgentInteractive }

// UserName returns what people call a user: their name, or else their email address or login. It returns "" if none is known.
func UserName(view raftfsm.View, id string) string {
	u, ok := view.User(id)
	if !ok {
		return ""
	}
	if name := cmp.Or(u.Name, u.Email, u.Login); name != "" {
		return name
	}
	if scimUser, ok := view.SCIMUserOf(id); ok {
		return scimUser.UserName
	}
	return ""
}

// AppName returns the name of an authorized client with what is known of its origin. Every client chooses its own name. Only the host of a
// metadata document is verified, as in "Claude (claude.ai)". Any other client appears as in "Cursor (unverified)".
func AppName(a *raftfsm.Authorization) string {
	origin := "unverified"
	if document, err := url.Parse(a.Client); err == nil && document.Scheme == "https" {
		origin = document.Hostname()
	}
	return cmp.Or(CleanAppName(a.ClientName), "an app") + " (" + origin + ")"
}

// CleanAppName shortens a name that an app has chosen, and removes its brackets. It then cannot imitate a verified host, even in a cell
// that is cut short.
func CleanAppName(chosen string) string {
	name := []rune(strings.Join(strings.FieldsFunc(chosen, isSpaceOrBracket), " "))
	if len(name) > maxAppName {
		name = append(name[:maxAppName], '…')
	}
	return string(name)
}

func isSpaceOrBracket(c rune) bool {
	return unicode.IsSpace(c) || unicode.In(c, unicode.Ps, unicode.Pe, unicode.Bidi_Control)
}

// DescribeWorkload returns a phrase such as "CI from gh#repo:acme/web:ref:refs/heads/main". workload is "" if the agent has none.
func DescribeWorkload(agent, workload string) string {
	if agent == "" || workload == "" {
		return agent + workload
	}
	return agent + " from " + workload
}

// DescribeCaller returns a phrase such as "Ada Example, in Cursor (unverified)" or "SupportAgent for Ada Example". userName is "" if the
// agent acts for itself, and token is the id of the caller's token.
func DescribeCaller(view raftfsm.View, agent, userName, token string) string {
	switch {
	case userName == "":
		return agent
	case agent != "" && agent != raftfsm.AgentInteractive:
		return agent + " for " + userName
	}
	if granted, ok := view.Authorization(token); ok {
		return userName + ", in " + AppName(granted)
	}
	return userName
}
