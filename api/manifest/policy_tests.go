package manifest

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/go-json-experiment/json/jsontext"
)

// KindPolicyTest is the kind of the documents that `sallyport policy test` runs. They stay in files: Kinds omits them, and nodes refuse
// them.
const KindPolicyTest Kind = "PolicyTest"

// PolicyTest lists calls, and what the policies and redactions are expected to do with them.
type PolicyTest struct {
	Envelope
	Spec PolicyTestSpec `json:"spec"`
}

// PolicyTestSpec holds the cases of a test.
type PolicyTestSpec struct {
	// Cases are the calls to try.
	Cases []TestCase `json:"cases" maxItems:"1024" nullable:"false"`
}

// TestCase is one call and its expected treatment.
type TestCase struct {
	// Name is the case's name in the report.
	Name string `json:"name,omitempty" maxLength:"256"`
	// Agent is the calling agent: an Agent in the files under test, or `interactive` for people's MCP clients.
	Agent string `json:"agent"`
	// User is the user for whom the agent acts, as IDP#SUB.
	User string `json:"user,omitempty"`
	// Groups are the user's groups, as IDP#NAME: none by default.
	Groups []string `json:"groups,omitempty" maxItems:"1024" nullable:"false"`
	// Email is the user's email address.
	Email string `json:"email,omitempty"`
	// Workload is the CI job or pod that acts as the agent, as IDP#SUB. You can omit it if no rule reads `sub` or `provider`.
	Workload string `json:"workload,omitempty" maxLength:"2048"`
	// Claims are the user's attributes or, without a user, the claims of the workload's token.
	Claims map[string]string `json:"claims,omitempty" maxProperties:"32"`
	// Tool is the called tool, as SERVER/TOOL.
	Tool string `json:"tool,omitempty"`
	// Prompt is the requested prompt, as SERVER/PROMPT.
	Prompt string `json:"prompt,omitempty"`
	// Resource is the requested resource, as SERVER/URI.
	Resource string `json:"resource,omitempty"`
	// Arguments are the call's arguments.
	Arguments jsontext.Value `json:"arguments,omitzero"`
	// After are the calls that the same agent and user have made before, for the rules that remember them: none by default.
	After []EarlierCall `json:"after,omitempty" maxItems:"64" nullable:"false"`
	// Network is the client's IP address: unknown by default.
	Network string `json:"network,omitempty"`
	// Headers are the client's headers. Policies see only the headers in the server's `passHeaders`.
	Headers map[string]string `json:"headers,omitempty" maxProperties:"16"`
	// Time is the time of the call (RFC 3339): now by default.
	Time time.Time `json:"time,omitzero"`
	// Era is the client's MCP revision, where `legacy` means before 2026-07-28.
	Era string `json:"era,omitempty" enum:"modern,legacy" default:"modern"`
	// Expect is the expected outcome. `asked` means that the call needs an approval. `withheld` means that policies allow the call, but a
	// redaction refuses its arguments or its result.
	Expect string `json:"expect" enum:"allowed,asked,denied,withheld"`
	// Reason is text that the explanation of the outcome must contain, such as the name of a policy.
	Reason string `json:"reason,omitempty"`
	// Result is a sample of the server's result: structured content, or a string for text.
	Result jsontext.Value `json:"result,omitzero"`
	// RedactedResult is the expected `result` after redaction: unchanged by default. Where a redaction hashes a value, write only its
	// label, such as `[email]`.
	RedactedResult jsontext.Value `json:"redactedResult,omitzero"`
	// RedactedArguments are the expected `arguments` after redaction. By default, any arguments pass.
	RedactedArguments jsontext.Value `json:"redactedArguments,omitzero"`
}

// The values of TestCase.Expect.
const (
	ExpectAllowed  = "allowed"
	ExpectAsked    = "asked"
	ExpectDenied   = "denied"
	ExpectWithheld = "withheld"
)

// Item returns the MCP method of the case, and its tool, prompt or resource as UPSTREAM/NAME.
func (c *TestCase) Item() (method, id string) { return c.call().Item() }

func (c *TestCase) call() EarlierCall {
	return EarlierCall{Tool: c.Tool, Prompt: c.Prompt, Resource: c.Resource}
}

func newResourceOrTest(k Kind) (Resource, error) {
	if k == KindPolicyTest {
		return &PolicyTest{}, nil
	}
	return New(k)
}

func (*PolicyTest) secrets() map[string]value { return nil }

// Validate implements Resource.
func (t *PolicyTest) Validate() Problems {
	var p Problems
	t.validate(KindPolicyTest, t.Spec, &p)
	if len(t.Spec.Cases) == 0 {
		p.add("/spec/cases", "is empty: give a case such as {agent: SupportAgent, tool: crm/get_customer, expect: allowed}")
	}
	for i := range t.Spec.Cases {
		t.Spec.Cases[i].validate(fmt.Sprint("/spec/cases/", i), &p)
	}
	return p
}

func (c *TestCase) validate(at string, p *Problems) {
	if problem := agentNameProblem(c.Agent); problem != "" {
		p.add(at+"/agent", "%q %s", c.Agent, problem)
	}
	if problem := qualifiedNameProblem(c.User); c.User != "" && problem != "" {
		p.add(at+"/user", "%q %s", c.User, problem)
	}
	if c.User == "" && len(c.Groups)+len(c.Email) > 0 {
		p.add(at+"/user", "is missing: groups and email describe a user")
	}
	if c.User != "" && c.Workload != "" {
		p.add(at+"/workload", "acts for no user: remove one of the two")
	}
	checkNames(at+"/groups", c.Groups, p, qualifiedNameProblem)
	*p = append(*p, c.call().Validate(at)...)
	for i, earlier := range c.After {
		*p = append(*p, earlier.Validate(fmt.Sprint(at, "/after/", i))...)
	}
	if len(c.Arguments) > 0 && c.Arguments.Kind() != '{' {
		p.add(at+"/arguments", "must be a mapping")
	}
	if _, err := netip.ParseAddr(c.Network); c.Network != "" && err != nil {
		p.add(at+"/network", "%q is not an IP address", c.Network)
	}
	switch hasRedacted := len(c.RedactedResult)+len(c.RedactedArguments) > 0; {
	case c.Expect == "":
		p.add(at+"/expect", "is missing: use allowed, asked, denied or withheld")
	case c.Expect != ExpectAllowed && c.Expect != ExpectAsked && hasRedacted:
		p.add(at+"/expect", "is %s, so redactedResult and redactedArguments would not be checked: remove them", c.Expect)
	case len(c.RedactedResult) > 0 && len(c.Result) == 0:
		p.add(at+"/result", "is missing: give the sample from which redactedResult follows")
	}
}
