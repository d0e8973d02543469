package manifest

import (
	"cmp"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Check sends the arguments or the results of selected calls to an external service, which allows or denies them.
type Check struct {
	Envelope
	Spec CheckSpec `json:"spec"`
}

// CheckSpec selects the calls to check, and names the service.
type CheckSpec struct {
	// Agents are the agents that the check covers. Without `agents` and `groups`, it covers everyone.
	Agents []string `json:"agents,omitempty" maxItems:"1024" nullable:"false"`
	// Groups are the groups of users that the check covers, as IDP#NAME.
	Groups []string `json:"groups,omitempty" maxItems:"1024" nullable:"false"`
	// Upstreams are the servers that the check covers: all by default.
	Upstreams []string `json:"upstreams,omitempty" maxItems:"1024" nullable:"false"`
	// Tools are the tools that the check covers, by name or pattern. The default is all tools, prompts and resources.
	Tools []string `json:"tools,omitempty" maxItems:"1024" nullable:"false"`
	// Of is the part of a call to check.
	Of RedactionTarget `json:"of,omitempty" enum:"arguments,results" default:"arguments"`
	// URL is the endpoint of your checking service.
	URL string `json:"url" maxLength:"2048"`
	// Insecure permits plain http to hosts other than loopback.
	Insecure bool `json:"insecure,omitempty"`
	// CACert is a PEM certificate to trust besides the system's roots.
	CACert Text `json:"caCert,omitzero"`
	// Timeout is how long to wait for the decision: 5s by default, at most 30s.
	Timeout Duration `json:"timeout,omitzero"`
	// OnError is what happens to a call while the service is unreachable, times out or responds with 5xx. Other failures always deny.
	OnError string `json:"onError,omitempty" enum:"deny,allow" default:"deny"`
	// Approver is who must approve a tool call if the service answers `ask`: a role, or `user` for the agent's user. If unset, such a call
	// is denied. After approval, the service checks the call again.
	Approver string `json:"approver,omitempty"`
	// Shadow reports the service's decision in the audit log without enforcing it.
	Shadow bool `json:"shadow,omitempty"`
}

const (
	onErrorDeny  = "deny"
	onErrorAllow = "allow"

	defaultCheckTimeout = Duration(5 * time.Second)
	maxCheckTimeout     = Duration(30 * time.Second)
)

func (c *Check) secrets() map[string]value { return map[string]value{"/spec/caCert": &c.Spec.CACert} }

// Validate implements Resource.
func (c *Check) Validate() Problems {
	var p Problems
	c.validate(KindCheck, c.Spec, &p)
	s := &c.Spec
	validateSelection(s.Agents, s.Groups, s.Upstreams, s.Tools, &p)
	if checkURL("/spec/url", s.URL, s.Insecure, &p) && strings.Contains(s.URL, "?") {
		p.add("/spec/url", "has a query, which every administrator could read: remove it, and have the service verify the identity assertion")
	}
	checkCACert(s.CACert, &p)
	if s.Timeout != 0 && (s.Timeout < Duration(time.Millisecond) || s.Timeout > maxCheckTimeout) {
		p.add("/spec/timeout", "%s is not between 1ms and %s", time.Duration(s.Timeout), time.Duration(maxCheckTimeout))
	}
	switch {
	case s.Approver == "":
	case s.Of == TargetResults:
		p.add("/spec/approver", "applies only to checks of arguments, because the call has already run when its result is checked")
	default:
		validateApprover("/spec/approver", s.Approver, &p)
	}
	return p
}

// Record converts the document to its stored form, without timestamps.
func (c *Check) Record() raftfsm.Check {
	s := &c.Spec
	return raftfsm.Check{
		Name: c.Metadata.Name, Labels: c.Metadata.Labels, Description: c.Metadata.Description,
		Agents: s.Agents, Groups: s.Groups, Upstreams: s.Upstreams, Tools: s.Tools, Results: s.Of == TargetResults,
		URL: s.URL, Insecure: s.Insecure, CACert: []byte(s.CACert.String()),
		TimeoutMillis: time.Duration(cmp.Or(s.Timeout, defaultCheckTimeout)).Milliseconds(),
		AllowOnError:  s.OnError == onErrorAllow, Approver: s.Approver, Shadow: s.Shadow,
	}
}

// CheckOf converts a stored check to a document.
func CheckOf(r *raftfsm.Check) *Check {
	s := CheckSpec{
		Agents: r.Agents, Groups: r.Groups, Upstreams: r.Upstreams, Tools: r.Tools, Of: TargetArguments,
		URL: r.URL, Insecure: r.Insecure, CACert: NewText(string(r.CACert)), Timeout: Duration(time.Duration(r.TimeoutMillis) * time.Millisecond),
		OnError: onErrorDeny, Approver: r.Approver, Shadow: r.Shadow,
	}
	if r.Results {
		s.Of = TargetResults
	}
	if r.AllowOnError {
		s.OnError = onErrorAllow
	}
	return &Check{Envelope: envelope(KindCheck, r.Name, r.Description, r.Labels, r.Meta), Spec: s}
}
