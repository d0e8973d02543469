package approval

import (
	"cmp"
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/telemetry/chat"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// announcement holds the members of a post that are meant for programs.
type announcement struct {
	Approval Summary `json:"approval"`
}

func newAnnouncement(view raftfsm.View, a *raftfsm.Approval, now time.Time) chat.Message {
	caller := chat.Identifier(a.Agent)
	if a.Workload != "" {
		caller = chat.Format("%s, from %s,", caller, chat.Code(a.Workload)) // whoever pushes a branch chooses its name
	}
	user := chat.Identifier(a.User)
	if u, ok := view.User(a.User); ok && u.Name != "" {
		user = chat.Name(u.Name)
	} else if ok {
		user = chat.Identifier(cmp.Or(u.Email, a.User))
	}
	switch granted, isApp := view.Authorization(a.Token); {
	case a.User == "":
	case a.Agent != raftfsm.AgentInteractive:
		caller = chat.Format("%s, acting for %s,", caller, user)
	case isApp:
		caller = chat.Format("%s, in %s,", user, chat.Name(identity.AppName(granted)))
	default:
		caller = user
	}
	var awaited []chat.Text
	for _, approver := range Awaited(a) {
		if approver == policytext.ApproverUser {
			awaited = append(awaited, user)
		} else {
			awaited = append(awaited, chat.Format("a member of %s", chat.Identifier(approversName(approver))))
		}
	}
	tool := chat.Code(a.Upstream + "/" + chat.Shorten(a.Tool)) // the agent chooses the name
	summary := Summarize(view, a, now)
	text := chat.Format("%s asks to call %s and waits for %s. Approve or deny: %s",
		caller, tool, chat.Join(awaited, " and "), chat.Link(summary.URL))
	return chat.Message{Text: text, Type: "approval.requested", Details: announcement{summary}}
}
