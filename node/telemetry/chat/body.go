package chat

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
)

// Message is what one post says, to people and to programs.
type Message struct {
	Text Text
	// Type is the body's member "type", if it has one.
	Type string
	// Details is a struct whose members are added to the body.
	Details any
}

// The paths of webhooks. Hosts would tell less: anyone can run Mattermost, and Microsoft has moved its workflows from logic.azure.com to
// api.powerplatform.com, and has further hosts for governments.
var (
	teamsWorkflowPath = regexp.MustCompile(`/workflows/[^/]+/triggers/manual/paths/invoke/?$`)
	mattermostPath    = regexp.MustCompile(`/hooks/[a-z0-9]{26}/?$`)
	discordPath       = regexp.MustCompile(`^/api(/v\d+)?/webhooks/\d+/[^/]+/?$`)
	discordSlackPath  = regexp.MustCompile(`^/api(/v\d+)?/webhooks/\d+/[^/]+/slack/?$`)
)

// teamsConnectorHost matches the hosts of the connectors that Teams had before workflows.
var teamsConnectorHost = regexp.MustCompile(`(?i)(\.webhook\.office|^outlook\.office(365)?)\.com$`)

// bodyFor returns the body that the receiver at a URL can read. A path proves nothing: a program may have one like Mattermost's, and a
// workflow may do anything with a post. So a service that is known only by its path gets what it needs in addition to the members for
// programs.
func (m Message) bodyFor(u *url.URL) []byte {
	switch {
	case teamsConnectorHost.MatchString(u.Hostname()):
		return joinObjects(head{Type: "message"}, teamsMembersFor(m.Text))
	case teamsWorkflowPath.MatchString(u.Path):
		// Microsoft documents the type "message", but its workflow reads only the attachments, so a type that programs rely on can stay.
		m.Type = cmp.Or(m.Type, "message")
		return joinObjects(m.head(slackMarkup), m.Details, teamsMembersFor(m.Text))
	case mattermostPath.MatchString(u.Path) && m.Type != "":
		// Mattermost takes "type" for the type of its post, and refuses one that it does not know, unless the post has an attachment.
		return joinObjects(m.head(markdown), m.Details, mattermostMembersFor(m.Text))
	case mattermostPath.MatchString(u.Path), discordSlackPath.MatchString(u.Path):
		return joinObjects(m.head(markdown), m.Details)
	case discordPath.MatchString(u.Path):
		return joinObjects(m.head(slackMarkup), m.Details, discordMembersFor(m.Text))
	}
	return joinObjects(m.head(slackMarkup), m.Details)
}

// head holds the first members of a body. Slack shows "text", and ignores the members that it does not know.
type head struct {
	Text string `json:"text,omitzero"`
	Type string `json:"type,omitzero"`
}

func (m Message) head(textMarkup markup) head {
	return head{Text: m.Text.fit(textMarkup), Type: m.Type}
}

// joinObjects encodes the members of several structs as one object. It skips nil values.
func joinObjects(values ...any) []byte {
	var members [][]byte
	for _, value := range values {
		encoded, _ := json.Marshal(value) // cannot fail
		if bytes.HasPrefix(encoded, []byte(`{"`)) {
			members = append(members, encoded[1:len(encoded)-1])
		}
	}
	return slices.Concat([]byte("{"), bytes.Join(members, []byte(",")), []byte("}"))
}
