package adminconsole

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/mcpclient"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/web/once"
)

// tryTime is the timeout of a test call, and the lifetime of its token in case revoking that fails.
const tryTime = time.Minute

// callForm is the form for a call of one tool.
type callForm struct {
	tool *wire.Tool // nil if the gateway has not seen the tool
	// fields is nil if a form cannot express the tool's schema.
	fields *argument
	// isJSON is set if the arguments are entered as JSON instead of in fields.
	isJSON bool
}

// readCallForm builds the form from the tool's stored schema, and fills it with the submitted values.
func readCallForm(q *request) (f callForm, err error) {
	upstream, name, err := q.tool()
	if err != nil {
		return f, err
	}
	list, err := q.api.ToolPage(q.ctx, client.ToolQuery{Upstream: upstream, Schemas: true}, client.Page{Limit: 1, Search: q.Value("tool")})
	if len(list.Items) == 1 && list.Items[0].Name == name {
		f.tool, f.fields = list.Items[0], newArgumentForm(list.Items[0].InputSchema)
	}
	f.isJSON = f.fields == nil || q.r.Form.Has("arguments")
	if !f.isJSON && q.r.Method == http.MethodPost {
		f.fields.fill(q.r.Form)
	}
	return f, err
}

// arguments returns the entered arguments. If some fields are invalid, it returns the others with the error.
func (f callForm) arguments(q *request) (jsontext.Value, error) {
	if f.isJSON {
		return q.arguments()
	}
	v, problems := f.fields.encode()
	if len(problems) > 0 {
		return v, problems
	}
	return v, nil
}

func (f callForm) show(q *request, d data) (err error) {
	d["AgentNames"], err = q.ownResources(manifest.KindAgent, suggestions)
	if err != nil && d["Tried"] == nil { // always show the result of a call that has run
		return err
	}
	arguments, _ := f.arguments(q) // the equivalent command shows what is valid so far
	d["Tool"] = f.tool
	d["HasForm"] = f.fields != nil
	d["Arguments"] = cmp.Or(string(arguments), "{}")
	if !f.isJSON {
		f.fields.placeProblems(q)
		d["Form"] = f.fields
	}
	return q.render("try", "Try a call", d)
}

// tryPage shows the form for a tool, or the list of tools if none is chosen.
func tryPage(q *request) error {
	if q.Value("tool") != "" {
		f, err := readCallForm(q)
		if err == nil && q.r.Method == http.MethodGet && q.Value("user") != "" && q.Value("agent") == "" {
			return f.showCheck(q, nil)
		}
		if err == nil {
			return f.show(q, data{})
		}
		q.report(err)
	}
	tools, err := q.api.ToolPage(q.ctx, client.ToolQuery{Upstream: q.Value("upstream"), Schemas: true}, q.page())
	if err != nil {
		return err
	}
	return q.render("choose_tool", "Try a call", data{"Tools": tools, "Person": q.triedPerson()})
}

// editAsJSON shows the entered arguments as JSON, in which anything can be written.
func editAsJSON(q *request) error {
	f, err := readCallForm(q)
	if err != nil {
		return err
	}
	arguments, _ := f.arguments(q) // the user completes them in the JSON
	text, err := indented(json.RawMessage(arguments))
	if err != nil {
		return err
	}
	q.r.Form.Set("arguments", text)
	f.isJSON = true
	return f.show(q, data{})
}

// tryCall issues a real token, calls the tool with it, and revokes it. It thus grants nothing that the user could not get with a token.
func tryCall(q *request) error {
	if q.Value("agent") == "" && q.team == nil {
		q.Notice = "No call was made, because a real call needs an agent."
		return checkAccess(q)
	}
	upstream, tool, err := q.tool()
	if err != nil {
		return err
	}
	form, err := readCallForm(q)
	if err != nil {
		return err
	}
	arguments, err := form.arguments(q)
	if err != nil {
		return err
	}
	issued, err := q.api.IssueToken(q.ctx, wire.TokenRequest{
		Agent: q.Value("agent"), User: q.Value("user"), Upstreams: []string{upstream}, TTL: manifest.Duration(tryTime), Name: "console test call",
	})
	if err != nil {
		return q.blameCaller(err, "agent", "user")
	}
	agent := mcpclient.Client{
		Transport: &inProcess{handler: q.console.Gateway, from: q.r.RemoteAddr},
		Endpoint:  inProcessOrigin + "/mcp/" + upstream, Token: crypto.SecretString(issued.Text), Version: q.console.Version,
	}
	ctx, cancel := context.WithTimeout(q.ctx, tryTime)
	defer cancel()
	result, failure := agent.CallTool(ctx, tool, arguments)
	q.outcome = q.describeTriedCall(issued, failure)
	ctx, cancel = context.WithTimeout(context.WithoutCancel(q.ctx), tryTime) // revoke even if the browser has disconnected
	defer cancel()
	if _, err := q.api.Revoke(ctx, wire.RevocationRequest{Kind: "token", ID: issued.ID, Reason: "end of a test call"}); err != nil {
		q.console.Logger.Warn("cannot revoke the token of a test call: it will expire", "token", issued.ID, "error", err)
	}
	d := data{"Tried": true, "Result": json.RawMessage(result), "Failure": failure}
	if q.Why("GET audit") == "" {
		d["Audit"], d["AuditProblem"] = q.api.SearchAudit(q.ctx, client.AuditQuery{
			Agent: issued.Agent, Token: issued.ID, Kind: "use", Item: tool, Since: issued.Created.Add(-time.Hour), Merge: true,
		})
	}
	return form.show(q, d)
}

// describeTriedCall leaves out the result and the words of a failure, both of which come from the tool.
func (q *request) describeTriedCall(issued wire.IssuedToken, failure error) *once.Outcome {
	text := "That submission called " + q.Value("tool") + " as " + issued.Agent + ", and got a result, which is not stored."
	if failure != nil {
		text = "That submission called " + q.Value("tool") + " as " + issued.Agent + ", and that call failed."
	}
	if q.Why("GET audit") != "" {
		return &once.Outcome{Text: text, Page: link("try", "tool", q.Value("tool"), "agent", issued.Agent)}
	}
	upstream, tool, _ := q.tool() // cannot fail: the tool was called
	return &once.Outcome{Text: text, Page: link("audit", "agent", issued.Agent, "upstream", upstream, "item", tool)}
}
