package chat

import "strings"

// linkLabel names a message's link where a service shows it apart from the text.
const linkLabel = "Open in Sallyport"

type teamsMembers struct {
	Attachments []teamsAttachment `json:"attachments"`
}

type teamsAttachment struct {
	ContentType string `json:"contentType"`
	Content     card   `json:"content"`
}

// card is an Adaptive Card.
type card struct {
	Schema  string       `json:"$schema"`
	Type    string       `json:"type"`
	Version string       `json:"version"`
	Body    []cardBlock  `json:"body"`
	Actions []cardAction `json:"actions,omitzero"`
}

type cardBlock struct {
	Type    string    `json:"type"`
	Inlines []cardRun `json:"inlines"`
}

type cardRun struct {
	Type string `json:"type"`
	Text string `json:"text"`
}

type cardAction struct {
	Type  string `json:"type"`
	Title string `json:"title"`
	URL   string `json:"url"`
}

// teamsMembersFor puts a text into a card, because Teams shows nothing else. Each line is a RichTextBlock, because a TextBlock would read
// names as Markdown. A RichTextBlock has no links either, so the card has a button.
func teamsMembersFor(t Text) teamsMembers {
	c := card{Schema: "http://adaptivecards.io/schemas/adaptive-card.json", Type: "AdaptiveCard", Version: "1.2"}
	for line := range strings.SplitSeq(t.fit(plainText), "\n") {
		c.Body = append(c.Body, cardBlock{Type: "RichTextBlock", Inlines: []cardRun{{Type: "TextRun", Text: line}}})
	}
	if link := t.link(); link != "" {
		c.Actions = []cardAction{{Type: "Action.OpenUrl", Title: linkLabel, URL: link}}
	}
	return teamsMembers{Attachments: []teamsAttachment{{ContentType: "application/vnd.microsoft.card.adaptive", Content: c}}}
}

type mattermostMembers struct {
	Attachments []mattermostAttachment `json:"attachments"`
}

type mattermostAttachment struct {
	Fallback  string `json:"fallback"`
	Title     string `json:"title"`
	TitleLink string `json:"title_link"`
}

func mattermostMembersFor(t Text) mattermostMembers {
	return mattermostMembers{Attachments: []mattermostAttachment{{Fallback: linkLabel, Title: linkLabel, TitleLink: t.link()}}}
}

type discordMembers struct {
	Content         string          `json:"content"`
	AllowedMentions discordMentions `json:"allowed_mentions"`
}

type discordMentions struct {
	// Parse lists the kinds of mention that notify people. Only an empty list, and not a missing one, turns all of them off.
	Parse []string `json:"parse"`
}

func discordMembersFor(t Text) discordMembers {
	return discordMembers{Content: t.fit(markdown), AllowedMentions: discordMentions{Parse: []string{}}}
}
