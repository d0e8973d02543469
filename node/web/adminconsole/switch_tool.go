package adminconsole

import (
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (q *request) enteredSwitch() wire.SwitchRequest {
	s := wire.ToolSwitch{Upstream: q.Value("upstream"), Tool: q.r.Form.Get("tool"), State: wire.SwitchOff}
	if q.Value("to") == wire.SwitchOn {
		s.State = wire.SwitchOn
	}
	return wire.SwitchRequest{ToolSwitch: s}
}

// switchToolPage shows who loses a tool that is switched off, or gets it back.
func switchToolPage(q *request) error {
	s := q.enteredSwitch()
	if s.Upstream == "" || s.Tool == "" {
		http.Redirect(q.w, q.r, link("tools"), http.StatusSeeOther)
		return nil
	}
	d := data{"Switch": s, "Origin": q.originOfSwitch(s)}
	switch answer, err := q.api.SwitchTool(q.ctx, s, true); {
	case err == nil:
		d["Answer"] = &answer
	case statusOf(err) == http.StatusConflict: // for example, a colleague has switched the tool on meanwhile
		d["Refusal"] = err.Error()
	default:
		return err
	}
	q.Here = link("tools/switch", "upstream", s.Upstream, "tool", s.Tool, "to", s.State, "from", q.Value("from"))
	return q.render("switch_tool", "Switch "+s.State+" "+summary(s.Target()), d)
}

func switchTool(q *request) error {
	s := q.enteredSwitch()
	s.AccessTerms = wire.AccessTerms{Digest: q.Value("digest"), Message: q.Value("message")}
	if s.Digest == "" {
		return switchToolPage(q)
	}
	answer, err := q.api.SwitchTool(q.ctx, s, false)
	if err != nil {
		return err
	}
	return q.accessChanged(q.originOfSwitch(s), answer)
}

// originOfSwitch returns the page to go back to: the tool's if the reader came from there, and otherwise the server's.
func (q *request) originOfSwitch(s wire.SwitchRequest) string {
	if q.Value("from") == "tool" {
		return toolLink(s.Upstream, s.Tool)
	}
	return link("upstreams/show", "name", s.Upstream)
}
