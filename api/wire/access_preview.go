package wire

import "cmp"

// AccessPreview says what giving or removing access does. The console and the command line only print it.
type AccessPreview struct {
	Summary      string           `json:"summary" doc:"What changes in the policies."`
	Caveats      []string         `json:"caveats,omitempty" nullable:"false" doc:"Where the result is not what was asked for."`
	Remarks      []string         `json:"remarks,omitempty" nullable:"false"`
	Outcomes     []*AccessOutcome `json:"outcomes,omitempty" nullable:"false" doc:"The members, and others whose access changes."`
	Exceptions   []string         `json:"exceptions,omitempty" nullable:"false" doc:"Policies that must first be lifted, with liftException."`
	FromFiles    []string         `json:"fromFiles,omitempty" nullable:"false" doc:"Edited policies that a pipeline may restore."`
	EndsApproval bool             `json:"endsApproval,omitempty" doc:"Calls will pass without their approval, now or after the end date."`
}

// AccessOutcome is what some callers may use at one upstream directly after a change. The items are tools, and the classes "prompts",
// "resources" and "any other tool".
type AccessOutcome struct {
	Crowd
	Allowed       []string `json:"allowed,omitempty" nullable:"false"`
	Conditional   []string `json:"conditional,omitempty" nullable:"false" doc:"The decision depends on the call."`
	AfterApproval []string `json:"afterApproval,omitempty" nullable:"false"`
	Lost          []string `json:"lost,omitempty" nullable:"false" doc:"Usable before, and denied afterwards."`
	IsChanged     bool     `json:"isChanged"`
	Description   string   `json:"description" doc:"The lists in words."`
}

// Crowd is any number of callers.
type Crowd struct {
	Count   int            `json:"count"`
	Callers []NamedGrantee `json:"callers" nullable:"false" doc:"The first 200."`
}

// Who names the first callers, and counts the others.
func (c Crowd) Who() string {
	uses := map[string]int{}
	for _, g := range c.Callers {
		uses[g.Label()]++
	}
	var names []string
	for _, g := range c.Callers {
		name := g.Label()
		if uses[name] > 1 { // namesakes, or one person's ids
			name += " (" + g.User + ")"
		}
		names = append(names, name)
	}
	return SomeOf(names, c.Count)
}

// NamedGrantee is an agent, or a user with their name.
type NamedGrantee struct {
	Grantee
	Name string `json:"name,omitempty"`
}

// Label returns the name by which administrators know the caller.
func (g NamedGrantee) Label() string { return cmp.Or(g.Name, g.User, "the agent "+g.Agent) }

// AccessLoss is how a withdrawal changes one grantee's access to one upstream.
type AccessLoss struct {
	Grantee
	Upstream string   `json:"upstream"`
	Lost     []string `json:"lost,omitempty" nullable:"false" doc:"The items that are denied afterwards."`
	Changed  []string `json:"changed,omitempty" nullable:"false" doc:"The items that stay permitted on other terms."`
}
