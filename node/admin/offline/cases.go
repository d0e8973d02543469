package offline

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Result is the result of one test case.
type Result struct {
	Test string `json:"test"`
	Case string `json:"case"`
	// At is the case's position, as file:line:column.
	At     string `json:"at"`
	Passed bool   `json:"passed"`
	// Failure says how the outcome differs from the expected one.
	Failure string `json:"failure,omitempty"`
}

// Run runs the cases of a PolicyTest document. now is the time of the calls that give none.
func (c *Configuration) Run(d *manifest.Document, now time.Time) (results []Result) {
	test := d.Resource.(*manifest.PolicyTest)
	for i, one := range test.Spec.Cases {
		_, id := one.Item()
		failure := c.try(&one, now)
		results = append(results, Result{
			Test: test.Metadata.Name, Case: cmp.Or(one.Name, id+" by "+one.Agent), At: d.Position(fmt.Sprint("/spec/cases/", i)),
			Passed: failure == "", Failure: failure,
		})
	}
	return results
}

// CheckTest adds warnings about the arguments in a PolicyTest that their tools do not list. A misspelt one would pass as a denial.
func (c *Configuration) CheckTest(d *manifest.Document) {
	view := c.state.Read()
	for i, test := range d.Resource.(*manifest.PolicyTest).Spec.Cases {
		_, id := test.Item()
		upstream, name, _ := strings.Cut(id, "/")
		if tool, ok := view.Tool(upstream, policy.FullToolName(view, upstream, name)); ok && test.Tool != "" {
			if problem, _ := policy.UnknownArgument(tool, test.Arguments); problem != "" {
				c.warn(d, manifest.Problem{Pointer: fmt.Sprint("/spec/cases/", i, "/arguments"), Message: problem})
			}
		}
	}
}

// outcome is what the gateway would do with a call.
type outcome struct {
	verdict, reason   string
	arguments, result jsontext.Value // after redaction
}

func (c *Configuration) try(test *manifest.TestCase, now time.Time) (failure string) {
	request, upstream, err := c.request(test, now)
	if err != nil {
		return err.Error()
	}
	got := c.call(request, upstream, test.Result)
	wantResult := test.RedactedResult
	if len(wantResult) == 0 {
		wantResult = test.Result
	}
	switch {
	case got.verdict != test.Expect:
		return fmt.Sprintf("got %s, want %s: %s", got.verdict, test.Expect, got.reason)
	case !strings.Contains(got.reason, test.Reason):
		return fmt.Sprintf("got the reason %q, want one with %q", got.reason, test.Reason)
	case got.verdict != manifest.ExpectAllowed && got.verdict != manifest.ExpectAsked:
	case len(test.RedactedArguments) > 0 && !bytes.Equal(canonical(got.arguments), canonical(test.RedactedArguments)):
		return fmt.Sprintf("the server gets the arguments %s, want %s", canonical(got.arguments), canonical(test.RedactedArguments))
	case !bytes.Equal(canonical(got.result), canonical(wantResult)):
		return fmt.Sprintf("the agent gets the result %s, want %s", canonical(got.result), canonical(wantResult))
	}
	return ""
}

// request converts a case to a policy request. A name that matches nothing is an error, or else a typo would pass as a denial.
func (c *Configuration) request(test *manifest.TestCase, now time.Time) (r policy.Request, u *raftfsm.Upstream, err error) {
	view := c.state.Read()
	r = policy.NewRequest(view.AgentOrEmpty(test.Agent), cmp.Or(test.Time, now))
	r.User, r.Facts = test.User, person.Facts{Email: test.Email, Claims: test.Claims}.WithGroups(test.Groups)
	if test.User == "" {
		r.Facts = person.Facts{Workload: identity.AssumeWorkload(view, test.Agent, test.Workload, test.Claims)}
		for name := range test.Claims {
			if problem := identity.UnkeptClaimProblem(view, name); problem != "" {
				return r, nil, errors.New(problem)
			}
		}
	}
	r.Arguments, r.Headers = test.Arguments, map[string]string{}
	r.Era = cmp.Or(test.Era, "modern")
	r.Network, _ = netip.ParseAddr(test.Network) // an empty address is unknown
	method, id := test.Item()
	r.Action = method
	r.Upstream, r.Item, _ = strings.Cut(id, "/")
	if _, ok := view.Agent(r.Agent); !ok && r.Agent != raftfsm.AgentInteractive {
		return r, nil, fmt.Errorf("the files have no agent %s", r.Agent)
	}
	for _, id := range append([]string{r.User, test.Workload}, r.Groups...) {
		provider, _, _ := strings.Cut(id, "#")
		if _, ok := view.IdentityProvider(provider); !ok && id != "" {
			return r, nil, fmt.Errorf("the files have no identity provider %s", provider)
		}
	}
	u, ok := view.Upstream(r.Upstream)
	if !ok {
		return r, nil, fmt.Errorf("the files have no server %s", r.Upstream)
	}
	if test.Tool != "" && !slices.Contains(c.allUnlisted, r.Upstream) {
		r.Item = policy.FullToolName(view, r.Upstream, r.Item)
		tool, ok := view.Tool(r.Upstream, r.Item)
		if !ok {
			return r, nil, fmt.Errorf("the list of tools has no %s", id)
		}
		if problem, isForbidden := policy.UnknownArgument(tool, r.Arguments); isForbidden {
			return r, nil, errors.New(problem)
		}
	}
	r.Marks, err = c.marksOf(test.After, r.Time)
	if err != nil {
		return r, nil, err
	}
	for name, value := range test.Headers {
		if i := slices.IndexFunc(u.PassHeaders, func(passed string) bool { return strings.EqualFold(passed, name) }); i >= 0 {
			r.Headers[u.PassHeaders[i]] = value
		}
	}
	return r, u, nil
}

// marksOf converts the earlier calls of a case. A name that matches nothing is an error, or else a typo would pass as a harmless call.
func (c *Configuration) marksOf(calls []manifest.EarlierCall, now time.Time) (marks []raftfsm.CallMark, _ error) {
	view := c.state.Read()
	for _, call := range calls {
		for _, mark := range call.Marks(now) {
			item := &mark.Item
			if _, ok := view.Upstream(item.Upstream); !ok {
				return nil, fmt.Errorf("the files have no server %s", item.Upstream)
			}
			if call.Tool != "" && !slices.Contains(c.allUnlisted, item.Upstream) {
				item.Name = policy.FullToolName(view, item.Upstream, item.Name)
				if _, ok := view.Tool(item.Upstream, item.Name); !ok {
					return nil, fmt.Errorf("the list of tools has no %s", item)
				}
			}
			marks = append(marks, mark)
		}
	}
	return marks, nil
}

// call takes the gateway's steps: the decision, the redaction of the arguments, and that of the result.
func (c *Configuration) call(r policy.Request, u *raftfsm.Upstream, sample jsontext.Value) outcome {
	if u.ActAsUser && r.User == "" {
		return outcome{verdict: manifest.ExpectDenied, reason: "server " + u.Name + " has actAsUser, but the call has no user"}
	}
	_, decision := policy.CheckAllForms(c.policies.Check, r)
	if !decision.Allowed && !decision.NeedsApproval() {
		return outcome{verdict: manifest.ExpectDenied, reason: decision.Reason()}
	}
	if tool, ok := c.state.Read().Tool(r.Upstream, r.Item); ok && r.Action == "tools/call" {
		if holds := c.policies.HoldsOf(tool, r.Time); len(holds) > 0 {
			return outcome{verdict: manifest.ExpectDenied, reason: "the tool waits for review, because " + holds.Reason()}
		}
	}
	got := outcome{manifest.ExpectAllowed, "permitted by policy " + strings.Join(decision.Policies, ", "), r.Arguments, sample}
	if decision.NeedsApproval() {
		got.verdict, got.reason = manifest.ExpectAsked, decision.Reason()
	}
	call := redaction.Call{Agent: r.Agent, User: r.User, Facts: r.Facts, Upstream: r.Upstream, Arguments: true}
	if r.Action == "tools/call" {
		call.Tool = r.Item
	}
	var err error
	if rules := c.redactions.For(call); rules != nil && len(r.Arguments) > 0 {
		got.arguments, _, err = rules.Arguments(r.Arguments)
	}
	if err == nil && !bytes.Equal(got.arguments, r.Arguments) { // both forms of the arguments must pass
		r.Arguments = got.arguments
		switch decision := c.policies.Check(r); {
		case decision.NeedsApproval():
			got.verdict, got.reason = manifest.ExpectAsked, decision.Reason()
		case !decision.Allowed:
			return outcome{verdict: manifest.ExpectDenied, reason: "with its arguments as redacted: " + decision.Reason()}
		}
	}
	call.Arguments = false
	if rules := c.redactions.For(call); err == nil && rules != nil && len(sample) > 0 {
		got.result, err = redactSample(rules, sample)
	}
	if err != nil {
		return outcome{verdict: manifest.ExpectWithheld, reason: err.Error()}
	}
	return got
}

// redactSample wraps a sample in an MCP result, redacts that, and unwraps it again.
func redactSample(rules *redaction.Rules, sample jsontext.Value) (jsontext.Value, error) {
	if sample.Kind() != '"' {
		redacted, _, err := rules.Result(mcp.Object{{Name: "structuredContent", Value: sample}}.JSON())
		return member(redacted, "structuredContent"), err
	}
	text := mcp.Object{{Name: "type", Value: mcp.Quote("text")}, {Name: "text", Value: sample}}
	redacted, _, err := rules.Result(mcp.Object{{Name: "content", Value: mcp.Array([]jsontext.Value{text.JSON()})}}.JSON())
	return member(bytes.Trim(member(redacted, "content"), "[]"), "text"), err
}

func member(object jsontext.Value, name string) jsontext.Value {
	members := mcp.ObjectOrEmpty(object)
	return members.Get(name)
}

// canonical returns a JSON value with sorted members and without white space. Integers keep all their digits.
func canonical(v jsontext.Value) jsontext.Value {
	v = v.Clone()
	_ = v.Canonicalize(jsontext.CanonicalizeRawInts(false)) // an absent value stays empty
	return v
}
