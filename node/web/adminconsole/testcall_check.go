package adminconsole

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// accessCheck answers whether a caller can use a tool.
type accessCheck struct {
	Caller string
	// Decision is nil if the reader may not ask the policies.
	Decision  *wire.PolicyDecision
	Obstacles []wire.UserFinding
}

// checkAccess answers from the rules and the state of the user's account. It makes no call, because one without an agent would use the
// user's connected account, and would look like a call from their own app.
func checkAccess(q *request) error {
	f, err := readCallForm(q)
	if err != nil {
		return err
	}
	arguments, err := f.arguments(q)
	if err != nil && f.isJSON { // a form may be incomplete, because most rules ignore the arguments
		return err
	}
	return f.showCheck(q, arguments)
}

func (f callForm) showCheck(q *request, arguments jsontext.Value) error {
	check, err := q.askAccess(arguments)
	if err != nil {
		q.report(q.blameCaller(err, "agent", "user"))
		return f.show(q, data{})
	}
	return f.show(q, data{"Check": check})
}

func (q *request) askAccess(arguments jsontext.Value) (check accessCheck, err error) {
	upstream, tool, err := q.tool()
	if err != nil {
		return check, err
	}
	agent, user := q.Value("agent"), q.Value("user")
	switch {
	case agent == "" && user == "":
		return check, invalidField("user", "enter a person, an agent, or both.")
	case agent == "" || user == "":
		check.Caller = cmp.Or(agent, q.triedPerson())
	default:
		check.Caller = agent + " for " + q.triedPerson()
	}
	if q.Self.Needs["checkPolicy"] != "" && user != "" {
		problems, err := q.api.UserProblems(q.ctx, user)
		check.Obstacles = slices.DeleteFunc(problems.Findings, func(f wire.UserFinding) bool {
			return f.Upstream != "" && f.Upstream != upstream
		})
		return check, err
	}
	question := wire.PolicyRequest{Agent: agent, User: user, Upstream: upstream, Item: tool, Arguments: json.RawMessage(arguments)}
	for _, earlier := range q.words("after") {
		question.After = append(question.After, manifest.EarlierCall{Tool: earlier})
	}
	if err := q.readPairs("claims", &question.Claims); err != nil {
		return check, err
	}
	decision, err := q.api.CheckCall(q.ctx, &question)
	check.Decision, check.Obstacles = &decision, decision.Obstacles
	return check, err
}

// triedPerson returns the name of the user in the form, or the entered text if no such user is known.
func (q *request) triedPerson() string {
	entered := q.Value("user")
	if entered == "" {
		return ""
	}
	u, _ := q.api.User(q.ctx, entered)
	return cmp.Or(u.Name, u.Email, u.Login, entered)
}
