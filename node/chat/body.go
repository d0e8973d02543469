package chat

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strings"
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

// linkLabel names a message's link where a service shows it apart from the text.
const linkLabel = "Open in Sallyport"

// object is a JSON object in a service's format.
type object = map[string]any

// bodyFor returns the body that the receiver at a URL can read. A path proves nothing: a program may have one like Mattermost's, and a
// workflow may do anything with a post. So a service that is known only by its path gets what it needs in addition to the members for
// programs.
func (m Message) bodyFor(u *url.URL) []byte {
	switch {
	case teamsConnectorHost.MatchString(u.Hostname()):
		return joinObjects(object{"type": "message", "attachments": teamsCards(m.Text)})
	case teamsWorkflowPath.MatchString(u.Path):
		// Microsoft documents the type "message", but its workflow reads only the attachments, so a type that programs rely on can stay.
		m.Type = cmp.Or(m.Type, "message")
		return m.body(slackMarkup, object{"attachments": teamsCards(m.Text)})
	case mattermostPath.MatchString(u.Path) && m.Type != "":
		// Mattermost takes "type" for the type of its post, and refuses one that it does not know, unless the post has an attachment.
		return m.body(markdown, object{"attachments": []object{{"fallback": linkLabel, "title": linkLabel, "title_link": m.Text.link()}}})
	case mattermostPath.MatchString(u.Path), discordSlackPath.MatchString(u.Path):
		return m.body(markdown, nil)
	case discordPath.MatchString(u.Path):
		return m.body(slackMarkup, object{"content": m.Text.fit(markdown), "allowed_mentions": object{"parse": []string{}}})
	}
	return m.body(slackMarkup, nil)
}

// body returns the members for programs, and then a service's own. Slack shows "text", and ignores the members that it does not know.
func (m Message) body(textMarkup markup, added object) []byte {
	head := struct {
		Text string `json:"text"`
		Type string `json:"type,omitzero"`
	}{m.Text.fit(textMarkup), m.Type}
	return joinObjects(head, m.Details, added)
}

// teamsCards returns the attachments for Teams, which shows nothing but cards. Each line is a RichTextBlock, because a TextBlock would read
// names as Markdown. A RichTextBlock has no links either, so the card has a button.
func teamsCards(t Text) []object {
	var lines []object
	for line := range strings.SplitSeq(t.fit(plainText), "\n") {
		lines = append(lines, object{"type": "RichTextBlock", "inlines": []object{{"type": "TextRun", "text": line}}})
	}
	card := object{"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2", "body": lines}
	if link := t.link(); link != "" {
		card["actions"] = []object{{"type": "Action.OpenUrl", "title": linkLabel, "url": link}}
	}
	return []object{{"contentType": "application/vnd.microsoft.card.adaptive", "content": card}}
}

// joinObjects encodes the members of several structs or maps as one object. It skips nil values.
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
