package permissions

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// forecast has the terms on which one caller may use the items of one upstream from now on, if nobody changes anything.
type forecast map[forecastItem][]term

// forecastItem is either the sample of a class of tools, or a class of items such as the prompts.
type forecastItem struct{ tool, class string }

func compareItems(a, b forecastItem) int {
	return cmp.Or(cmp.Compare(a.class, b.class), cmp.Compare(a.tool, b.tool))
}

// term is a period in which an item has one verdict. A zero from means now, and a zero end means never.
type term struct {
	verdict    string
	from, end  time.Time
	conditions []string
	clauses    []policytext.Clause
}

// forecast asks the policies for the present, and again for each time at which one of the caller's rules ends.
//
// The ends of the caller's permits alone would not give the answer. A permit without an end may have a condition that an ending one lacks,
// a forbid or an approval may end too, and a person's access stops with the permit of the only app that they may use.
func (in Inspector) forecast(caller *subject, u *raftfsm.Upstream) forecast {
	f := forecast{}
	obstacles := in.obstaclesAt(u, caller.User != "")
	// Every person may use every app and self-service agent, so the suspension of one of those would mark everybody.
	if agent := cmp.Or(caller.Agent, raftfsm.AgentInteractive); in.View.IsAgentSuspended(agent) {
		obstacles = append(obstacles, describeSuspension(agent))
	}
	s := *caller
	for from := (time.Time{}); s.survey.MayConcern(u.Name); {
		s.survey = s.survey.ForNow()
		end := s.survey.NextEnd(u.Name)
		access := in.sampledAccess(&s, u, withClauses)
		for _, tool := range access.Tools {
			f.extend(forecastItem{tool: tool.Name}, newTerm(tool, from, end, obstacles))
		}
		for _, other := range access.Others {
			f.extend(forecastItem{class: other.Name}, newTerm(other, from, end, obstacles))
		}
		if end.IsZero() {
			break
		}
		from = end
		s.request.Time = end
		s.survey = in.survey(s.request)
	}
	return f
}

func newTerm(item wire.ItemAccess, from, end time.Time, obstacles []string) term {
	t := term{verdict: item.Verdict, from: from, end: end, conditions: slices.Clone(obstacles), clauses: item.Clauses}
	if item.Verdict == policytext.Allowed {
		if len(obstacles) > 0 {
			t.verdict = policytext.Conditional
		}
		return t
	}
	if item.Note != "" {
		t.conditions = append(t.conditions, item.Note)
	}
	for _, c := range item.Clauses {
		text := c.Terms()
		if item.Verdict == wire.VerdictUnknown { // the tools have no names, so only the scope says which are meant
			text = strings.TrimSpace(c.Scope + " " + text)
		}
		if text != "" && !slices.Contains(t.conditions, text) {
			t.conditions = append(t.conditions, text)
		}
	}
	return t
}

// extend appends a term, or prolongs the item's last one if the verdict stays. Rules only ever end, so the earlier term already has the
// conditions of the later one.
func (f forecast) extend(item forecastItem, t term) {
	terms := f[item]
	switch last := len(terms) - 1; {
	case t.verdict == policytext.Denied:
	case last >= 0 && terms[last].verdict == t.verdict && terms[last].end.Equal(t.from):
		terms[last].end = t.end
	default:
		f[item] = append(terms, t)
	}
}

// addUnverified adds the terms that the user has only with the groups of their last sign-in.
func (f forecast) addUnverified(lastKnown forecast) {
	for item, terms := range lastKnown {
		for _, t := range terms {
			if !slices.ContainsFunc(f[item], t.isSame) {
				t.verdict = wire.VerdictUnverified
				f[item] = append(f[item], t)
			}
		}
	}
}

// isSame compares everything but the policies from which two terms come.
func (t term) isSame(o term) bool {
	return t.verdict == o.verdict && t.from.Equal(o.from) && t.end.Equal(o.end) && slices.Equal(t.conditions, o.conditions)
}
