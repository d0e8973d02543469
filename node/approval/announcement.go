package approval

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxAnnouncedName is the length of tool names that MCP allows. Escaped, a longer one could exceed Slack's 4,000 characters.
const maxAnnouncedName = 128

// announcement is the body of a post. Slack's incoming webhooks show Text, and ignore the members that they do not know.
type announcement struct {
	Text     string  `json:"text"`
	Type     string  `json:"type,omitzero"`
	Approval Summary `json:"approval,omitzero"`
}

func newAnnouncement(view raftfsm.View, a *raftfsm.Approval, now time.Time) announcement {
	caller := a.Agent
	user := a.User
	if u, ok := view.User(a.User); ok {
		user = cmp.Or(withoutLinks(u.Name), u.Email, user)
	}
	switch granted, isApp := view.Authorization(a.Token); {
	case user == "":
	case a.Agent != raftfsm.AgentInteractive:
		caller += ", acting for " + user + ","
	case isApp:
		caller = user + ", in " + withoutLinks(identity.AppName(granted)) + ","
	default:
		caller = user
	}
	name := a.Tool
	if len(name) > maxAnnouncedName {
		name = strings.ToValidUTF8(name[:maxAnnouncedName], "") + "…"
	}
	// The agent chooses the tool's name. Quoted as code, it cannot pass for a part of the sentence.
	tool := "`" + strings.NewReplacer("`", "'", "\n", " ", "\r", " ").Replace(a.Upstream+"/"+withoutLinks(name)) + "`"
	text := fmt.Sprintf("%s asks to call %s and waits for %s.", caller, tool, DescribeAwaited(a, user))
	// Slack reads these characters as markup for links and for mentions such as <!channel>.
	text = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(textfile.Visible(text))
	summary := Summarize(view, a, now)
	return announcement{Text: text + " Approve or deny: " + summary.URL, Type: "approval.requested", Approval: summary}
}

// linkMark matches a colon or a dot, in each form that a host name may have, with the space after it if there is one.
var linkMark = regexp.MustCompile(`[.:\x{3002}\x{FF0E}\x{FF61}] ?`)

// withoutLinks puts dots and colons in brackets, because chat programs turn URLs and bare host names into links, even in code.
func withoutLinks(text string) string {
	return linkMark.ReplaceAllStringFunc(text, func(mark string) string {
		if strings.HasSuffix(mark, " ") {
			return mark
		}
		return "[" + mark + "]"
	})
}
