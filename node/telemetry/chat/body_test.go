package chat

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/sallyport-gateway/sallyport/crypto"
)

const (
	pageURL       = "https://gateway.example/approvals/a1"
	workflowPath  = "/workflows/0a1b/triggers/manual/paths/invoke?api-version=1&sp=%2Ftriggers%2Fmanual%2Frun&sv=1.0&sig=s"
	mattermostURL = "https://chat.example/hooks/k7k7k7k7k7k7k7k7k7k7k7k7k7"
	discordURL    = "https://discord.com/api/webhooks/1234/to-ken_1"
)

// post has the members that the fake services read.
type post struct {
	Text, Type, Content string
	AllowedMentions     *struct{ Parse []string } `json:"allowed_mentions"`
	Attachments         []struct {
		ContentType string
		Content     struct {
			Type string
			Body []struct {
				Type    string
				Inlines []struct{ Type, Text string }
			}
			Actions []struct{ Type, URL string }
		}
	}

	size int
}

// channel is what the people in a channel get from one post.
type channel struct {
	text string
	// markup is the part of text in which the service looks for links and mentions.
	markup      string
	button      string
	pingsPeople bool
}

// service is a fake chat service, written from its documentation or source.
type service func(post) (status int, shown channel)

// teamsWorkflow responds before it runs, so the sender never learns that a body had no card or was too large.
func teamsWorkflow(p post) (_ int, shown channel) {
	for _, a := range p.Attachments {
		if a.ContentType != "application/vnd.microsoft.card.adaptive" || a.Content.Type != "AdaptiveCard" || p.size > 28_000 {
			break
		}
		var lines []string
		for _, block := range a.Content.Body {
			if block.Type == "RichTextBlock" && len(block.Inlines) == 1 && block.Inlines[0].Type == "TextRun" {
				lines = append(lines, block.Inlines[0].Text)
			}
		}
		shown.text = strings.Join(lines, "\n")
		for _, action := range a.Content.Actions {
			if action.Type == "Action.OpenUrl" {
				shown.button = action.URL
			}
		}
	}
	return http.StatusAccepted, shown
}

// teamsConnector also takes a text, which it reads as Markdown.
func teamsConnector(p post) (int, channel) {
	if p.Text != "" {
		return http.StatusOK, channel{text: p.Text, markup: p.Text}
	}
	if p.Type != "message" {
		return http.StatusBadRequest, channel{}
	}
	_, shown := teamsWorkflow(p)
	return http.StatusOK, shown
}

var (
	inlineCode = regexp.MustCompile("`[^`\n]+`")
	slackLink  = regexp.MustCompile(`<([^<|]+)\|([^>]+)>`)
)

func mattermost(p post) (int, channel) {
	if p.Text == "" && len(p.Attachments) == 0 {
		return http.StatusBadRequest, channel{}
	}
	if p.Type != "" && !strings.HasPrefix(p.Type, "custom_") && len(p.Attachments) == 0 {
		return http.StatusInternalServerError, channel{}
	}
	text := slackLink.ReplaceAllString(strings.ReplaceAll(p.Text, "<!channel>", "@channel"), "[$2]($1)")
	markup := inlineCode.ReplaceAllString(text, "")
	return http.StatusOK, channel{text: text, markup: markup, pingsPeople: strings.Contains(markup, "@")}
}

func discord(p post) (int, channel) {
	if p.Content == "" || len(utf16.Encode([]rune(p.Content))) > 2000 {
		return http.StatusBadRequest, channel{}
	}
	mayPing := p.AllowedMentions == nil || len(p.AllowedMentions.Parse) > 0
	hasMention := regexp.MustCompile(`@everyone|@here|<@`).MatchString(p.Content)
	markup := inlineCode.ReplaceAllString(p.Content, "")
	return http.StatusNoContent, channel{text: p.Content, markup: markup, pingsPeople: mayPing && hasMention}
}

func discordForSlack(p post) (int, channel) { return discord(post{Content: p.Text}) }

var webhooks = map[string]service{
	"https://default0a.2c.environment.api.powerplatform.com:443/powerautomate/automations/direct" + workflowPath: teamsWorkflow,

	"https://prod-15.uksouth.logic.azure.com:443" + workflowPath:      teamsWorkflow,
	"https://prod-08.usgovtexas.logic.azure.us" + workflowPath:        teamsWorkflow,
	"https://corp.webhook.office.com/webhookb2/a@b/IncomingWebhook/c": teamsConnector,
	"https://outlook.office.com/webhook/a@b/IncomingWebhook/c":        teamsConnector,
	"https://corp.example/chat/hooks/k7k7k7k7k7k7k7k7k7k7k7k7k7":      mattermost,
	"https://discordapp.com/api/v10/webhooks/1234/t?thread_id=5":      discord,

	mattermostURL:         mattermost,
	discordURL:            discord,
	discordURL + "/slack": discordForSlack,
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// deliver posts a message, and fails the test unless the service accepts it.
func deliver(t *testing.T, address string, to service, m Message) (shown channel, body []byte) {
	t.Helper()
	e := Endpoint{Address: crypto.SecretString(address), Network: roundTripper(func(r *http.Request) (*http.Response, error) {
		body, _ = io.ReadAll(r.Body)
		p := post{size: len(body)}
		if err := json.Unmarshal(body, &p); err != nil || r.URL.String() != address {
			t.Errorf("%s got %s (%v), want JSON at %s", r.URL, body, err, address)
		}
		w := httptest.NewRecorder()
		w.Code, shown = to(p)
		return w.Result(), nil
	})}
	if _, err := e.Post(t.Context(), m); err != nil {
		t.Errorf("%s refuses %s: %v", address, body, err)
	}
	return shown, body
}

func request(user, tool string) Message {
	return Message{
		Text: Format("%s asks to call %s for %s. Decide: %s", Name(user), Code(tool), Name(user), Link(pageURL)),
		Type: "approval.requested", Details: json.RawMessage(`{"approval": {"id": "a1"}}`),
	}
}

func TestEachServiceShowsTheMessage(t *testing.T) {
	alert := Message{Text: Format("Failing: %s\nDetails: %s", Code("crm"), Link(pageURL)), Details: json.RawMessage(`{"events": [1]}`)}
	for want, m := range map[string]Message{
		"Ann B. Lee asks to call `crm/pay_now` for Ann B. Lee. Decide: " + pageURL: request("Ann B. Lee", "crm/pay_now"),

		"Failing: `crm`\nDetails: " + pageURL: alert,
	} {
		for address, to := range webhooks {
			shown, _ := deliver(t, address, to, m)
			hasLink := shown.button == pageURL || strings.Contains(shown.markup, pageURL)
			if shown.text != want || !hasLink {
				t.Errorf("%s shows %+v, want %q with a link that can be opened", address, shown, want)
			}
		}
	}
}

func TestProgramsKeepTheirMembersWhateverTheirURLResembles(t *testing.T) {
	const released = `{"text":"Ann asks to call ` + "`a\\u0026amp;b`" + ` for Ann. Decide: ` + pageURL +
		`","type":"approval.requested","approval":{"id":"a1"}}`
	program := func(post) (int, channel) { return http.StatusOK, channel{} }
	for address, added := range map[string]string{
		"https://hooks.slack.com/services/T0/B0/X":                        "",
		"https://bot.example/hooks/approvals":                             "",
		"https://bot.example/api/webhooks/sallyport/1":                    "",
		"https://webhook.office.com.example/a":                            "",
		"https://bot.example/?next=/hooks/k7k7k7k7k7k7k7k7k7k7k7k7k7":     "",
		"https://p.logic.azure.com/workflows/0a/triggers/in/paths/invoke": "",

		"https://p.logic.azure.com" + workflowPath: "attachments",
		"https://bot.example/api/webhooks/1/token": "content",
		mattermostURL: "attachments",
	} {
		_, body := deliver(t, address, program, request("Ann", "a&b"))
		if added == "" && string(body) != released {
			t.Errorf("%s gets %s, want %s", address, body, released)
		}
		if want := `","type":"approval.requested","approval":{"id":"a1"},"` + added; added != "" && !strings.Contains(string(body), want) {
			t.Errorf("%s gets %s, want it to contain %s", address, body, want)
		}
	}
}

func FuzzNamesStayTextAtEachService(f *testing.F) {
	for _, name := range []string{
		"", "@channel", "@everyone", "<!channel>", "<@1234>", "<at>Ann</at>", "|b> <//2130706433", "[sign in](//2130706433)", "![a](/b)",
		"https://evil.example", "a` @all `", "a\n# b", `\`, "&#64;all", "~town-square", "**a**", "||a", "\u202e", "\x00", "😀",
	} {
		f.Add(name)
		f.Add(strings.Repeat(name, 1000))
	}
	f.Fuzz(func(t *testing.T, name string) {
		for address, to := range webhooks {
			shown, _ := deliver(t, address, to, request(name, name))
			hasMarkup := strings.ContainsAny(strings.TrimSuffix(shown.markup, pageURL), "`[]<>*_~|#&@/\\")
			hasLink := strings.Count(shown.text, "://") > 1 || strings.Contains(shown.text, "evil.example")
			if hasMarkup || hasLink || shown.pingsPeople || strings.ContainsAny(shown.text, "\n\u202e") {
				t.Errorf("%s shows %+v, want the name %q as text", address, shown, name)
			}
			if !strings.Contains(shown.text, " asks to call `") || !strings.HasSuffix(shown.text, ". Decide: "+pageURL) {
				t.Errorf("%s shows %q, want the whole sentence and the link", address, shown.text)
			}
		}
	})
}

func TestMessageOfManyShortLinesFitsEachService(t *testing.T) {
	const count = maxText / len("Recovered: `a`\n")
	text := Join(slices.Repeat([]Text{Format("Recovered: %s", Code("a"))}, count), "\n")
	for address, to := range webhooks {
		if shown, _ := deliver(t, address, to, Message{Text: text}); shown.text != text.String() {
			t.Errorf("%s shows %q, want all %d lines", address, shown.text, count)
		}
	}
}
