package userpages

import (
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// unfoldedTools is how many tools a server's page shows without a click.
const unfoldedTools = 8

// toolList holds the tools that a user may call at one server.
type toolList struct {
	First, Rest []*raftfsm.Tool
	// IsPersonal is set if the server can give each caller other tools. The list is then empty, since the stored ones may be another user's.
	IsPersonal bool
}

func (c *Handler) listTools(user, upstream string) (list toolList) {
	view := c.store.Read()
	u, ok := view.Upstream(upstream)
	if !ok || u.DistinguishesCallers() {
		return toolList{IsPersonal: ok}
	}
	mayCall := c.access.UsableTools(user)
	for tool := range view.Tools(upstream) {
		awaitsAcceptance := u.Pin && tool.Changed()
		if awaitsAcceptance || !mayCall(upstream, tool.Name) {
			continue
		}
		if len(list.First) < unfoldedTools {
			list.First = append(list.First, tool)
		} else {
			list.Rest = append(list.Rest, tool)
		}
	}
	return list
}

// excerpt returns the beginning of a tool's description. The rest is usually instructions for a model.
func excerpt(description string) string {
	const maxLetters = 160
	paragraph, _, _ := strings.Cut(strings.TrimSpace(description), "\n\n")
	if letters := []rune(paragraph); len(letters) > maxLetters {
		return string(letters[:maxLetters]) + "…"
	}
	return paragraph
}
